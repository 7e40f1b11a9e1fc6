/* Marks each quarter of a second in which a long wait was under way. */
#include "kv/client/delays.h"

#include "session_internal.h"

#include "kv/client/route.h"

#define DELAY_SLOT_MS 250U
#define DELAY_SLOTS   (DELAY_WINDOW_MS / DELAY_SLOT_MS)

static_assert(DELAY_SLOTS < 64, "the slots of a cause are one word");

const char *delay_cause_text(enum delay_cause cause)
{
    static const char *const TEXTS[DELAY_CAUSES] = {[DELAY_SCRIPT] = "long scripts",
                                                    [DELAY_TURN] = "slow commands",
                                                    [DELAY_DISK] = "the disk",
                                                    [DELAY_PEERS] = "slow or missing peers",
                                                    [DELAY_LEADER] = "a change of the leader",
                                                    [DELAY_PAUSE] = "CLIENT PAUSE",
                                                    [DELAY_MEMORY] = "a lack of memory"};
    return TEXTS[cause];
}

/* --- the window ------------------------------------------------------------------------------ */

static uint64_t newest_slots(uint64_t count)
{
    return (UINT64_C(1) << (count < DELAY_SLOTS ? count : DELAY_SLOTS)) - 1;
}

/* A caller's time can be from before the end of the last turn. */
static uint64_t delay_slots_at(const struct delays *d, enum delay_cause cause, uint64_t slot)
{
    const uint64_t passed = slot > d->slot ? slot - d->slot : 0;
    return passed < DELAY_SLOTS ? (d->slots[cause] << passed) & newest_slots(DELAY_SLOTS) : 0;
}

static uint64_t time_of_slots(uint64_t slots)
{
    uint64_t ms = 0;
    for (; slots != 0; slots &= slots - 1)
        ms += DELAY_SLOT_MS;
    return ms;
}

void delays_note(struct delays *d, enum delay_cause cause, uint64_t mono_ms, uint64_t waited_ms)
{
    const uint64_t slot = mono_ms / DELAY_SLOT_MS;
    if (waited_ms < DELAY_LONG_MS || waited_ms > mono_ms)
        return;
    for (enum delay_cause each = 0; each < DELAY_CAUSES; each++)
        d->slots[each] = delay_slots_at(d, each, slot);
    d->slot = slot;
    d->slots[cause] |= newest_slots(slot - (mono_ms - waited_ms) / DELAY_SLOT_MS);
}

struct delay_sum delays_sum(const struct delays *d, uint64_t mono_ms)
{
    struct delay_sum sum = {};
    uint64_t all = 0, most_ms = 0;
    for (enum delay_cause cause = 0; cause < DELAY_CAUSES; cause++) {
        const uint64_t slots = delay_slots_at(d, cause, mono_ms / DELAY_SLOT_MS);
        all |= slots;
        if (cause == DELAY_TURN)
            sum.blocked_ms = time_of_slots(all);
        if (time_of_slots(slots) > most_ms) {
            most_ms = time_of_slots(slots);
            sum.cause = cause;
        }
    }
    sum.ms = time_of_slots(all);
    return sum;
}

/* --- the causes ------------------------------------------------------------------------------ */

/* Returns DELAY_CAUSES unless the gate holds back the session's next command for a cause that only the session shows. */
static enum delay_cause cause_at_gate(const struct session *s)
{
    if (buffer_size(&s->in) <= s->in_searched || s->job != nullptr || s->closing ||
        s->waits_for_memory || session_output_is_full(s))
        return DELAY_CAUSES;
    if (s->is_paused)
        return DELAY_PAUSE;
    if (s->is_throttled)
        return DELAY_MEMORY;
    if (s->waits_for_leader || route_is_remote(s))
        return DELAY_LEADER;
    return outbox_is_full(&s->clients->replica->outbox) ? DELAY_DISK : DELAY_CAUSES;
}

/* These causes hold back many clients at once, so it is enough to follow the oldest connection among them. */
static void follow_held_client(struct delays *d, const struct clients *clients, uint64_t mono_ms)
{
    list_for_each (item, &clients->sessions) {
        const struct session *s = container_of(item, struct session, all);
        const enum delay_cause cause = cause_at_gate(s);
        if (cause == DELAY_CAUSES)
            continue;
        if (s->id != d->held.id || s->commands != d->held.commands)
            d->held = (struct held_client){s->id, s->commands, mono_ms};
        delays_note(d, cause, mono_ms, mono_ms - d->held.since_mono_ms);
        return;
    }
    d->held.id = 0;
}

/* A follower also syncs the writes of others, for which none of its clients waits. */
static bool has_unconfirmed_replies(const struct clients *clients)
{
    const struct oplog *log = &clients->replica->log;
    return !list_is_empty(&clients->waiting) ||
           (log->term != 0 && (oplog_has_tail(log) || !list_is_empty(&clients->routes_waiting)));
}

static bool has_clients_to_serve(const struct clients *clients)
{
    return clients->session_count > 0 && !clients->replica->joining;
}

void delays_note_turn(struct delays *d, const struct clients *clients, uint64_t mono_ms,
                      struct turn_times turn)
{
    if (has_clients_to_serve(clients))
        delays_note(d, turn.writing_us > turn.busy_us ? DELAY_DISK : DELAY_TURN, mono_ms,
                    (turn.busy_us + turn.writing_us) / 1000);
}

void delays_end_turn(struct delays *d, const struct clients *clients, const struct waits *w,
                     uint64_t mono_ms, struct turn_times turn)
{
    if (clients->script_session == nullptr)
        d->script_mono_ms = 0;
    else if (d->script_mono_ms == 0)
        d->script_mono_ms = mono_ms - turn.busy_us / 1000;
    if (d->script_mono_ms != 0)
        delays_note(d, DELAY_SCRIPT, mono_ms, mono_ms - d->script_mono_ms);
    delays_note_turn(d, clients, mono_ms, turn);
    if (!has_clients_to_serve(clients))
        return;
    delays_note(d, DELAY_PEERS, mono_ms, w->running_us[WAIT_PEERS] / 1000);
    if (w->running_us[WAIT_DISK] / 1000 >= DELAY_LONG_MS && has_unconfirmed_replies(clients))
        delays_note(d, DELAY_DISK, mono_ms, w->running_us[WAIT_DISK] / 1000);
    if (mono_ms >= d->look_mono_ms) {
        d->look_mono_ms = mono_ms + DELAY_SLOT_MS;
        follow_held_client(d, clients, mono_ms);
    }
}
