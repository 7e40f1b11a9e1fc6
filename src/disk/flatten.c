/* Finds the keys that have changed during a backup, and merges their records. */
#include "kv/disk/flatten.h"

#include "kv/data/replica.h"
#include "kv/disk/dump.h"

#include <errno.h>

/* Entries or pages that one flatten_next() skips or frees. */
#define STEP_BUDGET 16u

void flatten_init(struct flatten *f, struct allocator *allocator)
{
    *f = (struct flatten){.allocator = allocator};
    hash_set_init(&f->changed, allocator);
    hash_set_init(&f->walked, allocator);
    rounds_init(&f->rounds, allocator);
    shown_init(&f->keys, allocator);
}

void flatten_close(struct flatten *f)
{
    store_cursor_close(&f->cursor);
    if (f->store != nullptr)
        store_free(f->store);
    hash_set_close(&f->changed);
    hash_set_close(&f->walked);
    rounds_close(&f->rounds);
    shown_close(&f->keys);
}

/* --- the first pass ------------------------------------------------------------------------ */

/* A flush is merged ahead of all keys, so that the keys which it deletes need no memory. */
static int note_change(struct flatten *f, const struct record *rec)
{
    if (f->store == nullptr)
        f->store = store_new(f->allocator, hash_mix(rec->origin, rec->stamp));
    if (f->store == nullptr)
        return -ENOMEM;
    f->is_flushed[rec->database] |= rec->flush;
    if (rec->flush)
        return store_merge(f->store, rec, false) < 0 ? -ENOMEM : 0;
    return hash_set_add(&f->changed, record_hash(rec->database, rec->key));
}

/* If other keys of its partition come or go, the walk can visit a key twice. Such a key counts as changed. */
static int note_walked(struct flatten *f, const struct record *rec)
{
    int step = shown_follow(&f->keys, rec);
    if (step != SHOWN_NEW_KEY)
        return step < 0 ? step : 0;
    uint64_t hash = record_hash(rec->database, rec->key);
    uint32_t partition = (uint32_t)(hash >> STORE_PARTITION_SHIFT);
    if (partition != f->walked_partition)
        hash_set_close(&f->walked);
    f->walked_partition = partition;
    return hash_set_has(&f->walked, hash) ? note_change(f, rec) : hash_set_add(&f->walked, hash);
}

int flatten_survey(struct flatten *f, const struct segment_entry *e)
{
    if (e->kind == ENTRY_RECORD)
        return f->in_changes ? note_change(f, &e->record) : note_walked(f, &e->record);
    if (e->kind == ENTRY_MARK && e->mark.type == MARK_CHANGES)
        f->in_changes = !f->in_changes;
    return 0;
}

/* --- the second pass ----------------------------------------------------------------------- */

static int measure_changed(struct flatten *f, const struct record *rec)
{
    uint64_t step = f->round_bytes / ROUND_SAMPLES, before = f->changed_bytes;
    int error = 0;
    f->changed_bytes += record_bytes(rec);
    for (uint64_t n = step == 0 ? 0 : f->changed_bytes / step - before / step; n > 0 && error == 0;
         n--)
        error = rounds_sample(&f->rounds, rec);
    return error;
}

/* A cluster record belongs to no key. */
static bool has_changed(const struct flatten *f, const struct record *rec)
{
    return f->store != nullptr && rec->kind != RECORD_CLUSTER &&
           (f->is_flushed[rec->database] ||
            hash_set_has(&f->changed, record_hash(rec->database, rec->key)));
}

int flatten_filter(struct flatten *f, const struct record *rec)
{
    if (!has_changed(f, rec))
        return f->round == 0 ? FLATTEN_RECORD : FLATTEN_NONE;
    if (f->round == 0 && measure_changed(f, rec) != 0)
        return -ENOMEM;
    bool is_due =
        rec->flush || (f->round == 0 ? !flatten_needs_round(f) : rounds_include(&f->rounds, rec));
    return is_due && replica_replay(f->store, rec) < 0 ? -ENOMEM : FLATTEN_NONE;
}

bool flatten_needs_round(const struct flatten *f)
{
    if (f->round > 0)
        return f->rounds.to.sample != nullptr;
    return f->round_bytes >= ROUND_SAMPLES && f->changed_bytes >= f->round_bytes;
}

int flatten_begin_round(struct flatten *f)
{
    store_cursor_close(&f->cursor);
    f->cursor = (struct store_cursor){};
    store_free(f->store);
    f->round++;
    rounds_advance(&f->rounds);
    f->store = store_new(f->allocator, hash_mix(f->changed_bytes, f->round));
    return f->store == nullptr ? -ENOMEM : 0;
}

/* --- the changed keys ---------------------------------------------------------------------- */

/* Deletes all keys, so that store_free_removed() frees them in steps. store_free() would make clients wait. */
static void flush_all(struct store *store)
{
    struct record flush = {.stamp = STAMP_MAX, .origin = 1, .tombstone = true, .flush = true};
    for (uint32_t i = 0; i < STORE_DATABASES; i++) {
        flush.database = (uint8_t)i;
        (void)store_merge(store, &flush, false);
    }
}

/* Reads the next record into f->key. False if there is none this time. */
static bool next_in_store(struct flatten *f)
{
    uint32_t work = 0;
    f->key = (struct record){}; /* for a key, the cursor does not set the fields of a part */
    bool found = store_pass_next(&f->cursor, &work, STEP_BUDGET, &f->key);
    if (!f->cursor.open)
        flush_all(f->store);
    /* Each round has all flushes. */
    return found && !(f->key.flush ? f->round > 1 : rounds_repeat(&f->rounds, &f->key));
}

enum flatten_step flatten_next(struct flatten *f, struct record *rec)
{
    if (f->store == nullptr || (f->round == 0 && flatten_needs_round(f)))
        return FLATTEN_END;
    if (f->cursor.store == nullptr)
        store_pass_begin(&f->cursor, f->store, STORE_RECORDS, 0, STORE_PARTITIONS);
    if (!f->cursor.open)
        return store_free_removed(f->store, STEP_BUDGET) ? FLATTEN_NONE : FLATTEN_END;
    if (!f->key_follows && !next_in_store(f))
        return FLATTEN_NONE;
    f->key_follows = !f->key_follows && dump_expiry_before(&f->cursor, &f->key, f->expiry, rec);
    if (!f->key_follows)
        *rec = f->key;
    return FLATTEN_RECORD;
}
