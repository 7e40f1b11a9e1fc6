/* Walks over all keys of a database, and flushes them. */
#include "kv/db/keyspace.h"

#include "kv/client/bulk.h"
#include "kv/client/clients.h"
#include "kv/client/large.h"
#include "kv/client/shard_keys.h"
#include "kv/data/deadlines.h"
#include "kv/data/replica.h"

#include <errno.h>

/* With the default COUNT of 10, a scan takes one step of SCAN_LOOKS_MAX entries. */
#define SCAN_COUNT_PER_STEP 10u

/* What an item of a scan needs beside its text, in the list of keys and in the reply. */
#define SCAN_ITEM_BYTES 32u

static_assert(GLOB_TEXT_BYTES_MAX >= RECORD_KEY_BYTES_MAX, "a glob can match every key");

/* True if the store may have copies of a live move, which this client must not see. */
static bool keyspace_has_copies(const struct command_call *call)
{
    const struct shard_map *map = call->clients->shards;
    return call->session->is_sharded && (map->has_role[SLOT_EXPECTED] || map->has_role[SLOT_STALE]);
}

static bool keyspace_is_live(const struct command_call *call, const struct store_cursor *cursor,
                             const struct record *rec)
{
    return rec->database == call->database && !rec->tombstone &&
           !record_expired(rec, call->now.wall_ms) &&
           !(rec->holds == RECORD_FIELD && store_cursor_is_due(cursor, call->now.wall_ms)) &&
           !(keyspace_has_copies(call) && shards_hide(call->clients, rec->database, rec->key));
}

uint64_t db_key_count(const struct command_call *call)
{
    struct record rec;
    struct store_cursor cursor;
    uint64_t count = 0;
    if (!keyspace_has_copies(call) &&
        !store_awaits_first_sweep(call->replica->store, clock_started_ms(&call->replica->clock),
                                  call->now.wall_ms))
        return store_database(call->replica->store, call->database).live;
    for (uint32_t p = 0, work = 0; p < STORE_PARTITIONS; p++, work = 0) {
        store_prefetch_partition(call->replica->store, p);
        store_pass_begin(&cursor, call->replica->store, STORE_KEYS, p, p + 1);
        while (store_pass_next(&cursor, &work, UINT32_MAX, &rec))
            count += keyspace_is_live(call, &cursor, &rec);
    }
    return count;
}

void db_keys(const struct command_call *call, const struct glob *glob, uint64_t most_bytes,
             struct scan_keys *keys)
{
    struct store *store = call->replica->store;
    struct record rec;
    struct store_cursor cursor;
    uint32_t work = 0;
    for (uint32_t p = 0; p < STORE_PARTITIONS && keys->bytes <= most_bytes; p++) {
        if (!store_partition_may_have(store, p, call->database))
            continue;
        store_prefetch_partition(store, p);
        store_pass_begin(&cursor, store, STORE_KEYS, p, p + 1);
        while (keys->bytes <= most_bytes && store_pass_next(&cursor, &work, UINT32_MAX, &rec)) {
            if (keyspace_is_live(call, &cursor, &rec) && glob_matches(glob, rec.key))
                scan_keys_add(keys, rec.key);
        }
        store_cursor_close(&cursor);
    }
}

uint64_t db_scan(const struct command_call *call, uint64_t cursor, uint64_t count,
                 const struct scan_filter *filter, struct scan_keys *keys)
{
    struct store *store = call->replica->store;
    struct scan_keys all;
    if (!keyspace_has_copies(call))
        return scan_step(store, call->database, call->now.wall_ms, cursor, count, filter, keys);
    scan_keys_init(&all, call->replica->allocator);
    cursor = scan_step(store, call->database, call->now.wall_ms, cursor, count, filter, &all);
    for (uint64_t i = 0; i < scan_keys_count(&all); i++) {
        if (!shards_hide(call->clients, call->database, scan_keys_at(&all, i)))
            scan_keys_add(keys, scan_keys_at(&all, i));
    }
    keys->list.failed = keys->list.failed || buffer_failed(&all.list);
    scan_keys_close(&all);
    return cursor;
}

bool db_scan_has_room(const struct command_call *call, uint64_t count, uint64_t bytes)
{
    uint64_t needed = 2 * (bytes + count * SCAN_ITEM_BYTES); /* buffers double */
    return bytes < command_reply_bytes_max(call) &&
           (needed < BULK_SMALL_BYTES || large_has_room(call->clients, needed));
}

uint64_t db_scan_for_client(const struct command_call *call, uint64_t cursor, uint64_t count,
                            const struct scan_filter *filter, struct scan_keys *keys)
{
    uint64_t live = store_database(call->replica->store, call->database).live, steps = 0;
    if (live > count || live > call->replica->config.keys_limit)
        return db_scan(call, cursor, count, filter, keys);
    do
        cursor = db_scan(call, cursor, UINT64_MAX, filter, keys);
    while (cursor != 0 && ++steps < count / SCAN_COUNT_PER_STEP &&
           db_scan_has_room(call, scan_keys_count(keys), keys->bytes));
    return cursor;
}

/* Continues a reservoir sampling with the partition's live keys: *key can then be any of the *seen
 * keys so far, with equal chance. */
static void draw_key(const struct command_call *call, uint32_t partition, uint64_t *seen,
                     struct bytes *key)
{
    struct record rec;
    struct store_cursor cursor;
    uint32_t work = 0;
    if (!store_partition_may_have(call->replica->store, partition, call->database))
        return;
    store_pass_begin(&cursor, call->replica->store, STORE_KEYS, partition, partition + 1);
    while (store_pass_next(&cursor, &work, UINT32_MAX, &rec)) {
        if (keyspace_is_live(call, &cursor, &rec) &&
            random_below(&call->replica->random, ++*seen) == 0)
            *key = rec.key;
    }
}

bool db_random_key(const struct command_call *call, struct bytes *name)
{
    uint64_t seen = 0;
    /* With few keys, many partitions are empty, and a key after a gap would be drawn more often.
     * So draw from all partitions. With many keys, one partition is enough. */
    bool few = store_database(call->replica->store, call->database).live <= STORE_PARTITIONS;
    uint32_t first = (uint32_t)random_below(&call->replica->random, STORE_PARTITIONS);
    for (uint32_t i = 0; i < STORE_PARTITIONS && (few || seen == 0); i++)
        draw_key(call, (first + i) % STORE_PARTITIONS, &seen, name);
    return seen > 0;
}

/* One record deletes all keys of a database. Their memory is freed step by step. */
bool db_flush(struct command_call *call, bool all)
{
    /* Also databases that are empty here: another node may just have written to them. */
    uint32_t end = all ? call->replica->config.databases : call->database + 1U;
    for (uint32_t i = end; all && i < STORE_DATABASES; i++) {
        if (store_database(call->replica->store, (uint8_t)i).live > 0)
            end = i + 1;
    }
    int error = 0;
    for (uint32_t i = all ? 0 : call->database; i < end && error == 0; i++) {
        struct record rec = {.database = (uint8_t)i, .tombstone = true, .flush = true};
        error = replica_write(call->replica, call->now, &rec);
    }
    if (error != 0)
        reply_error(call->reply, "%s; not everything was deleted", replica_error_text(error));
    return error == 0;
}
