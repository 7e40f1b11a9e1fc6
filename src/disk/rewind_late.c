/* Late writes: a flush has deleted them, although they follow it in the journal. docs/internals/rewind.md has the rules. */
#include "rewind_scan.h"

#include "kv/data/flushed_writes.h"

#include <errno.h>

/* For one flush. Further late writes are only counted. */
#define LATE_BYTES_MAX (UINT32_C(16) << 20U)

static struct rewind_flush *late_last_flush(const struct scan *c)
{
    const struct buffer *all = &c->r->flushes;
    return (struct rewind_flush *)(void *)(all->data + all->start + buffer_size(all)) - 1;
}

/* A torn tail can remove the flush from the results. */
static bool late_is_open(const struct scan *c)
{
    return c->s.late_flushes != 0 && c->s.late_flushes == buffer_size(&c->r->flushes);
}

/* The rule of store_merge(). A node that has the flush makes no such record. */
bool late_is_deleted(const struct scan *c, const struct record *rec)
{
    return rec->kind != RECORD_CLUSTER && !rec->flush &&
           record_since(rec) < c->s.flushed[rec->database];
}

/* Returns the first flush that deletes the record; NULL if the results lack it. */
static struct rewind_flush *late_find_flush(const struct scan *c, const struct record *rec)
{
    struct rewind_flush *all = (void *)c->r->flushes.data;
    struct rewind_flush *found = nullptr;
    const uint64_t since = scan_corrected(c, record_since(rec));
    for (size_t i = buffer_size(&c->r->flushes) / sizeof *all; i-- > 0;) {
        if ((all[i].databases[rec->database / 64] >> rec->database % 64U & 1U) == 0)
            continue;
        if (found != nullptr && all[i].stamp <= since)
            break;
        found = &all[i];
    }
    return found;
}

/* Returns NULL if the recovery point before the flush does not know the origin. */
static struct rewind_source *late_find_source(const struct scan *c, const struct rewind_flush *f,
                                              uint64_t origin)
{
    if (f->sources_bytes == 0)
        return nullptr;
    struct rewind_source *all = (void *)(c->r->flush_sources.data + f->sources_at);
    for (size_t i = 0; i < f->sources_bytes / sizeof *all; i++) {
        if (all[i].origin == origin)
            return &all[i];
    }
    return nullptr;
}

void late_begin(struct scan *c)
{
    struct rewind_flush *f = late_last_flush(c);
    const bool has_earlier_entries = f->before.found && f->before.other_writes == 0;
    f->before.late_at = buffer_size(&c->r->late_records);
    c->s.late_flushes = has_earlier_entries && !f->is_committed ? buffer_size(&c->r->flushes) : 0;
}

static void late_keep(struct scan *c, const struct record *rec)
{
    struct buffer *kept = &c->r->late_records;
    const struct rewind_flush *f = late_last_flush(c);
    const size_t size = record_bytes(rec);
    if (rec->flush || buffer_size(kept) - f->before.late_at + size > LATE_BYTES_MAX) {
        c->s.late_flushes = 0;
        return;
    }
    uint8_t *at = buffer_reserve(kept, size);
    if (at == nullptr) { /* the writes are still counted */
        c->s.late_flushes = 0;
        return;
    }
    record_encode(rec, at);
    buffer_added(kept, size);
    c->late.precedes_flush = rec->stamp < f->journal_stamp || late_is_deleted(c, rec);
}

void late_take_record(struct scan *c, const struct record *rec)
{
    if (c->reads_note && late_is_open(c))
        late_keep(c, rec);
    if (!late_is_deleted(c, rec) || rec->drop ||
        vector_covers(&c->r->vector, rec->origin, rec->stamp))
        return;
    struct rewind_flush *f = late_find_flush(c, rec);
    if (f == nullptr)
        return;
    f->before.left_out++;
    f->before.other_writes++;
    c->late.writes += c->reads_note && f == late_last_flush(c);
}

/* moment: the stamp that the point stands for. */
static void late_doubt_point(struct rewind_point *point, struct unseen_span span, uint64_t moment)
{
    if (flushed_writes_may_be_in(span, moment) &&
        (point->unseen == 0 || span.after < point->unseen))
        point->unseen = span.after;
}

void late_take_note(struct scan *c, const struct record *note)
{
    struct rewind_flush *all = (void *)c->r->flushes.data;
    struct unseen_span span;
    if (!flushed_writes_read_note(note, &span))
        return;
    span = (struct unseen_span){scan_corrected(c, span.after), scan_corrected(c, span.through)};
    for (size_t i = 0; i < buffer_size(&c->r->flushes) / sizeof *all; i++) {
        late_doubt_point(&all[i].before, span, all[i].stamp);
        if (all[i].stamp > c->target)
            late_doubt_point(&c->s.at, span, c->target);
    }
}

/* After the leader has got the flush, its writes rely on the empty database: an INCR would overwrite the earlier count. So an
 * entry is added only if its last record precedes the flush, and no entry before it is missing. */
static void late_end_entry(struct scan *c, struct oplog_position at)
{
    struct rewind_flush *f = late_last_flush(c);
    struct rewind_source *term = late_find_source(c, f, at.term);
    const uint64_t stamp = scan_corrected(c, at.stamp);
    if (term != nullptr && c->late.precedes_flush) {
        f->before.late_bytes = buffer_size(&c->r->late_records) - f->before.late_at;
        f->before.left_out -= c->late.writes;
        f->before.other_writes -= c->late.writes;
        term->written = stamp_greater(term->written, vector_get(&c->writers, at.term));
        term->known = stamp_greater(term->known, stamp);
    } else if (term == nullptr || stamp > term->known) {
        c->s.late_flushes = 0;
    }
}

void late_end_note(struct scan *c, struct oplog_position before)
{
    const struct oplog_position merged = c->follower->log.merged;
    if (late_is_open(c) && !oplog_is_same(before, merged))
        late_end_entry(c, merged);
    c->late = (struct late_entry){};
}

int rewind_add_late_writes(struct rewind *r, const struct rewind_point *point,
                           struct replica *replica)
{
    if (point->late_bytes == 0)
        return 0;
    struct bytes rest = bytes_of(r->late_records.data + point->late_at, point->late_bytes);
    while (rest.size > 0) {
        struct record rec;
        rest = bytes_after(rest, (size_t)record_read(&rec, rest));
        if (replica_replay(replica->store, &rec) < 0 ||
            vector_advance(&replica->vector, rec.origin, rec.stamp) != 0)
            return rewind_fail(r, -ENOMEM, "the history");
    }
    return 0;
}
