/* Commands on all keys, and on how a key is stored. */
#include "../shared/internal.h"
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/commands/table.h"
#include "kv/data/parts.h"
#include "kv/data/replica.h"
#include "kv/data/scan.h"
#include "kv/db/key.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

_Static_assert(GLOB_TEXT_BYTES_MAX >= RECORD_KEY_BYTES_MAX, "a glob can match every key");

static bool keyspace_is_live(const struct command_call *call, const struct record *rec)
{
    return rec->database == call->database && !rec->tombstone &&
           !record_expired(rec, call->now.wall_ms);
}

/* Leaves out the keys that the user may not access. */
static void keyspace_reply_keys(const struct command_call *call, const struct scan_keys *keys)
{
    const struct user *user = call->session->user;
    uint64_t count = 0;
    for (uint64_t i = 0; i < scan_keys_count(keys); i++)
        count += access_has_key(user, scan_keys_at(keys, i));
    reply_list(call->reply, count);
    for (uint64_t i = 0; i < scan_keys_count(keys); i++) {
        if (access_has_key(user, scan_keys_at(keys, i)))
            reply_key(call->reply, scan_keys_at(keys, i));
    }
}

/* --- KEYS ---------------------------------------------------------------------------------- */

static void keyspace_find_matches(const struct command_call *call, const struct glob *glob,
                                  struct scan_keys *keys)
{
    struct record rec;
    uint64_t most = command_reply_bytes_max(call);
    struct store_cursor cursor;
    uint32_t work = 0;
    store_pass_begin(&cursor, call->replica->store, STORE_KEYS, 0, STORE_PARTITIONS);
    while (keys->bytes <= most && store_pass_next(&cursor, &work, UINT32_MAX, &rec)) {
        if (keyspace_is_live(call, &rec) && glob_matches(glob, rec.key))
            scan_keys_add(keys, rec.key);
    }
    store_cursor_close(&cursor);
}

static void list_keys(struct command_call *call)
{
    struct scan_keys keys;
    struct glob glob;
    uint64_t count = store_database(call->replica->store, call->database).live;
    uint64_t limit = call->replica->config.keys_limit;
    if (count > limit) {
        reply_error(call->reply,
                    "KEYS looks at every key, at most %" PRIu64
                    " (--keys-limit); there are %" PRIu64 "; SCAN goes through any number",
                    limit, count);
        return;
    }
    scan_keys_init(&keys, call->replica->allocator);
    bool read = glob_init(&glob, call->words[1], false, call->replica->allocator);
    if (read)
        keyspace_find_matches(call, &glob, &keys);
    if (!read || buffer_failed(&keys.list))
        reply_error(call->reply, "out of memory; a narrower glob is needed");
    else if (keys.bytes > command_reply_bytes_max(call))
        reply_error(call->reply,
                    "the answer would be over %" PRIu64
                    " bytes (--max-reply); a narrower glob is needed",
                    command_reply_bytes_max(call));
    else
        keyspace_reply_keys(call, &keys);
    glob_close(&glob);
    scan_keys_close(&keys);
}

/* --- SCAN ---------------------------------------------------------------------------------- */

static void scan(struct command_call *call)
{
    struct scan_options o;
    struct scan_keys keys;
    struct glob glob;
    char cursor[24];
    uint64_t next = 0;
    if (!command_scan_cursor(call, 1, &o) || !command_scan_options(call, 2, &o))
        return;
    scan_keys_init(&keys, call->replica->allocator);
    bool read = glob_init(&glob, o.pattern, false, call->replica->allocator);
    if (read && o.kinds != 0)
        next = scan_step(call->replica->store, call->database, call->now.wall_ms, o.cursor,
                         (uint64_t)o.count, &(struct scan_filter){&glob, o.kinds}, &keys);
    if (!read || buffer_failed(&keys.list)) {
        reply_error(call->reply, "out of memory; a smaller COUNT is needed");
    } else {
        snprintf(cursor, sizeof cursor, "%" PRIu64, next);
        reply_list(call->reply, 2);
        reply_value_text(call->reply, cursor);
        keyspace_reply_keys(call, &keys);
    }
    glob_close(&glob);
    scan_keys_close(&keys);
}

/* --- RANDOMKEY, DBSIZE --------------------------------------------------------------------- */

/* Continues a reservoir sampling with the partition's live keys: *key can then be any of the *seen
 * keys so far, with equal chance. */
static void draw_key(struct command_call *call, uint32_t partition, uint64_t *seen,
                     struct bytes *key)
{
    struct record rec;
    struct store_cursor cursor;
    uint32_t work = 0;
    store_pass_begin(&cursor, call->replica->store, STORE_KEYS, partition, partition + 1);
    while (store_pass_next(&cursor, &work, UINT32_MAX, &rec)) {
        if (keyspace_is_live(call, &rec) && random_below(&call->replica->random, ++*seen) == 0)
            *key = rec.key;
    }
}

static void random_key(struct command_call *call)
{
    struct bytes key;
    uint64_t seen = 0;
    /* With few keys, many partitions are empty, and a key after a gap would be drawn more often.
     * So draw from all partitions. With many keys, one partition is enough. */
    bool few = store_database(call->replica->store, call->database).live <= STORE_PARTITIONS;
    uint32_t first = (uint32_t)random_below(&call->replica->random, STORE_PARTITIONS);
    for (uint32_t i = 0; i < STORE_PARTITIONS && (few || seen == 0); i++)
        draw_key(call, (first + i) % STORE_PARTITIONS, &seen, &key);
    if (seen == 0)
        reply_missing(call->reply);
    else
        reply_key(call->reply, key);
}

static void keyspace_count_keys(struct command_call *call)
{
    reply_number(call->reply, (int64_t)store_database(call->replica->store, call->database).live);
}

/* --- FLUSHALL, FLUSHDB --------------------------------------------------------------------- */

/* One record deletes all keys of a database. Their memory is freed step by step. */
static bool flush_one(struct command_call *call, uint8_t database)
{
    struct record rec = {.database = database, .tombstone = true, .flush = true};
    int error = replica_write(call->replica, call->now, &rec);
    if (error != 0)
        reply_error(call->reply, "%s; not everything was deleted",
                    error == -ENOMEM ? "out of memory" : "the disk takes no writes");
    return error == 0;
}

static void flush(struct command_call *call, uint32_t first, uint32_t end)
{
    if (call->word_count > 2 || (call->word_count == 2 && !command_word_is(call, 1, "ASYNC") &&
                                 !command_word_is(call, 1, "SYNC"))) {
        reply_error_syntax(call->reply);
        return;
    }
    for (uint32_t i = first; i < end; i++) {
        if (!flush_one(call, (uint8_t)i))
            return;
    }
    reply_ok(call->reply);
}

/* Also databases that are empty here: another node may just have written to them. */
static void flush_all(struct command_call *call)
{
    uint32_t end = call->replica->config.databases;
    for (uint32_t i = end; i < STORE_DATABASES; i++) {
        if (store_database(call->replica->store, (uint8_t)i).live > 0)
            end = i + 1;
    }
    flush(call, 0, end);
}

static void flush_database(struct command_call *call)
{
    flush(call, call->database, call->database + 1u);
}

/* --- OBJECT -------------------------------------------------------------------------------- */

/* Redis' limits for the encodings of a new value. This node stores all values in one way. */
#define INTEGER_BYTES_MAX  20u
#define EMBEDDED_BYTES_MAX 44u

#define NO_FREQUENCY_TEXT                                                                          \
    "An LFU maxmemory policy is not selected, access frequency not tracked. Please note that "     \
    "when switching between policies at runtime LRU and LFU data will take some time to adjust."

#define LISTPACK_BYTES_MAX 64u

static const char *encoding_of_parts(struct store *s, const struct record *rec)
{
    static const struct {
        const char *small, *large;
        uint64_t small_max;
    } encodings[] = {[RECORD_FIELD] = {"listpack", "hashtable", 512},
                     [RECORD_MEMBER] = {"intset", "hashtable", 512},
                     [RECORD_ITEM] = {"quicklist", "quicklist", 0},
                     [RECORD_SCORE] = {"listpack", "skiplist", 128}};
    struct parts parts;
    struct part part;
    int64_t number;
    if (rec->holds == RECORD_XENTRY)
        return "stream";
    parts_of(s, rec, rec->holds, &parts);
    struct parts_walk walk = parts_walk(&parts, 0);
    bool small = parts.count <= encodings[rec->holds].small_max;
    while (small && parts_next(&walk, &part))
        small = rec->holds == RECORD_MEMBER
                    ? command_parse_integer(part.name, &number)
                    : part.name.size <= LISTPACK_BYTES_MAX && part.value.size <= LISTPACK_BYTES_MAX;
    return small ? encodings[rec->holds].small : encodings[rec->holds].large;
}

static const char *encoding_of(struct bytes value)
{
    int64_t number;
    if (value.size <= INTEGER_BYTES_MAX && command_parse_integer(value, &number))
        return "int";
    return value.size <= EMBEDDED_BYTES_MAX ? "embstr" : "raw";
}

static bool find_object(struct command_call *call, struct record *rec)
{
    bool found = command_inspect(call, call->words[2], rec);
    if (!found)
        reply_missing(call->reply);
    return found;
}

static void object_encoding(struct command_call *call)
{
    struct record rec;
    if (find_object(call, &rec))
        reply_value_text(call->reply, record_kinds[rec.holds].apply != NULL ? "raw"
                                      : !record_is_collection(&rec)
                                          ? encoding_of(rec.value)
                                          : encoding_of_parts(call->replica->store, &rec));
}

static void object_frequency(struct command_call *call)
{
    struct record rec;
    if (!find_object(call, &rec))
        return;
    if (eviction_is_by_frequency(&call->replica->config))
        reply_number(call->reply, store_frequency(call->replica->store, &rec, call->now.wall_ms));
    else
        reply_error(call->reply, NO_FREQUENCY_TEXT);
}

static void object_idle_time(struct command_call *call)
{
    struct record rec;
    if (find_object(call, &rec))
        reply_number(call->reply,
                     (int64_t)store_idle_s(call->replica->store, &rec, call->now.wall_ms));
}

static void object_references(struct command_call *call)
{
    struct record rec;
    if (find_object(call, &rec))
        reply_number(call->reply, 1);
}

static void object_help(struct command_call *call)
{
    static const char *const lines[] = {
        "ENCODING <key>",
        "    Return the kind of internal representation used in order to store the value",
        "    associated with a <key>.",
        "FREQ <key>",
        "    Return the access frequency index of the <key>. The returned integer is",
        "    proportional to the logarithm of the recent access frequency of the key.",
        "IDLETIME <key>",
        "    Return the idle time of the <key>, that is the approximated number of",
        "    seconds elapsed since the last access to the key.",
        "REFCOUNT <key>",
        "    Return the number of references of the value associated with the specified",
        "    <key>.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_object[] = {
    {"ENCODING", object_encoding, .access = ACCESS_READ, .arity = 3, .keys = {KEY(2, "RO")}},
    {"FREQ", object_frequency, .access = ACCESS_READ, .arity = 3, .keys = {KEY(2, "RO")}},
    {"IDLETIME", object_idle_time, .access = ACCESS_READ, .arity = 3, .keys = {KEY(2, "RO")}},
    {"REFCOUNT", object_references, .access = ACCESS_READ, .arity = 3, .keys = {KEY(2, "RO")}},
    {"HELP", object_help, .access = ACCESS_MONITOR, .arity = 2},
    {0},
};

/* --- MEMORY -------------------------------------------------------------------------------- */

static bool read_samples(struct command_call *call)
{
    for (size_t i = 3; i < call->word_count; i += 2) {
        int64_t samples;
        if (!command_word_is(call, i, "SAMPLES") || i + 1 == call->word_count) {
            reply_error_syntax(call->reply);
            return false;
        }
        if (!command_integer(call, i + 1, &samples))
            return false;
        if (samples < 0) {
            reply_error_syntax(call->reply);
            return false;
        }
    }
    return true;
}

static void memory_usage(struct command_call *call)
{
    struct record rec;
    if (!read_samples(call))
        return;
    if (!command_look(call, call->words[2], &rec)) {
        reply_missing(call->reply);
        return;
    }
    reply_number(call->reply, (int64_t)store_key_bytes(call->replica->store, &rec));
}

static void memory_help(struct command_call *call)
{
    static const char *const lines[] = {
        "USAGE <key> [SAMPLES <count>]",
        "    Return memory in bytes used by <key> and its value.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_memory[] = {
    {"USAGE", memory_usage, .access = ACCESS_READ, .arity = -3, .keys = {KEY(2, "RO")}},
    {"HELP", memory_help, .access = ACCESS_MONITOR, .arity = 2},
    {0},
};

const struct command commands_keyspace[] = {
    {"COUNT", keyspace_count_keys, "server", ACCESS_MONITOR, .arity = 1, .flags = READONLY | FAST,
     .usage = "", .summary = "the number of keys in the selected database"},
    {"DBSIZE", keyspace_count_keys, "server", ACCESS_MONITOR, .arity = 1, .flags = READONLY | FAST,
     .usage = "", .summary = "the same as COUNT", .info = "+@keyspace"},
    {"KEYS", list_keys, "generic", ACCESS_READ, .arity = 2, .flags = READONLY | SLOW,
     .usage = "glob", .summary = "the keys that match, such as user:*", .info = "+@dangerous"},
    {"SCAN", scan, "generic", ACCESS_READ, .arity = -2, .flags = READONLY | SLOW,
     .usage = "cursor [MATCH glob] [COUNT number] [TYPE type]",
     .summary = "some keys, and the cursor for the next ones; begins and ends with 0"},
    {"RANDOMKEY", random_key, "generic", ACCESS_READ, .arity = 1,
     .flags = READONLY | SLOW | ALL_KEYS, .usage = "", .summary = "one of the keys"},
    {"FLUSHALL", flush_all, "server", ACCESS_ADMIN, .arity = -1, .flags = WRITE | SLOW | ALL_KEYS,
     .usage = "[ASYNC|SYNC]", .summary = "delete every key on all nodes",
     .info = "+@keyspace +@dangerous"},
    {"FLUSHDB", flush_database, "server", ACCESS_ADMIN, .arity = -1,
     .flags = WRITE | SLOW | ALL_KEYS, .usage = "[ASYNC|SYNC]",
     .summary = "delete every key of the selected database, everywhere",
     .info = "+@keyspace +@dangerous"},
    {"OBJECT", subcommand_run, "generic", ACCESS_MONITOR, .arity = -2, .flags = READONLY,
     .usage = "ENCODING|FREQ|IDLETIME|REFCOUNT key, or HELP", .summary = "what is known of a value",
     .subcommands = subcommands_object},
    {"MEMORY", subcommand_run, "server", ACCESS_MONITOR, .arity = -2, .flags = READONLY,
     .usage = "USAGE key [SAMPLES number], or HELP",
     .summary = "what a key takes in memory, in bytes", .subcommands = subcommands_memory},
    {0},
};
