/* Commands on keys: existence, expiry, renaming and copying. */
#include "kv/client/keys.h"
#include "kv/client/command.h"
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/copying.h"
#include "kv/db/key.h"

/* --- existence ----------------------------------------------------------------------------- */

static void delete_keys(struct command_call *call)
{
    int64_t deleted = 0;
    for (size_t i = 1; i < call->word_count; i++) {
        keys_look_ahead(call, i);
        int outcome = command_delete(call, call->words[i]);
        if (outcome < 0)
            return;
        if (outcome > 0)
            command_notify(call, EVENT_GENERIC, "del", call->words[i]);
        deleted += outcome;
    }
    reply_number(call->reply, deleted);
}

static void keys_count_keys(struct command_call *call, bool (*look)(const struct command_call *,
                                                                    struct bytes, struct record *))
{
    struct record rec;
    int64_t found = 0;
    for (size_t i = 1; i < call->word_count; i++) {
        keys_look_ahead(call, i);
        found += look(call, call->words[i], &rec);
    }
    reply_number(call->reply, found);
}

static void count_present(struct command_call *call)
{
    keys_count_keys(call, command_inspect);
}

static void touch(struct command_call *call)
{
    keys_count_keys(call, command_read);
}

static void tell_type(struct command_call *call)
{
    struct record rec;
    bool found = command_inspect(call, call->words[1], &rec);
    reply_status(call->reply, found ? command_type(&rec) : "none");
}

/* --- expiry -------------------------------------------------------------------------------- */

/* Replies that words[1] has changed. */
static void confirm_change(struct command_call *call, const char *event)
{
    command_notify(call, EVENT_GENERIC, event, call->words[1]);
    reply_number(call->reply, 1);
}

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
    struct record rec;
    int64_t when_ms;
    if (!read_conditions(call, &conditions) || !command_time(call, 2, time, &when_ms))
        return;
    if (!command_use(call, call->words[1], &rec) ||
        !conditions_hold(&conditions, rec.expires_ms, when_ms)) {
        reply_number(call->reply, 0);
    } else if (when_ms <= (int64_t)call->now.wall_ms) {
        if (command_delete(call, call->words[1]) == 1)
            confirm_change(call, "del");
    } else if (command_change_expiry(call, &rec, (uint64_t)when_ms)) {
        confirm_change(call, "expire");
    }
}

static void expire_in_seconds(struct command_call *call)
{
    expire(call, COMMAND_SECONDS);
}

static void expire_in_milliseconds(struct command_call *call)
{
    expire(call, COMMAND_MILLISECONDS);
}

static void expire_at_seconds(struct command_call *call)
{
    expire(call, COMMAND_UNIX_SECONDS);
}

static void expire_at_milliseconds(struct command_call *call)
{
    expire(call, COMMAND_UNIX_MILLISECONDS);
}

static void persist(struct command_call *call)
{
    struct record rec;
    if (!command_use(call, call->words[1], &rec) || rec.expires_ms == 0)
        reply_number(call->reply, 0);
    else if (command_change_expiry(call, &rec, 0))
        confirm_change(call, "persist");
}

/* base_ms: subtracted from the expiry: now for the time left, 0 for the Unix time. */
static void tell_expiry(struct command_call *call, uint64_t base_ms, bool seconds)
{
    struct record rec;
    if (!command_inspect(call, call->words[1], &rec)) {
        reply_number(call->reply, -2);
    } else if (rec.expires_ms == 0) {
        reply_number(call->reply, -1);
    } else {
        uint64_t ms = rec.expires_ms - base_ms;
        reply_number(call->reply, (int64_t)(seconds ? (ms + 500) / 1000 : ms));
    }
}

static void tell_seconds_left(struct command_call *call)
{
    tell_expiry(call, call->now.wall_ms, true);
}

static void tell_milliseconds_left(struct command_call *call)
{
    tell_expiry(call, call->now.wall_ms, false);
}

static void tell_expiry_seconds(struct command_call *call)
{
    tell_expiry(call, 0, true);
}

static void tell_expiry_milliseconds(struct command_call *call)
{
    tell_expiry(call, 0, false);
}

/* --- renaming and copying ------------------------------------------------------------------ */

static bool find_source(struct command_call *call, struct record *rec)
{
    if (command_use(call, call->words[1], rec))
        return true;
    reply_error(call->reply, "no such key");
    return false;
}

/* Runs command_copy_key(), and sends the events about the old key, if there is one, and about the new key. */
static void copy_and_notify(struct command_call *call, const struct record *rec,
                            const struct destination *to, const char *event_from,
                            const char *event_to)
{
    uint64_t errors = call->reply->errors;
    uint8_t from = call->database;
    command_copy_key(call, rec, to);
    if (call->reply->errors != errors)
        return;
    if (event_from != NULL)
        command_notify(call, EVENT_GENERIC, event_from, call->words[1]);
    call->database = to->database;
    command_notify(call, EVENT_GENERIC, event_to, to->key);
    call->database = from;
}

static void move_key(struct command_call *call, const struct record *rec, bool says_ok)
{
    copy_and_notify(
        call, rec,
        &(struct destination){
            .key = call->words[2], .database = call->database, .moves = true, .says_ok = says_ok},
        "rename_from", "rename_to");
}

static void rename_key(struct command_call *call)
{
    struct record rec;
    if (!find_source(call, &rec))
        return;
    if (bytes_equal(call->words[1], call->words[2]))
        reply_ok(call->reply);
    else
        move_key(call, &rec, true);
}

static void rename_new(struct command_call *call)
{
    struct record rec, other;
    if (!find_source(call, &rec))
        return;
    if (command_use(call, call->words[2], &other)) /* also if it is the same key */
        reply_number(call->reply, 0);
    else
        move_key(call, &rec, false);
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
    struct record rec;
    uint8_t from = call->database;
    call->database = database;
    bool found = command_use(call, call->words[index], &rec);
    call->database = from;
    return found;
}

/* Only COPY needs room. RENAME and MOVE free as much memory as they take. */
static bool admits_copy(struct command_call *call, const struct record *rec, struct bytes key)
{
    if (!record_has_content_parts(rec))
        return command_admits(call, key, rec->value.size, rec->expires_ms);
    return command_admits_memory(call, key, store_key_bytes(call->replica->store, rec),
                                 rec->expires_ms);
}

static void keys_copy(struct command_call *call)
{
    struct record rec;
    struct destination to = {.key = call->words[2]};
    bool replace;
    if (!read_copy_options(call, &to.database, &replace))
        return;
    if (call->database == to.database && bytes_equal(call->words[1], call->words[2]))
        reply_error(call->reply, "source and destination objects are the same");
    else if (!command_read(call, call->words[1], &rec) ||
             (!replace && is_taken(call, 2, to.database)))
        reply_number(call->reply, 0);
    else if (admits_copy(call, &rec, to.key))
        copy_and_notify(call, &rec, &to, NULL, "copy_to");
}

static void move_to_database(struct command_call *call)
{
    struct record rec;
    struct destination to = {.key = call->words[1], .moves = true};
    if (!command_database(call, 2, &to.database))
        return;
    if (call->database == to.database)
        reply_error(call->reply, "source and destination objects are the same");
    else if (!command_use(call, call->words[1], &rec) || is_taken(call, 1, to.database))
        reply_number(call->reply, 0);
    else
        copy_and_notify(call, &rec, &to, "move_from", "move_to");
}

#define CONDITIONS " [NX|XX|GT|LT]"

const struct command commands_keys[] = {
    {"DEL", delete_keys, "generic", ACCESS_WRITE, .arity = -2,
     .keys = {KEYS(1, -1, 1, "RM delete")}, .flags = WRITE | BY_NAME, .usage = "key [key ...]",
     .summary = "delete keys; answers how many there were"},
    {"UNLINK", delete_keys, "generic", ACCESS_WRITE, .arity = -2,
     .keys = {KEYS(1, -1, 1, "RM delete")}, .flags = WRITE | FAST | BY_NAME,
     .usage = "key [key ...]", .summary = "the same as DEL"},
    {"EXISTS", count_present, "generic", ACCESS_READ, .arity = -2, .keys = {KEYS(1, -1, 1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key [key ...]",
     .summary = "how many of the keys there are"},
    {"TOUCH", touch, "generic", ACCESS_READ, .arity = -2, .keys = {KEYS(1, -1, 1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key [key ...]",
     .summary = "the same as EXISTS, but counts as a use of the keys (OBJECT IDLETIME)"},
    {"TYPE", tell_type, "generic", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key",
     .summary = "string, hash, set, list, zset, or none"},
    {"EXPIRE", expire_in_seconds, "generic", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "RW update")}, .flags = WRITE | READS_FIRST | FAST | BY_NAME,
     .usage = "key seconds" CONDITIONS,
     .summary = "let a key expire; 1, or 0 if there is no such key"},
    {"PEXPIRE", expire_in_milliseconds, "generic", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "RW update")}, .flags = WRITE | READS_FIRST | FAST | BY_NAME,
     .usage = "key milliseconds" CONDITIONS,
     .summary = "let a key expire; 1, or 0 if there is no such key"},
    {"EXPIREAT", expire_at_seconds, "generic", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "RW update")}, .flags = WRITE | READS_FIRST | FAST | BY_NAME,
     .usage = "key unix-seconds" CONDITIONS,
     .summary = "let a key expire; 1, or 0 if there is no such key"},
    {"PEXPIREAT", expire_at_milliseconds, "generic", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "RW update")}, .flags = WRITE | READS_FIRST | FAST | BY_NAME,
     .usage = "key unix-ms" CONDITIONS,
     .summary = "let a key expire; 1, or 0 if there is no such key"},
    {"PERSIST", persist, "generic", ACCESS_WRITE, .arity = 2, .keys = {KEY(1, "RW update")},
     .flags = WRITE | READS_FIRST | FAST | BY_NAME, .usage = "key",
     .summary = "take a key's expiry away; 1, or 0 if it had none"},
    {"TTL", tell_seconds_left, "generic", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key",
     .summary = "seconds until the key expires; -1 never, -2 no such key"},
    {"PTTL", tell_milliseconds_left, "generic", ACCESS_READ, .arity = 2,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | FAST | BY_NAME, .usage = "key",
     .summary = "milliseconds until the key expires; -1 never, -2 no such key"},
    {"EXPIRETIME", tell_expiry_seconds, "generic", ACCESS_READ, .arity = 2,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | FAST | BY_NAME, .usage = "key",
     .summary = "when the key expires, in Unix seconds; -1 never, -2 no such key"},
    {"PEXPIRETIME", tell_expiry_milliseconds, "generic", ACCESS_READ, .arity = 2,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | FAST | BY_NAME, .usage = "key",
     .summary = "when the key expires, in Unix milliseconds; -1 never, -2 no such key"},
    {"RENAME", rename_key, "generic", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access delete"), KEY(2, "OW update")}, .flags = WRITE | READS_FIRST,
     .usage = "key new-key", .summary = "give a value another key"},
    {"RENAMENX", rename_new, "generic", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access delete"), KEY(2, "OW insert")}, .flags = WRITE | READS_FIRST | FAST,
     .usage = "key new-key",
     .summary = "give a value another key, if there is no such key; 1, or 0"},
    {"MOVE", move_to_database, "generic", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access update")}, .flags = WRITE | READS_FIRST | FAST,
     .usage = "key database", .summary = "move a key to another database; 1, or 0"},
    {"COPY", keys_copy, "generic", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "RO access"), KEY(2, "OW update")}, .flags = WRITE | READS_FIRST | GROWS,
     .usage = "key new-key [DB number] [REPLACE]",
     .summary = "write a value under another key too; 1, or 0"},
    {0},
};
