/* Writes and finds receipts. So far, the log has none, so all unanswered input is in doubt. */
#include "route_internal.h"

void receipts_init(struct receipts *receipts, struct allocator *allocator)
{
    (void)allocator;
    receipts->logged = 0;
}

void receipts_close(struct session *s)
{
    (void)s;
}

void receipts_end_read(struct session *s)
{
    (void)s;
}

void receipts_note_sent(struct session *s, struct bytes output)
{
    (void)s;
    (void)output;
}

void receipts_tick(struct session *s, struct moment now)
{
    (void)s;
    (void)now;
}

enum obstacle receipts_find(struct session *s, const struct ticket *ticket,
                            struct receipts_found *found)
{
    (void)s;
    (void)ticket;
    (void)found;
    return OBSTACLE_DOUBT;
}

enum obstacle receipts_resume(struct session *s, struct moment now,
                              const struct receipts_found *found)
{
    (void)now;
    (void)found;
    return s->subscriber != NULL ? OBSTACLE_MESSAGE : OBSTACLE_NONE;
}
