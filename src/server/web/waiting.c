#include "waiting.h"

#include "kv/base/fields.h"
#include "kv/peer/link.h"

#include <inttypes.h>
#include <stdio.h>

void waiting_print(const struct loop *l, struct moment now, struct buffer *report)
{
    buffer_printf(report, "blocked_ms:%" PRIu64 "\n",
                  delays_sum(&l->delays, now.mono_ms).blocked_ms);
}

/* Within a long turn, only the peer's watchdog speaks. */
static uint64_t running_turn_ms(const struct view_node *peer, struct moment now)
{
    const uint64_t since_ms = view_is_linked(peer) ? peer->member->receiver->busy_mono_ms : 0;
    return since_ms != 0 ? now.mono_ms - since_ms : 0;
}

uint64_t waiting_blocked_ms(const struct loop *l, const struct view_node *n, struct moment now)
{
    if (n->self)
        return delays_sum(&l->delays, now.mono_ms).blocked_ms;
    return fields_number(report_of(n->member), "blocked_ms") + running_turn_ms(n, now);
}

bool waiting_is_explained_by(enum problem_id id)
{
    return PROBLEM_TABLE[id].level <= PROBLEM_LEVEL_NOT_READY || id == PROBLEM_NO_LEADER ||
           id == PROBLEM_STUCK || id == PROBLEM_ELECTION || id == PROBLEM_PAUSED ||
           id == PROBLEM_HOLDS_BACK;
}

bool waiting_is_problem(const struct loop *l, const struct view_node *n, struct moment now,
                        struct problem_details *d, char room[PROBLEM_TEXT_BYTES])
{
    const struct delay_sum own = delays_sum(&l->delays, now.mono_ms);
    const uint64_t ms = n->self ? own.ms : running_turn_ms(n, now);
    if (ms < DELAY_PROBLEM_MS)
        return false;
    (void)snprintf(room, PROBLEM_TEXT_BYTES, "a slow command on %s", n->name);
    *d = (struct problem_details){.node = n->name,
                                  .detail = n->self ? delay_cause_text(own.cause) : room,
                                  .n = (ms < DELAY_WINDOW_MS ? ms : DELAY_WINDOW_MS) / 1000};
    return true;
}
