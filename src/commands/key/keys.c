/* Commands on keys: existence, expiry, renaming and copying. */
#include "kv/client/keys.h"
#include "../shared/arguments.h"
#include "kv/client/events.h"
#include "kv/client/shards.h"
#include "kv/commands/table.h"
#include "kv/db/key.h"

/* --- existence ----------------------------------------------------------------------------- */

static void cmd_del(struct command_call *call)
{
    int64_t deleted = 0;
    for (size_t i = 1; i < call->word_count; i++) {
        keys_look_ahead(call, i);
        int outcome = db_delete(call, call->words[i]);
        if (outcome < 0)
            return;
        deleted += outcome;
    }
    reply_number(call->reply, deleted);
}

static void keys_count_keys(struct command_call *call, enum db_purpose purpose)
{
    struct db_key key;
    int64_t found = 0;
    for (size_t i = 1; i < call->word_count; i++) {
        keys_look_ahead(call, i);
        found += db_find(call, call->words[i], purpose, &key);
    }
    reply_number(call->reply, found);
}

static void cmd_exists(struct command_call *call)
{
    keys_count_keys(call, DB_INSPECT);
}

static void cmd_touch(struct command_call *call)
{
    keys_count_keys(call, DB_TOUCH);
}

static void cmd_type(struct command_call *call)
{
    struct db_key key;
    db_find(call, call->words[1], DB_INSPECT, &key);
    reply_status(call->reply, db_type_name(key.type));
}

/* --- expiry -------------------------------------------------------------------------------- */

struct conditions {
    bool none, some, later, sooner; /* NX, XX, GT, LT */
};

static bool read_conditions(struct command_call *call, struct conditions *c)
{
    for (size_t i = 3; i < call->word_count; i++) {
        struct bytes word = call->words[i];
        if (command_word_is(call, i, "NX")) {
            c->none = true;
        } else if (command_word_is(call, i, "XX")) {
            c->some = true;
        } else if (command_word_is(call, i, "GT")) {
            c->later = true;
        } else if (command_word_is(call, i, "LT")) {
            c->sooner = true;
        } else {
            reply_error(call->reply, "Unsupported option %.*s",
                        (int)(word.size < 128 ? word.size : 128), (const char *)word.data);
            return false;
        }
    }
    if (c->none && (c->some || c->later || c->sooner))
        reply_error(call->reply, "NX and XX, GT or LT options at the same time are not compatible");
    else if (c->later && c->sooner)
        reply_error(call->reply, "GT and LT options at the same time are not compatible");
    else
        return true;
    return false;
}

/* Whether the conditions allow `when_ms`. A key without expiry counts as expiring last. */
static bool conditions_hold(const struct conditions *c, uint64_t expires_ms, int64_t when_ms)
{
    bool expires = expires_ms != 0;
    if ((c->none && expires) || (c->some && !expires))
        return false;
    if (c->later && (!expires || when_ms <= (int64_t)expires_ms))
        return false;
    return !c->sooner || !expires || when_ms < (int64_t)expires_ms;
}

static void expire(struct command_call *call, enum command_time time)
{
    struct conditions conditions = {.none = false};
    struct db_key key;
    int64_t when_ms;
    if (!read_conditions(call, &conditions) || !command_time(call, 2, time, &when_ms))
        return;
    if (!db_find(call, call->words[1], DB_CHANGE, &key) ||
        !conditions_hold(&conditions, key.expires_ms, when_ms))
        reply_number(call->reply, 0);
    else if (db_expire(call, &key, when_ms > 0 ? (uint64_t)when_ms : 1)) /* 0 would be never */
        reply_number(call->reply, 1);
}

static void cmd_expire(struct command_call *call)
{
    expire(call, COMMAND_SECONDS);
}

static void cmd_pexpire(struct command_call *call)
{
    expire(call, COMMAND_MILLISECONDS);
}

static void cmd_expireat(struct command_call *call)
{
    expire(call, COMMAND_UNIX_SECONDS);
}

static void cmd_pexpireat(struct command_call *call)
{
    expire(call, COMMAND_UNIX_MILLISECONDS);
}

static void cmd_persist(struct command_call *call)
{
    struct db_key key;
    if (!db_find(call, call->words[1], DB_CHANGE, &key) || key.expires_ms == 0)
        reply_number(call->reply, 0);
    else if (db_expire(call, &key, 0))
        reply_number(call->reply, 1);
}

/* base_ms: subtracted from the expiry: now for the time left, 0 for the Unix time. */
static void tell_expiry(struct command_call *call, uint64_t base_ms, bool seconds)
{
    struct db_key key;
    if (!db_find(call, call->words[1], DB_INSPECT, &key)) {
        reply_number(call->reply, -2);
    } else if (key.expires_ms == 0) {
        reply_number(call->reply, -1);
    } else {
        uint64_t ms = key.expires_ms - base_ms;
        reply_number(call->reply, (int64_t)(seconds ? (ms + 500) / 1000 : ms));
    }
}

static void cmd_ttl(struct command_call *call)
{
    tell_expiry(call, call->now.wall_ms, true);
}

static void cmd_pttl(struct command_call *call)
{
    tell_expiry(call, call->now.wall_ms, false);
}

static void cmd_expiretime(struct command_call *call)
{
    tell_expiry(call, 0, true);
}

static void cmd_pexpiretime(struct command_call *call)
{
    tell_expiry(call, 0, false);
}

/* --- renaming and copying ------------------------------------------------------------------ */

static bool find_source(struct command_call *call, struct db_key *key)
{
    if (db_find(call, call->words[1], DB_CHANGE, key))
        return true;
    reply_error(call->reply, "no such key");
    return false;
}

/* Runs db_copy(), and sends the events about the old key, if there is one, and about the new key. */
static bool copy_and_notify(struct command_call *call, const struct db_key *key,
                            const struct db_destination *to, const char *event_from,
                            const char *event_to)
{
    uint8_t from = call->database;
    if (!db_copy(call, key, to))
        return false;
    if (event_from != nullptr)
        command_notify(call, EVENT_GENERIC, event_from, call->words[1]);
    call->database = to->database;
    command_notify(call, EVENT_GENERIC, event_to, to->name);
    call->database = from;
    return true;
}

static bool rename_key_to(struct command_call *call, const struct db_key *key)
{
    struct db_destination to = {.name = call->words[2], .database = call->database, .moves = true};
    return copy_and_notify(call, key, &to, "rename_from", "rename_to");
}

static void cmd_rename(struct command_call *call)
{
    struct db_key key;
    if (find_source(call, &key) &&
        (bytes_equal(call->words[1], call->words[2]) || rename_key_to(call, &key)))
        reply_ok(call->reply);
}

static void cmd_renamenx(struct command_call *call)
{
    struct db_key key, other;
    if (!find_source(call, &key))
        return;
    if (db_find(call, call->words[2], DB_CHANGE, &other)) /* also if it is the same key */
        reply_number(call->reply, 0);
    else if (rename_key_to(call, &key))
        reply_number(call->reply, 1);
}

/* *database: out, where to copy to. */
static bool read_copy_options(struct command_call *call, uint8_t *database, bool *replace)
{
    *replace = false;
    *database = call->database;
    for (size_t i = 3; i < call->word_count; i++) {
        if (command_word_is(call, i, "REPLACE")) {
            *replace = true;
        } else if (command_word_is(call, i, "DB") && i + 1 < call->word_count) {
            if (!command_database(call, ++i, database))
                return false;
        } else {
            reply_error_syntax(call->reply);
            return false;
        }
    }
    return true;
}

/* Returns whether the other database has words[index]. */
static bool is_taken(struct command_call *call, size_t index, uint8_t database)
{
    struct db_key key;
    uint8_t from = call->database;
    call->database = database;
    bool found = db_find(call, call->words[index], DB_CHANGE, &key);
    call->database = from;
    return found;
}

static void cmd_copy(struct command_call *call)
{
    struct db_key key;
    struct db_destination to = {.name = call->words[2]};
    bool replace;
    if (!read_copy_options(call, &to.database, &replace) ||
        (to.database != call->database && shards_forbid(call, "Copying to another database")))
        return;
    if (call->database == to.database && bytes_equal(call->words[1], call->words[2]))
        reply_error(call->reply, "source and destination objects are the same");
    else if (!db_find(call, call->words[1], DB_READ, &key) ||
             (!replace && is_taken(call, 2, to.database)))
        reply_number(call->reply, 0);
    else if (copy_and_notify(call, &key, &to, nullptr, "copy_to"))
        reply_number(call->reply, 1);
}

static void cmd_move(struct command_call *call)
{
    struct db_key key;
    struct db_destination to = {.name = call->words[1], .moves = true};
    if (shards_forbid(call, "MOVE") || !command_database(call, 2, &to.database))
        return;
    if (call->database == to.database)
        reply_error(call->reply, "source and destination objects are the same");
    else if (!db_find(call, call->words[1], DB_CHANGE, &key) || is_taken(call, 1, to.database))
        reply_number(call->reply, 0);
    else if (copy_and_notify(call, &key, &to, "move_from", "move_to"))
        reply_number(call->reply, 1);
}

#define CONDITIONS " [NX|XX|GT|LT]"

const struct command commands_keys[] = {
    {"DEL", cmd_del, "generic", ACCESS_WRITE, .arity = -2, .keys = {KEYS(1, -1, 1, "RM delete")},
     .flags = WRITE | BY_NAME, .usage = "key [key ...]",
     .summary = "Deletes keys, and returns how many existed."},
    {"UNLINK", cmd_del, "generic", ACCESS_WRITE, .arity = -2, .keys = {KEYS(1, -1, 1, "RM delete")},
     .flags = WRITE | FAST | BY_NAME, .usage = "key [key ...]",
     .summary = "Deletes keys, like DEL."},
    {"EXISTS", cmd_exists, "generic", ACCESS_READ, .arity = -2, .keys = {KEYS(1, -1, 1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key [key ...]",
     .summary = "Counts how many of the keys exist."},
    {"TOUCH", cmd_touch, "generic", ACCESS_READ, .arity = -2, .keys = {KEYS(1, -1, 1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key [key ...]",
     .summary = "Marks keys as just used, and returns how many exist."},
    {"TYPE", cmd_type, "generic", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key",
     .summary = "Returns the type of a key: string, hash, list, set, zset, stream or none."},
    {"EXPIRE", cmd_expire, "generic", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW update")},
     .flags = WRITE | READS_FIRST | FAST | BY_NAME, .usage = "key seconds" CONDITIONS,
     .summary = "Makes a key expire after a number of seconds."},
    {"PEXPIRE", cmd_pexpire, "generic", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW update")},
     .flags = WRITE | READS_FIRST | FAST | BY_NAME, .usage = "key milliseconds" CONDITIONS,
     .summary = "Makes a key expire after a number of milliseconds."},
    {"EXPIREAT", cmd_expireat, "generic", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW update")},
     .flags = WRITE | READS_FIRST | FAST | BY_NAME, .usage = "key unix-seconds" CONDITIONS,
     .summary = "Makes a key expire at a Unix time in seconds."},
    {"PEXPIREAT", cmd_pexpireat, "generic", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "RW update")}, .flags = WRITE | READS_FIRST | FAST | BY_NAME,
     .usage = "key unix-ms" CONDITIONS,
     .summary = "Makes a key expire at a Unix time in milliseconds."},
    {"PERSIST", cmd_persist, "generic", ACCESS_WRITE, .arity = 2, .keys = {KEY(1, "RW update")},
     .flags = WRITE | READS_FIRST | FAST | BY_NAME, .usage = "key",
     .summary = "Removes the expiry of a key."},
    {"TTL", cmd_ttl, "generic", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key",
     .summary = "Returns the seconds until a key expires; -1: no expiry, -2: no key."},
    {"PTTL", cmd_pttl, "generic", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key",
     .summary = "Returns the milliseconds until a key expires; -1: no expiry, -2: no key."},
    {"EXPIRETIME", cmd_expiretime, "generic", ACCESS_READ, .arity = 2,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | FAST | BY_NAME, .usage = "key",
     .summary = "Returns a key's expiry as Unix time in seconds; -1: no expiry, -2: no key."},
    {"PEXPIRETIME", cmd_pexpiretime, "generic", ACCESS_READ, .arity = 2,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | FAST | BY_NAME, .usage = "key",
     .summary = "Returns a key's expiry as Unix time in milliseconds; -1: no expiry, -2: no key."},
    {"RENAME", cmd_rename, "generic", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access delete"), KEY(2, "OW update")}, .flags = WRITE | READS_FIRST,
     .usage = "key new-key", .summary = "Renames a key, and replaces any key with the new name.",
     .claims = claims_always},
    {"RENAMENX", cmd_renamenx, "generic", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access delete"), KEY(2, "OW insert")}, .flags = WRITE | READS_FIRST | FAST,
     .usage = "key new-key", .summary = "Renames a key if no key has the new name.",
     .claims = claims_always},
    {"MOVE", cmd_move, "generic", ACCESS_WRITE, .arity = 3, .keys = {KEY(1, "RW access update")},
     .flags = WRITE | READS_FIRST | FAST, .usage = "key database",
     .summary = "Moves a key to another database.", .claims = claims_always},
    {"COPY", cmd_copy, "generic", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "RO access"), KEY(2, "OW update")}, .flags = WRITE | READS_FIRST | GROWS,
     .usage = "key new-key [DB number] [REPLACE]", .summary = "Copies a value to another key.",
     .claims = claims_unless_replacing},
    {},
};
