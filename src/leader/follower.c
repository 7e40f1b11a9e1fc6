/* Follows the leader: keeps its entries in the tail, and merges them when they are committed. */
#include "kv/leader/voting.h"

#include "kv/base/check.h"
#include "kv/peer/catch_up.h"
#include "kv/peer/merge.h"

#include <errno.h>

/* The input of a link gives its memory back if a large entry has grown it beyond this. */
#define INPUT_KEPT_BYTES (1u << 20)

/* --- rule 5: committed entries ---------------------------------------------------------------- */

/* is_noted: the records do not go to the journal, because the note of the commit stands for them. */
static int merge_entry(struct mesh *mesh, struct moment now, const struct oplog_entry *e,
                       bool is_noted)
{
    struct replica *r = mesh->replica;
    struct bytes rest = e->records;
    r->log.noted_term = is_noted ? e->at.term : 0;
    r->log.repeats = e->at.term == r->log.term && !mesh->election.hides_tail;
    int error = merge_committed(mesh, now, &rest);
    r->log.noted_term = 0;
    r->log.repeats = false;
    if (error == 0)
        error = replica_commit_entry(r, e);
    else if (rest.size < e->records.size)
        r->log.halved = e->at;
    if (error != 0 && is_noted && r->outbox.open)
        replica_tear_entry(r, e, e->records.size - rest.size);
    return error;
}

static bool has_flush(struct bytes records)
{
    for (; records.size > 0; records = bytes_after(records, record_size_at(records.data))) {
        if (records.data[RECORD_AT_FLAGS] == RECORD_TOMBSTONE &&
            record_key_at(records.data).size == 0)
            return true;
    }
    return false;
}

static int apply_first_entry(struct mesh *mesh, struct moment now, const struct oplog_entry *e)
{
    struct replica *r = mesh->replica;
    bool is_noted = !replica_delta_covers(r, e) && !oplog_is_same(r->log.torn, e->at);
    bool may_tear = is_noted && r->outbox.open && (!r->log.is_open || r->log.is_partial);
    if (r->outbox.records > 0 && has_flush(e->records))
        outbox_mark(&r->outbox); /* a rewind to before the flush keeps all earlier entries */
    if (may_tear && outbox_hold(&r->outbox, e->records.size) != 0)
        return -ENOMEM;
    int error = replica_has_open_entry(r, e) ? replica_commit_entry(r, e)
                                             : merge_entry(mesh, now, e, is_noted);
    r->outbox.held_bytes = 0;
    return error;
}

/* If memory runs out, the next step merges the entry again. */
void follower_apply(struct mesh *mesh, struct moment now, struct oplog_position through)
{
    struct replica *r = mesh->replica;
    struct oplog_entry e;
    if (r->request.paused ||
        (r->log.must_close && store_can_rollback(r->store) && !replica_take_store(r)))
        return;
    while (oplog_first(&r->log, &e) && !oplog_is_before(through, e.at)) {
        if (apply_first_entry(mesh, now, &e) != 0) {
            oplog_note_unmerged(&r->log, through);
            break;
        }
        entries_note_merged(r, now, &e);
    }
    entries_trim(mesh, now);
}

/* Until then, the node can show half of a request, or refuse logins. So it must not wait for a leader to repeat the commit. */
bool follower_retry_apply(struct mesh *mesh, struct moment now)
{
    const struct oplog *log = &mesh->replica->log;
    if (!oplog_is_before(log->merged, log->unmerged) || !oplog_has(log, log->unmerged))
        return true;
    follower_apply(mesh, now, log->unmerged);
    return !oplog_is_before(log->merged, log->unmerged);
}

/* --- rule 6: a gap before the leader's entries ------------------------------------------------ */

static void end_gap(struct candidacy *c)
{
    c->has_gap = false;
    vector_close(&c->after_gap);
}

/* The records go to the journal like those of a delta. The vector covers them when the gap is closed. */
static int merge_after_gap(struct link *l, struct moment now, const struct oplog_entry *e)
{
    struct candidacy *c = &l->candidacy;
    if (!c->has_gap || !oplog_is_same(e->after, c->matched)) {
        end_gap(c);
        c->has_gap = true;
        c->gap_end = c->matched = e->after;
    }
    if (oplog_is_before(c->request.merged, e->at))
        return -EAGAIN;
    struct bytes records = e->records;
    int error = merge_committed(l->mesh, now, &records);
    return error != 0 ? error : vector_advance(&c->after_gap, e->at.term, e->at.stamp);
}

static int close_gap(struct link *l)
{
    struct candidacy *c = &l->candidacy;
    if (!c->has_gap || !oplog_is_covered(&l->replica->vector, c->gap_end))
        return 0;
    int error = vector_merge(&l->replica->vector, &c->after_gap);
    if (error == 0)
        end_gap(c);
    return error;
}

/* A delta that runs may close the gap, too. */
static void request_delta_for_gap(struct link *l, struct moment now)
{
    const struct link *source = l->mesh->delta_source;
    struct vector_entry end = {l->candidacy.gap_end.term, l->candidacy.gap_end.stamp};
    if (source != nullptr && !source->delta_in.scrub && election_hears(source, now))
        return;
    catch_up_hurry(l, &(struct vector){.entries = &end, .count = 1}, now);
    catch_up(l->mesh, now);
}

/* --- the leader's entries --------------------------------------------------------------------- */

static int append_entries(struct link *l, struct moment now)
{
    struct candidacy *c = &l->candidacy;
    struct buffer *in = &l->entries.in;
    struct oplog_entry e;
    /* Rule 2: only the leader of the promised term extends the log. */
    CHECK(l->replica->log.term == 0 && c->request.term == l->replica->log.now.promised);
    while (entries_read(l, now, buffer_bytes(in), &e)) {
        int error = c->has_gap ? -ENOENT : replica_accept(l->replica, &e, in);
        if (error == -ENOENT) {
            error = merge_after_gap(l, now, &e);
            buffer_consume(in, error == 0 ? e.whole.size : 0);
        }
        if (error != 0)
            return error == -EAGAIN ? 0 : error;
        c->matched = e.at;
    }
    if (!c->has_gap && l->state != LINK_CLOSED && entries_skip_known(l))
        c->matched = l->entries.skipped;
    if (buffer_size(in) == 0 && in->capacity > INPUT_KEPT_BYTES)
        buffer_close(in);
    return 0;
}

static struct oplog_position commit_position(const struct link *l)
{
    const struct candidacy *c = &l->candidacy;
    uint64_t kept = voter_kept(l->replica, c->request.term);
    struct oplog_position known = c->request.merged;
    struct oplog_position paired = {c->request.term,
                                    kept < c->request.commits ? kept : c->request.commits};
    if (paired.stamp != 0 && oplog_is_before(known, paired))
        known = paired;
    return oplog_is_before(known, c->matched) ? known : c->matched;
}

static int accept_term_and_entries(struct link *l, struct moment now)
{
    struct replica *r = l->replica;
    const struct vote_request *q = &l->candidacy.request;
    int error = q->term > r->log.now.promised ? replica_promise(r, q->term) : 0;
    if (error == 0)
        error = replica_note_state(r);
    if (error == 0)
        error = close_gap(l);
    if (error == 0)
        error = replica_follow_vector(r);
    if (error == 0)
        error = append_entries(l, now);
    return error;
}

void follower_step(struct mesh *mesh, struct moment now)
{
    struct link *l = mesh->election.chosen;
    const struct oplog *log = &mesh->replica->log;
    if (l == nullptr || l->state == LINK_CLOSED || log->term != 0 || mesh->replica->request.paused)
        return;
    const struct vote_request *q = &l->candidacy.request;
    if ((q->flags & CANDIDATE_LEADS) == 0 || q->term < log->now.promised)
        return;
    int error = accept_term_and_entries(l, now);
    if (error != 0)
        link_fail_merge(l, error);
    else if (l->candidacy.has_gap)
        request_delta_for_gap(l, now);
    else
        follower_apply(mesh, now, commit_position(l));
}

void follower_reset(struct link *l)
{
    end_gap(&l->candidacy);
    l->candidacy.matched = (struct oplog_position){0, 0};
    l->candidacy.promise = l->entries.session = 0;
    entries_discard_input(l);
}
