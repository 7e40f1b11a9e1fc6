/* Searches the log for changes of watched keys, and the store for signs of writes outside the log: docs/internals/failover.md. */
#include "missed_changes.h"

#include "memo_index.h"

#include "kv/base/check.h"
#include "kv/base/hash_set.h"
#include "kv/client/transaction.h"
#include "kv/data/deadlines.h"
#include "kv/data/replica.h"

/* --- changes in the log ---------------------------------------------------------------------- */

struct change_search {
    struct transaction *transaction;
    struct hash_set keys; /* record_hash() of the watched ones */
    uint64_t work;
};

/* The log does not say whether a tombstone has deleted a field that was due already. If not, the digest has changed. */
static bool changes_watched_key(const struct record *rec, const struct watched_key *w)
{
    return rec->database == w->database && (rec->flush || bytes_equal(rec->key, w->key)) &&
           rec->stamp > w->log_stamp && awaited_would_count(rec, w->existed, w->outlives) &&
           !(w->had_due_fields && rec->tombstone && rec->kind == RECORD_FIELD);
}

static bool changes_any_key(struct change_search *search, const struct record *rec)
{
    const struct transaction *t = search->transaction;
    if (rec->kind == RECORD_CLUSTER ||
        !oplog_is_before(t->intact, (struct oplog_position){rec->origin, rec->stamp}) ||
        (!rec->flush && !hash_set_has(&search->keys, record_hash(rec->database, rec->key))))
        return false;
    for (size_t i = 0; i < transaction_watch_count(t); i++, search->work++) {
        if (changes_watched_key(rec, transaction_watched(t, i)))
            return true;
    }
    return false;
}

static void search_records(struct change_search *search, struct bytes records)
{
    struct record rec;
    for (; records.size > 0 && search->transaction->change.term == 0; search->work++) {
        int64_t size = record_read(&rec, records);
        CHECK(size > 0); /* the log has only valid entries */
        records = bytes_after(records, (size_t)size);
        if (changes_any_key(search, &rec))
            search->transaction->change = (struct oplog_position){rec.origin, rec.stamp};
    }
}

/* The tail counts, too: the store has it, so the watches will not hear of its records. */
static void search_entries(struct change_search *search, const struct oplog *log)
{
    struct bytes sealed = oplog_bytes_from(log, log->offset);
    CHECK(log->is_open || !oplog_has_tail(log));
    for (struct oplog_entry e; oplog_read(sealed, &e); search->work++) {
        if (oplog_is_before(search->transaction->intact, e.at))
            search_records(search, e.records);
        sealed = bytes_after(sealed, e.whole.size);
    }
    if (buffer_size(&log->entries) > log->sealed_bytes)
        search_records(
            search, bytes_after(buffer_bytes(&log->entries), log->sealed_bytes + OPLOG_HEAD_BYTES));
}

/* Sets transaction.change to the first change after transaction.intact, if there is one. */
static enum obstacle search_log_for_change(struct clients *clients, struct transaction *t)
{
    struct change_search search = {.transaction = t};
    enum obstacle cover = memo_index_cover(clients, t->intact);
    if (cover != OBSTACLE_NONE && cover != OBSTACLE_MESSAGE)
        return OBSTACLE_TRANSACTION;
    int error = 0;
    hash_set_init(&search.keys, clients->replica->allocator);
    for (size_t i = 0; i < transaction_watch_count(t) && error == 0; i++) {
        const struct watched_key *w = transaction_watched(t, i);
        error = hash_set_add(&search.keys, record_hash(w->database, w->key));
    }
    if (error == 0)
        search_entries(&search, &clients->replica->log);
    hash_set_close(&search.keys);
    clients->receipts.work += search.work;
    return error == 0 ? OBSTACLE_NONE : OBSTACLE_NO_ROOM;
}

/* --- changes outside the log: by a local port, an import or an eviction ------------------------ */

/* Such writes may have undone each other. Only their stamps are left then, and the writer's clock may be behind. */
static bool may_have_unlogged_write(const struct replica *r, const struct watched_key *w)
{
    uint64_t written_ms = clock_wall_ms(&r->clock, replica_unlogged_stamp(r, w->database, w->key));
    return written_ms + r->config.max_clock_drift_ms >= w->wall_ms;
}

/* True if the key is as WATCH has found it, or if EXEC will notice by itself that it has gone or has lost a field. */
static bool can_go_on_watching(const struct replica *r, struct moment now,
                               const struct watched_key *w)
{
    struct record key;
    bool exists = store_get_in(r->store, w->database, w->key, now.wall_ms, &key);
    if (w->existed && (!exists || w->deadline_ms <= now.wall_ms))
        return true;
    if (exists != w->existed || (exists && store_key_digest(r->store, &key) != w->digest))
        return false;
    /* The record of a plain string never comes back once another has replaced it. */
    return (exists && key.holds == 0) || !may_have_unlogged_write(r, w);
}

/* --- both ------------------------------------------------------------------------------------ */

/* The last leader has also counted the changes in its tail, which may be lost. */
static bool change_has_lasted(const struct replica *r, struct oplog_position change)
{
    return change.term != 0 &&
           (!oplog_is_term(change.term) || oplog_is_covered(&r->vector, change));
}

enum obstacle missed_changes_find(struct session *s, struct moment now)
{
    const struct replica *r = s->clients->replica;
    struct transaction *t = s->transaction;
    CHECK(transaction_watch_count(t) > 0 && t->noted_watches == 0 && !r->request.paused);
    if (change_has_lasted(r, t->change))
        return OBSTACLE_NONE;
    t->change = (struct oplog_position){0, 0};
    enum obstacle obstacle = search_log_for_change(s->clients, t);
    if (obstacle != OBSTACLE_NONE || t->change.term != 0)
        return obstacle;
    for (size_t i = 0; i < transaction_watch_count(t); i++) {
        if (!can_go_on_watching(r, now, transaction_watched(t, i)))
            return OBSTACLE_TRANSACTION;
    }
    return OBSTACLE_NONE;
}
