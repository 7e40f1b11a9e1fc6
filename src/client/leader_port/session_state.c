/* Writes and restores the state of a session. So far, no state can be carried. */
#include "route_internal.h"

#include "kv/client/pubsub.h"

void session_state_init(struct session_state *state, struct allocator *allocator)
{
    (void)allocator;
    state->number = 0;
}

void session_state_close(struct session_state *state)
{
    (void)state;
}

enum obstacle session_state_obstacle(const struct session *s)
{
    (void)s;
    return OBSTACLE_STATE;
}

uint32_t session_state_number(struct session *s)
{
    return s->route->state_notes.number;
}

void session_state_write_news(struct session *s, struct checkpoint_news *news)
{
    (void)s;
    (void)news;
}

enum obstacle session_state_restore(struct session *s, struct moment now,
                                    const struct ticket *ticket, const struct receipts_found *found)
{
    (void)s;
    (void)now;
    (void)ticket;
    (void)found;
    return OBSTACLE_STATE;
}

void session_state_reset(struct session *s)
{
    pubsub_end(s);
}
