/* Carries entries of the log over a link: from the leader to a follower, and from a voter to its candidate.
 *
 * ENTRIES: session (8), 1 if the flow begins with this frame (2), then bytes of entries. An entry can take many frames.
 *
 * The session names the vote and the term, so the other end can ignore the rest of a flow that it has left. */
#include "kv/leader/voting.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/data/headroom.h"

static uint64_t session_of(uint64_t term, uint64_t number)
{
    return hash_mix(term, number) | 1;
}

/* --- sending --------------------------------------------------------------------------------- */

/* The other half of the output is for the stream, deltas and tunnels. */
static bool has_room(const struct link *l)
{
    return buffer_size(&l->out) + l->unsent < LINK_OUTPUT_BYTES / 2 && !buffer_failed(&l->out);
}

static bool has_more(const struct link *l)
{
    const struct oplog *log = &l->replica->log;
    return l->entries.offset < log->offset + log->sealed_bytes;
}

bool entries_can_step(const struct link *l)
{
    return l->entries.session != 0 && l->state != LINK_CLOSED && has_more(l);
}

static void put_entries(struct link *l)
{
    struct bytes piece = oplog_bytes_from(&l->replica->log, l->entries.offset);
    piece.size = piece.size < LINK_FRAME_BYTES ? piece.size : LINK_FRAME_BYTES;
    buffer_append(&l->out, piece);
    l->entries.offset += piece.size;
}

bool entries_send(struct link *l, uint64_t term, uint64_t number, struct oplog_position after)
{
    const struct oplog *log = &l->replica->log;
    struct entry_flow *f = &l->entries;
    if (f->session != session_of(term, number) || f->offset < log->offset) {
        f->session = session_of(term, number);
        f->offset = oplog_seek(log, after);
        f->begins = true;
    }
    /* Growing would copy the first frame. The output has room for two, and their heads add less than a 64th. */
    if (has_room(l) && f->offset + LINK_FRAME_BYTES < log->offset + log->sealed_bytes)
        buffer_reserve(&l->out, 2 * (LINK_FRAME_BYTES + LINK_FRAME_BYTES / 64));
    while (has_more(l) && has_room(l)) {
        size_t begun = frame_begin(&l->out);
        frame_put_u64(&l->out, f->session);
        frame_put_u16(&l->out, f->begins);
        put_entries(l);
        frame_end(&l->out, begun, FRAME_ENTRIES);
        f->begins = false;
    }
    return !has_more(l);
}

/* --- keeping --------------------------------------------------------------------------------- */

static void hold_for_resumes(struct replica *r, struct moment now)
{
    r->log.holds_mono_ms = now.mono_ms + replica_resume_ms(r);
    if (r->log.had_guests)
        r->log.keeps_mono_ms = r->log.holds_mono_ms;
}

void entries_note_merged(struct replica *r, struct moment now, const struct oplog_entry *e)
{
    if (e->at.term != e->after.term)
        hold_for_resumes(r, now);
    else if (e->roster.size == 0)
        r->log.had_guests = e->has_memos;
    if (e->has_memos)
        r->log.keeps_mono_ms = now.mono_ms + replica_resume_ms(r);
}

/* Returns the stamp after which guests may need the entries. The log's own time counts, which stands still with a frozen leader. */
static uint64_t kept_for_guests(struct replica *r, struct moment now)
{
    struct oplog *log = &r->log;
    uint64_t kept = stamp_span(replica_kept_ms(r));
    if (log->now.promised > log->merged.term)
        hold_for_resumes(r, now);
    if (now.mono_ms >= log->keeps_mono_ms)
        return UINT64_MAX;
    return now.mono_ms < log->holds_mono_ms || log->merged.stamp < kept ? 0
                                                                        : log->merged.stamp - kept;
}

void entries_trim(struct mesh *mesh, struct moment now)
{
    struct replica *r = mesh->replica;
    uint64_t needed = UINT64_MAX;
    list_for_each (item, &mesh->links) {
        const struct entry_flow *f = &container_of(item, struct link, all)->entries;
        if (f->session != 0 && f->offset < needed)
            needed = f->offset;
    }
    oplog_trim(&r->log, needed, kept_for_guests(r, now), headroom_backlog_bytes(&r->config));
}

/* --- receiving ------------------------------------------------------------------------------- */

static bool is_expected(const struct link *l, uint64_t session)
{
    const struct election *e = &l->mesh->election;
    if (l->role == LINK_RECEIVER)
        return l == e->chosen && session == session_of(l->candidacy.request.term, e->number);
    return !election_is_leader(e) && session == session_of(e->term, l->vote.answer.number);
}

void entries_discard_input(struct link *l)
{
    buffer_close(&l->entries.in);
    l->entries.skipped = (struct oplog_position){0, 0};
    l->entries.skipped_rest_bytes = 0;
}

static void skip_rest(struct entry_flow *f)
{
    size_t size = buffer_size(&f->in);
    size = size < f->skipped_rest_bytes ? size : (size_t)f->skipped_rest_bytes;
    buffer_consume(&f->in, size);
    f->skipped_rest_bytes -= size;
}

/* Each election sends the tail again. A node may have the memory for only one copy of it. */
bool entries_skip_known(struct link *l)
{
    struct entry_flow *f = &l->entries;
    struct oplog_entry head;
    for (bool has_skipped = false;; has_skipped = true) {
        uint64_t size = oplog_read_head(buffer_bytes(&f->in), &head);
        if (size == 0 || !oplog_is_valid(&head) || !oplog_knows(&l->replica->log, head.at))
            return has_skipped;
        f->skipped = head.at;
        f->skipped_rest_bytes = size;
        skip_rest(f);
    }
}

void link_on_entries(struct link *l, struct moment, struct frame_reader *payload)
{
    uint64_t session = frame_read_u64(payload);
    bool begins = frame_read_u16(payload) != 0;
    if (payload->failed || !is_expected(l, session))
        return;
    if (begins)
        entries_discard_input(l);
    buffer_append(&l->entries.in, payload->rest);
    skip_rest(&l->entries);
    if (buffer_failed(&l->entries.in))
        link_fail(l, "out of memory");
    else if (l->role == LINK_SENDER) /* a candidate reads a report only at its end */
        entries_skip_known(l);
    l->mesh->election.due = true;
}

bool entries_read(struct link *l, struct moment now, struct bytes from, struct oplog_entry *e)
{
    if (l->state == LINK_CLOSED || !oplog_read(from, e))
        return false;
    if (!oplog_is_valid(e))
        link_fail(l, "it sent a malformed entry of the log");
    return l->state != LINK_CLOSED && link_stamp_fits(l, now, e->at.stamp);
}
