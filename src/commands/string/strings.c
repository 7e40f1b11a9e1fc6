/* Commands that read and write values. */
#include "kv/client/command.h"
#include "kv/client/events.h"
#include "kv/client/keys.h"
#include "kv/commands/table.h"
#include "kv/data/piece.h"
#include "kv/data/replica.h"
#include "kv/db/key.h"
#include "kv/db/string_patch.h"
#include "kv/peer/mesh.h"

/* --- reading ------------------------------------------------------------------------------- */

/* rec: holds a string. */
static inline void reply_string(struct command_call *call, const struct record *rec)
{
    if (string_has_parts(rec))
        string_reply_whole(call, rec);
    else
        reply_value(call->reply, rec->value);
}

static void strings_get(struct command_call *call)
{
    struct record rec;
    if (!command_read(call, call->words[1], &rec))
        reply_missing(call->reply);
    else if (rec.holds != RECORD_KEY && rec.holds != RECORD_COUNT)
        string_reply_whole(call, &rec);
    else if (!session_begin_value(call, &rec))
        reply_value(call->reply, rec.value);
}

static void get_many(struct command_call *call)
{
    struct record rec;
    struct reply *reply = call->reply;
    struct reply_mark before = reply_mark(reply);
    reply_list(reply, call->word_count - 1);
    for (size_t i = 1; i < call->word_count; i++) {
        keys_look_ahead(call, i);
        if (command_read(call, call->words[i], &rec) && !record_is_collection(&rec))
            reply_string(call, &rec);
        else
            reply_missing(reply);
        if (command_refuse_long_reply(call, &before))
            return;
    }
}

static void strings_measure(struct command_call *call)
{
    struct record rec;
    struct string_view s;
    if (!command_read(call, call->words[1], &rec)) {
        reply_number(call->reply, 0);
    } else if (string_open(call, &rec, &s)) {
        reply_number(call->reply, (int64_t)s.size);
        string_close(&s);
    }
}

/* Replies with the bytes first..last, both included. Negative positions count from the end. */
static void reply_range_of(struct command_call *call, struct string_view *s, int64_t first,
                           int64_t last)
{
    int64_t size = (int64_t)s->size;
    bool reversed = first < 0 && last < 0 && first > last;
    /* A size is far below 2^63, so these sums do not overflow. */
    first = first < 0 ? first + size : first;
    last = last < 0 ? last + size : last;
    first = first < 0 ? 0 : first;
    last = last < 0 ? 0 : last;
    last = last >= size ? size - 1 : last;
    if (reversed || first > last)
        reply_value_text(call->reply, "");
    else
        string_reply(call, s, (uint64_t)first, (size_t)(last - first + 1));
}

static void range(struct command_call *call)
{
    int64_t first, last;
    struct record rec;
    struct string_view s;
    if (!command_integer(call, 2, &first) || !command_integer(call, 3, &last))
        return;
    if (!command_read(call, call->words[1], &rec)) {
        reply_value_text(call->reply, "");
    } else if (string_open(call, &rec, &s)) {
        reply_range_of(call, &s, first, last);
        string_close(&s);
    }
}

/* --- options of SET and GETEX -------------------------------------------------------------- */

struct set_options {
    bool only_new, only_old; /* NX, XX */
    bool get, keeps_expiry, persists;
    size_t time_index; /* of the word with the expiry; 0 = none */
    enum command_time time;
};

static const struct {
    const char *word;
    enum command_time time;
} TIMES[] = {{"EX", COMMAND_SECONDS},
             {"PX", COMMAND_MILLISECONDS},
             {"EXAT", COMMAND_UNIX_SECONDS},
             {"PXAT", COMMAND_UNIX_MILLISECONDS}};

/* Reads EX, PX, EXAT or PXAT, and skips its number. False for other words, or in a conflict. */
static bool take_time(const struct command_call *call, size_t *index, struct set_options *o)
{
    for (size_t i = 0; i < sizeof TIMES / sizeof TIMES[0]; i++) {
        if (!command_word_is(call, *index, TIMES[i].word))
            continue;
        if (o->keeps_expiry || o->persists || *index + 1 == call->word_count ||
            (o->time_index != 0 && o->time != TIMES[i].time))
            return false;
        o->time = TIMES[i].time;
        o->time_index = ++*index;
        return true;
    }
    return false;
}

static bool take_set_option(const struct command_call *call, size_t *index, struct set_options *o)
{
    if (command_word_is(call, *index, "NX") && !o->only_old)
        return o->only_new = true;
    if (command_word_is(call, *index, "XX") && !o->only_new)
        return o->only_old = true;
    if (command_word_is(call, *index, "GET"))
        return o->get = true;
    if (command_word_is(call, *index, "KEEPTTL") && o->time_index == 0)
        return o->keeps_expiry = true;
    return take_time(call, index, o);
}

static bool take_getex_option(const struct command_call *call, size_t *index, struct set_options *o)
{
    if (command_word_is(call, *index, "PERSIST") && o->time_index == 0)
        return o->persists = true;
    return take_time(call, index, o);
}

/* --- writing ------------------------------------------------------------------------------- */

/* Writes the value of words[1], or replies with an error. timed: the command has given the expiry. */
static inline bool set_value(struct command_call *call, struct bytes value, uint64_t expires_ms,
                             bool timed)
{
    if (!command_write(call, call->words[1], value, expires_ms))
        return false;
    command_notify(call, EVENT_STRING, "set", call->words[1]);
    if (timed)
        command_notify(call, EVENT_GENERIC, "expire", call->words[1]);
    return true;
}

/* Writes words[2], and replies with the old value. old: NULL = there was no key. */
static void exchange(struct command_call *call, uint64_t expires_ms, bool timed,
                     const struct record *old)
{
    struct buffer copy;
    buffer_init(&copy, call->replica->allocator);
    if ((old == NULL || string_copy_whole(call, old, &copy)) &&
        set_value(call, call->words[2], expires_ms, timed)) {
        if (old == NULL)
            reply_missing(call->reply);
        else
            reply_value(call->reply, buffer_bytes(&copy));
    }
    buffer_close(&copy);
}

static void set_with_options(struct command_call *call)
{
    struct set_options o = {.time_index = 0};
    struct record old;
    uint64_t expires_ms = 0;
    for (size_t i = 3; i < call->word_count; i++) {
        if (!take_set_option(call, &i, &o)) {
            reply_error_syntax(call->reply);
            return;
        }
    }
    if (o.time_index != 0 && !command_expiry(call, o.time_index, o.time, &expires_ms))
        return;
    if ((o.only_new || o.only_old || o.get || o.keeps_expiry) && command_refuse_rmw(call))
        return;
    bool found =
        o.get ? command_read(call, call->words[1], &old) : command_use(call, call->words[1], &old);
    if (found && o.get && !command_is_string(call, &old))
        return;
    if (found && o.keeps_expiry)
        expires_ms = old.expires_ms;
    if ((o.only_new && found) || (o.only_old && !found)) {
        if (o.get && found)
            reply_string(call, &old);
        else
            reply_missing(call->reply);
    } else if (o.get) {
        exchange(call, expires_ms, o.time_index != 0, found ? &old : NULL);
    } else if (set_value(call, call->words[2], expires_ms, o.time_index != 0)) {
        reply_ok(call->reply);
    }
}

static void strings_set(struct command_call *call)
{
    if (call->word_count > 3)
        set_with_options(call);
    else if (set_value(call, call->words[2], 0, false))
        reply_ok(call->reply);
}

static void set_with_expiry(struct command_call *call, enum command_time time)
{
    uint64_t expires_ms;
    if (command_expiry(call, 2, time, &expires_ms) &&
        set_value(call, call->words[3], expires_ms, true))
        reply_ok(call->reply);
}

static void set_for_seconds(struct command_call *call)
{
    set_with_expiry(call, COMMAND_SECONDS);
}

static void set_for_milliseconds(struct command_call *call)
{
    set_with_expiry(call, COMMAND_MILLISECONDS);
}

static void set_new(struct command_call *call)
{
    struct record old;
    if (command_use(call, call->words[1], &old))
        reply_number(call->reply, 0);
    else if (set_value(call, call->words[2], 0, false))
        reply_number(call->reply, 1);
}

static void get_and_set(struct command_call *call)
{
    struct record old;
    bool found = command_read(call, call->words[1], &old);
    if (!found || command_is_string(call, &old))
        exchange(call, 0, false, found ? &old : NULL);
}

static void get_and_delete(struct command_call *call)
{
    struct record old;
    struct buffer copy;
    if (!command_read(call, call->words[1], &old)) {
        reply_missing(call->reply);
        return;
    }
    if (!command_is_string(call, &old))
        return;
    if (string_copy_whole(call, &old, &copy) && command_delete(call, call->words[1]) == 1) {
        command_notify(call, EVENT_GENERIC, "del", call->words[1]);
        reply_value(call->reply, buffer_bytes(&copy));
    }
    buffer_close(&copy);
}

/* Changes the key's expiry (Unix ms, 0 = none), and replies with its value. */
static void get_and_expire(struct command_call *call, const struct record *rec, uint64_t expires_ms)
{
    struct buffer copy;
    const char *event = expires_ms > call->now.wall_ms ? "expire" : "del";
    if (string_copy_whole(call, rec, &copy) && command_change_expiry(call, rec, expires_ms)) {
        command_notify(call, EVENT_GENERIC, expires_ms == 0 ? "persist" : event, call->words[1]);
        reply_value(call->reply, buffer_bytes(&copy));
    }
    buffer_close(&copy);
}

static void get_with_options(struct command_call *call)
{
    struct set_options o = {.time_index = 0};
    struct record rec;
    uint64_t expires_ms = 0;
    for (size_t i = 2; i < call->word_count; i++) {
        if (!take_getex_option(call, &i, &o)) {
            reply_error_syntax(call->reply);
            return;
        }
    }
    if (!command_read(call, call->words[1], &rec)) {
        reply_missing(call->reply);
        return;
    }
    if (!command_is_string(call, &rec) ||
        (o.time_index != 0 && !command_expiry(call, o.time_index, o.time, &expires_ms)))
        return;
    if ((o.time_index != 0 || o.persists) && command_refuse_rmw(call))
        return;
    if (expires_ms != rec.expires_ms && (o.time_index != 0 || o.persists)) {
        get_and_expire(call, &rec, expires_ms);
        return;
    }
    reply_string(call, &rec);
    if (o.time_index != 0)
        command_notify(call, EVENT_GENERIC, "expire", call->words[1]);
}

/* --- several keys -------------------------------------------------------------------------- */

/* Checks that each key has a value, or replies with an error. */
static bool are_pairs(struct command_call *call)
{
    bool pairs = call->word_count % 2 == 1;
    if (!pairs)
        command_refuse_arity(call);
    return pairs;
}

/* Writes all pairs, or replies with an error. If one exceeds a limit by itself, writes none. */
static bool write_pairs(struct command_call *call)
{
    const struct bytes *words = call->words;
    for (size_t i = 1; i < call->word_count; i += 2) {
        if (!command_admits(call, words[i], words[i + 1].size, 0))
            return false;
    }
    for (size_t i = 1; i < call->word_count; i += 2) {
        keys_look_ahead(call, i);
        if (command_put(call, words[i], words[i + 1], 0) == 0) {
            command_notify(call, EVENT_STRING, "set", words[i]);
            continue;
        }
        reply_error(call->reply, "out of memory; %zu of %zu keys were written", i / 2,
                    call->word_count / 2);
        return false;
    }
    return true;
}

static void set_many(struct command_call *call)
{
    if (are_pairs(call) && write_pairs(call))
        reply_ok(call->reply);
}

static void set_many_new(struct command_call *call)
{
    struct record old;
    if (!are_pairs(call))
        return;
    for (size_t i = 1; i < call->word_count; i += 2) {
        keys_look_ahead(call, i);
        if (command_use(call, call->words[i], &old)) {
            reply_number(call->reply, 0);
            return;
        }
    }
    if (write_pairs(call))
        reply_number(call->reply, 1);
}

/* --- parts of values ----------------------------------------------------------------------- */

/* An earlier leader may have appended without an answer, and those pieces can still arrive. The last of them would
 * stay behind what this leader appends. So its first APPEND begins a new life of the string. */
static bool is_of_earlier_leader(const struct command_call *call, const struct change *c)
{
    return call->session->of_leader_port && call->replica->has_peers &&
           record_since(&c->key) < call->clients->mesh->election.began;
}

/* If two nodes begin a text at once, one must win whole: the shorter text would leave a gap in the pieces of the longer
 * one. And the first piece would only repeat a value that is shorter than a piece. */
static bool begins_text(const struct change *c)
{
    return c->key.holds == RECORD_KEY && c->size < PIECE_BYTES;
}

static void append(struct command_call *call)
{
    struct change c;
    bool open = change_open(call, &c);
    c.replaces = open && (begins_text(&c) || is_of_earlier_leader(call, &c));
    if (open && change_range(&c, c.size, call->words[2], "append"))
        reply_number(call->reply, (int64_t)c.size);
    change_close(&c);
}

static void set_range(struct command_call *call)
{
    struct change c;
    int64_t offset;
    struct bytes part = call->words[3];
    if (!command_integer(call, 2, &offset))
        return;
    if (offset < 0) {
        reply_error(call->reply, "offset is out of range");
        return;
    }
    if (change_open(call, &c) &&
        (part.size == 0 || change_range(&c, (uint64_t)offset, part, "setrange")))
        reply_number(call->reply, (int64_t)c.size);
    change_close(&c);
}

const struct command commands_strings[] = {
    {"GET", strings_get, "string", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | COMMAND_STRING_REPLY, .usage = "key",
     .summary = "the key's value, or NOT_FOUND"},
    {"GETEX", get_with_options, "string", ACCESS_WRITE, .arity = -2,
     .keys = {KEY(1, "RW access update")}, .flags = WRITE | FAST | COMMAND_STRING_REPLY,
     .usage = "key [EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|PERSIST]",
     .summary = "the key's value; and when it expires, or that it does not"},
    {"GETDEL", get_and_delete, "string", ACCESS_WRITE, .arity = 2,
     .keys = {KEY(1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST | COMMAND_STRING_REPLY, .usage = "key",
     .summary = "the key's value; and delete it"},
    {"GETSET", get_and_set, "string", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access update")},
     .flags = WRITE | READS_FIRST | GROWS | FAST | COMMAND_STRING_REPLY, .rest_index = 2,
     .usage = "key value", .summary = "store a value; answers the one before"},
    {"GETRANGE", range, "string", ACCESS_READ, .arity = 4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | COMMAND_STRING_REPLY, .usage = "key first last",
     .summary = "a part of the value: positions from 0, or from -1 backwards"},
    {"SUBSTR", range, "string", ACCESS_READ, .arity = 4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | COMMAND_STRING_REPLY, .usage = "key first last",
     .summary = "the same as GETRANGE"},
    {"MGET", get_many, "string", ACCESS_READ, .arity = -2, .keys = {KEYS(1, -1, 1, "RO access")},
     .flags = READONLY | FAST | LONG, .usage = "key [key ...]", .summary = "the keys' values"},
    {"STRLEN", strings_measure, "string", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key", .summary = "the size of the value in bytes"},
    {"SET", strings_set, "string", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "RW access update variable_flags")}, .flags = WRITE | GROWS, .rest_index = 2,
     .usage = "key value [NX|XX] [GET] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]",
     .summary = "store a value: on a line, all the rest of it"},
    {"SETNX", set_new, "string", ACCESS_WRITE, .arity = 3, .keys = {KEY(1, "OW insert")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .rest_index = 2, .usage = "key value",
     .summary = "store a value if there is no such key; 1, or 0"},
    {"SETEX", set_for_seconds, "string", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "OW update")},
     .flags = WRITE | GROWS, .rest_index = 3, .usage = "key seconds value",
     .summary = "store a value that expires"},
    {"PSETEX", set_for_milliseconds, "string", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "OW update")}, .flags = WRITE | GROWS, .rest_index = 3,
     .usage = "key milliseconds value", .summary = "store a value that expires"},
    {"MSET", set_many, "string", ACCESS_WRITE, .arity = -3, .keys = {KEYS(1, -1, 2, "OW update")},
     .flags = WRITE | GROWS, .usage = "key value [key value ...]",
     .summary = "store several values"},
    {"MSETNX", set_many_new, "string", ACCESS_WRITE, .arity = -3,
     .keys = {KEYS(1, -1, 2, "OW insert")}, .flags = WRITE | READS_FIRST | GROWS,
     .usage = "key value [key value ...]",
     .summary = "store several values if there is none of the keys; 1, or 0"},
    {"APPEND", append, "string", ACCESS_WRITE, .arity = 3, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .rest_index = 2, .usage = "key value",
     .summary = "add to the end of a value; answers its new size"},
    {"SETRANGE", set_range, "string", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW update")},
     .flags = WRITE | READS_FIRST | GROWS, .rest_index = 3, .usage = "key offset value",
     .summary = "overwrite a part of a value; answers its new size"},
    {0},
};
