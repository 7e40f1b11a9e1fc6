/* With --fsync always, a read waits only for the writes that it can show: "Narrow reads" in docs/internals/leader.md. */
#include "route_internal.h"

#include "kv/client/keys.h"

/* Scripts, SORT_RO and XREAD describe their keys in other ways, and DBSIZE has none. */
static bool shows_only_named_keys(const struct command_call *call)
{
    const struct command *row = call->command != nullptr ? command_row_of(call) : nullptr;
    if (row == nullptr)
        return false;
    return (row->flags & COMMAND_SETS_UP) != 0 ||
           ((row->flags & COMMAND_READONLY) != 0 && row->keys[0].search == KEYS_FIXED &&
            row->keys[1].search == KEYS_NONE);
}

/* The error must not wait for the disk that has caused it. */
static bool is_refused_by_hang(const struct command_call *call)
{
    return command_meets_hung_disk(call) && call->command != nullptr &&
           (call->command->flags & (COMMAND_WRITE | COMMAND_HEALTH)) != 0;
}

void route_note_command(const struct command_call *call)
{
    const struct replica *replica = call->replica;
    struct route *r = call->session->route;
    if (replica->sync_hangs && is_refused_by_hang(call))
        return;
    r->sees_all = r->sees_all || !replica->waits_for_sync || !shows_only_named_keys(call);
    if (r->sees_all)
        return;
    struct keys keys = keys_of_call(call);
    r->seen = stamp_greater(r->seen, replica->touched.all);
    for (size_t i = keys_next(&keys); i != 0; i = keys_next(&keys))
        r->seen = stamp_greater(r->seen, touched_stamp(&replica->touched, call->words[i]));
}

/* True if the session can get output that is not the immediate reply to a command, or if WATCH looks at other keys.
 * A session that tracks keys is a subscriber, too. */
static bool has_other_sources(const struct session *s)
{
    return s->job != nullptr || session_has_pending(s) || s->subscriber != nullptr ||
           s->transaction != nullptr || s->clients->replica->request.paused;
}

void narrow_reads_limit(struct route *r, struct election_claim *claim)
{
    const struct session *s = r->session;
    const struct replica *replica = s->clients->replica;
    const struct oplog *log = &replica->log;
    bool has_published = claim->round <= r->published_round; /* its event waits for all writes */
    bool is_wide = r->sees_all || !r->is_unclaimed || has_published || has_other_sources(s);
    r->sees_all = has_other_sources(s);
    /* The next claim replaces this one if these replies are still here, so `seen` never goes back. */
    r->seen = stamp_greater(r->seen, s->last_write);
    if (replica_disk_hangs(replica) && log->term == 0 && !has_published &&
        s->subscriber == nullptr) {
        claim->unlogged = 0; /* transactions and scripts get their errors, too */
    } else if (is_wide) {
        r->seen = stamp_greater(r->seen, stamp_greater(log->last, replica->last_write));
    } else if (log->term == 0) {
        claim->unlogged = r->seen < claim->unlogged ? r->seen : claim->unlogged;
    } else {
        /* No command runs before the first entry of the term is committed, so this includes that entry. */
        uint64_t needed = stamp_greater(r->seen, log->merged.stamp);
        claim->written = needed < claim->written ? needed : claim->written;
    }
    if (s->shown > replica->synced_write) /* also a write of the local port */
        claim->unlogged = stamp_greater(claim->unlogged, s->shown);
}
