/* Opens the leader's tail again after a rollback: rule 5 of docs/internals/leader.md.
 *
 * The commit of an open entry merges nothing. So it skips what peer/sync/merge.c does if a record meets another life of its key.
 * This is right only if the key is as the request has seen it, so a change of the key keeps the tail closed. The sweep and the drop of
 * a plain tombstone do not count: they could have run before the request. */
#include "kv/data/replica_log.h"

#include "kv/data/bulk_merge.h"

#include <errno.h>

/* After an attempt, the next one waits for 1 ms, and 1 ms more for so many records or bytes of the tail. So rollbacks and
 * merges take only about a tenth of the time. */
#define REOPEN_RECORDS_PER_MS 128u
#define REOPEN_BYTES_PER_MS   (256u << 10)

/* Commands must wait for the commit of new voters and of stored users. *records: counts those that it has read. */
static bool may_reopen(const struct oplog *log, struct bytes tail, uint64_t *records)
{
    struct oplog_entry e;
    struct record rec;
    for (; oplog_read(tail, &e); tail = bytes_after(tail, e.whole.size)) {
        if (e.roster.size > 0)
            return false;
        for (struct bytes rest = e.records; rest.size > 0; ++*records) {
            rest = bytes_after(rest, (size_t)record_read(&rec, rest));
            if (!oplog_may_merge_again(log, &rec))
                return false;
        }
    }
    return true;
}

/* Clients of the local port may have read the keys since the rollback, and the commit will report nothing. */
static int reopen_entry(struct replica *r, struct bytes records)
{
    struct record rec;
    store_open(r->store);
    while (records.size > 0) {
        records = bytes_after(records, (size_t)record_read(&rec, records));
        if (store_merge(r->store, &rec, false) < 0)
            return -ENOMEM;
        changes_report(&r->changes, CHANGE_WRITTEN, &rec);
    }
    return 0;
}

/* The requests have finished their trims, too. An open store takes no steps, so commands would wait for the commit. */
static void finish_trims(struct store *s, struct bytes records)
{
    struct record rec;
    while (records.size > 0 && store_is_trimming(s)) {
        records = bytes_after(records, (size_t)record_read(&rec, records));
        if (rec.kind == RECORD_KEY && rec.tombstone && rec.since != 0 && !rec.flush)
            store_finish_trim(s, rec.database, rec.key);
    }
}

static void reopen_tail(struct replica *r, struct bytes tail)
{
    struct oplog *log = &r->log;
    struct oplog_entry e;
    log->is_open = log->repeats = true;
    log->noted_term = log->term;
    for (; !log->is_partial && oplog_read(tail, &e); tail = bytes_after(tail, e.whole.size)) {
        store_begin_bulk(r->store, BULK_IN_TURN);
        log->is_partial = reopen_entry(r, e.records) != 0;
        store_end_bulk(r->store, BULK_IN_TURN);
        finish_trims(r->store, e.records);
    }
    log->repeats = false;
    log->noted_term = 0;
    if (log->is_partial)
        (void)replica_take_back(r);
}

void replica_reopen(struct replica *r, struct moment now)
{
    struct oplog *log = &r->log;
    if (log->is_open || !oplog_has_tail(log) || r->request.paused ||
        now.mono_ms < log->reopens_mono_ms || buffer_size(&log->entries) != log->sealed_bytes)
        return;
    /* The term's first entry is not committed yet, or a delta has brought a part of the tail. */
    if (log->merged.term != log->term || !oplog_is_same(log->merged, oplog_position_of(&r->vector)))
        return;
    struct bytes tail = oplog_bytes_from(log, log->offset + log->tail_at);
    uint64_t records = 0;
    if (may_reopen(log, tail, &records))
        reopen_tail(r, tail);
    log->reopens_mono_ms =
        now.mono_ms + 1 + records / REOPEN_RECORDS_PER_MS + tail.size / REOPEN_BYTES_PER_MS;
}
