/* Commands that read and write values. */
#include "../shared/arguments.h"
#include "kv/client/events.h"
#include "kv/client/keys.h"
#include "kv/commands/table.h"
#include "kv/db/string_patch.h"

/* --- reading ------------------------------------------------------------------------------- */

static void cmd_get(struct command_call *call)
{
    struct db_key key;
    db_find(call, call->words[1], DB_READ, &key);
    db_string_send(call, &key);
}

static void cmd_mget(struct command_call *call)
{
    struct db_key key;
    struct reply *reply = call->reply;
    struct reply_mark before = reply_mark(reply);
    reply_list(reply, call->word_count - 1);
    for (size_t i = 1; i < call->word_count; i++) {
        keys_look_ahead(call, i);
        if (db_find(call, call->words[i], DB_READ, &key) && key.type == DB_STRING)
            db_string_reply(call, &key);
        else
            reply_missing(reply);
        if (command_refuse_long_reply(call, &before))
            return;
    }
}

static void cmd_strlen(struct command_call *call)
{
    struct db_key key;
    struct db_string s;
    db_find(call, call->words[1], DB_READ, &key);
    if (db_string_open(call, &key, &s)) {
        reply_number(call->reply, (int64_t)s.size);
        db_string_close(&s);
    }
}

/* Replies with the bytes first..last, both included. Negative positions count from the end. */
static void reply_range_of(struct command_call *call, struct db_string *s, int64_t first,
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
        db_string_reply_range(call, s, (uint64_t)first, (size_t)(last - first + 1));
}

static void cmd_getrange(struct command_call *call)
{
    int64_t first, last;
    struct db_key key;
    struct db_string s;
    if (!command_integer(call, 2, &first) || !command_integer(call, 3, &last))
        return;
    db_find(call, call->words[1], DB_READ, &key);
    if (db_string_open(call, &key, &s)) {
        reply_range_of(call, &s, first, last);
        db_string_close(&s);
    }
}

/* --- options of SET, MSETEX and GETEX ------------------------------------------------------ */

struct set_options {
    bool only_new, only_old; /* NX, XX */
    bool get, keeps_expiry, persists;
    size_t compared_index; /* of the word after IFEQ or IFNE; 0 = none */
    bool must_differ; /* IFNE */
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

static bool take_msetex_option(const struct command_call *call, size_t *index,
                               struct set_options *o)
{
    if (command_word_is(call, *index, "NX") && !o->only_old && o->compared_index == 0)
        return o->only_new = true;
    if (command_word_is(call, *index, "XX") && !o->only_new && o->compared_index == 0)
        return o->only_old = true;
    if (command_word_is(call, *index, "KEEPTTL") && o->time_index == 0)
        return o->keeps_expiry = true;
    return take_time(call, index, o);
}

static bool take_set_option(const struct command_call *call, size_t *index, struct set_options *o)
{
    if (take_msetex_option(call, index, o))
        return true;
    if (command_word_is(call, *index, "GET"))
        return o->get = true;
    if (o->only_new || o->only_old || o->compared_index != 0)
        return false;
    o->must_differ = command_word_is(call, *index, "IFNE");
    if (!o->must_differ && !command_word_is(call, *index, "IFEQ"))
        return false;
    o->compared_index = ++*index;
    return *index < call->word_count;
}

static bool take_getex_option(const struct command_call *call, size_t *index, struct set_options *o)
{
    if (command_word_is(call, *index, "PERSIST") && o->time_index == 0)
        return o->persists = true;
    return take_time(call, index, o);
}

/* Reads the options from words[first] on, or replies with an error. */
static inline bool read_options(struct command_call *call, size_t first, struct set_options *o,
                                bool (*take)(const struct command_call *, size_t *,
                                             struct set_options *))
{
    *o = (struct set_options){.time_index = 0};
    for (size_t i = first; i < call->word_count; i++) {
        if (!take(call, &i, o)) {
            reply_error_syntax(call->reply);
            return false;
        }
    }
    return true;
}

/* Reads the expiry of SET or MSETEX, and checks --rmw. Or replies with an error. */
static inline bool may_set(struct command_call *call, const struct set_options *o,
                           uint64_t *expires_ms)
{
    bool reads = o->only_new || o->only_old || o->get || o->keeps_expiry || o->compared_index != 0;
    return (o->time_index == 0 || command_expiry(call, o->time_index, o->time, expires_ms)) &&
           !(reads && command_refuse_rmw(call));
}

/* --- writing ------------------------------------------------------------------------------- */

/* Writes the value of words[1], or replies with an error. timed: the command has given the expiry. */
static inline bool set_value(struct command_call *call, struct bytes value, uint64_t expires_ms,
                             bool timed)
{
    if (!db_string_write(call, call->words[1], value, expires_ms))
        return false;
    command_notify(call, EVENT_STRING, "set", call->words[1]);
    if (timed)
        command_notify(call, EVENT_GENERIC, "expire", call->words[1]);
    return true;
}

/* Writes words[2], and replies with the old value. */
static void exchange(struct command_call *call, uint64_t expires_ms, bool timed,
                     const struct db_key *old)
{
    struct buffer copy;
    if (db_string_copy(call, old, &copy) && set_value(call, call->words[2], expires_ms, timed)) {
        if (old->type == DB_NONE)
            reply_missing(call->reply);
        else
            reply_value(call->reply, buffer_bytes(&copy));
    }
    buffer_close(&copy);
}

static void set_with_options(struct command_call *call)
{
    struct set_options o;
    struct db_key old;
    uint64_t expires_ms = 0;
    if (!read_options(call, 3, &o, take_set_option) || !may_set(call, &o, &expires_ms))
        return;
    bool found = db_find(call, call->words[1], o.get ? DB_READ : DB_CHANGE, &old);
    int equal =
        o.compared_index == 0 ? 1 : db_string_equals(call, &old, call->words[o.compared_index]);
    if (equal < 0)
        return;
    if (o.keeps_expiry)
        expires_ms = old.expires_ms;
    if ((o.only_new && found) || (o.only_old && !found) || equal == o.must_differ) {
        if (o.get)
            db_string_reply(call, &old);
        else
            reply_missing(call->reply);
    } else if (o.get) {
        exchange(call, expires_ms, o.time_index != 0, &old);
    } else if (set_value(call, call->words[2], expires_ms, o.time_index != 0)) {
        reply_ok(call->reply);
    }
}

static void cmd_set(struct command_call *call)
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

static void cmd_setex(struct command_call *call)
{
    set_with_expiry(call, COMMAND_SECONDS);
}

static void cmd_psetex(struct command_call *call)
{
    set_with_expiry(call, COMMAND_MILLISECONDS);
}

static void cmd_setnx(struct command_call *call)
{
    struct db_key old;
    if (db_find(call, call->words[1], DB_CHANGE, &old))
        reply_number(call->reply, 0);
    else if (set_value(call, call->words[2], 0, false))
        reply_number(call->reply, 1);
}

static void cmd_getset(struct command_call *call)
{
    struct db_key old;
    db_find(call, call->words[1], DB_READ, &old);
    exchange(call, 0, false, &old);
}

static void cmd_getdel(struct command_call *call)
{
    struct db_key old;
    struct buffer copy;
    if (!db_find(call, call->words[1], DB_READ, &old)) {
        reply_missing(call->reply);
        return;
    }
    if (db_string_copy(call, &old, &copy) && db_delete(call, old.name) == 1)
        reply_value(call->reply, buffer_bytes(&copy));
    buffer_close(&copy);
}

/* Deletes the key if it has the value, or with `differs` if it has another one. */
static void delete_if(struct command_call *call, const struct db_key *key, struct bytes value,
                      bool differs)
{
    int equal = db_string_equals(call, key, value);
    int deleted = equal >= 0 && equal != differs ? db_delete(call, key->name) : 0;
    if (equal >= 0 && deleted >= 0)
        reply_number(call->reply, deleted);
}

static void cmd_delifeq(struct command_call *call)
{
    struct db_key key;
    db_find(call, call->words[1], DB_CHANGE, &key);
    delete_if(call, &key, call->words[2], false);
}

static void cmd_delex(struct command_call *call)
{
    struct db_key key;
    if (call->word_count == 2) {
        int deleted = db_delete(call, call->words[1]);
        if (deleted >= 0)
            reply_number(call->reply, deleted);
    } else if (call->word_count != 4) {
        command_refuse_arity(call);
    } else if (command_refuse_rmw(call)) {
        return;
    } else if (!db_find(call, call->words[1], DB_CHANGE, &key)) {
        reply_number(call->reply, 0);
    } else if (key.type != DB_STRING) {
        reply_error(call->reply, "Key should be of string type if conditions are specified");
    } else if (command_word_is(call, 2, "IFEQ") || command_word_is(call, 2, "IFNE")) {
        delete_if(call, &key, call->words[3], command_word_is(call, 2, "IFNE"));
    } else {
        reply_error(call->reply, "Invalid condition. Use IFEQ or IFNE");
    }
}

/* Changes the key's expiry (Unix ms, 0 = none), and replies with its value. */
static void get_and_expire(struct command_call *call, const struct db_key *key, uint64_t expires_ms)
{
    struct buffer copy;
    if (db_string_copy(call, key, &copy) && db_expire(call, key, expires_ms))
        reply_value(call->reply, buffer_bytes(&copy));
    buffer_close(&copy);
}

static void cmd_getex(struct command_call *call)
{
    struct set_options o;
    struct db_key key;
    uint64_t expires_ms = 0;
    if (!read_options(call, 2, &o, take_getex_option))
        return;
    if (!db_find(call, call->words[1], DB_READ, &key)) {
        reply_missing(call->reply);
        return;
    }
    if (!db_check_type(call, &key, DB_STRING) ||
        (o.time_index != 0 && !command_expiry(call, o.time_index, o.time, &expires_ms)))
        return;
    if ((o.time_index != 0 || o.persists) && command_refuse_rmw(call))
        return;
    if (expires_ms != key.expires_ms && (o.time_index != 0 || o.persists)) {
        get_and_expire(call, &key, expires_ms);
        return;
    }
    db_string_reply(call, &key);
    if (o.time_index != 0)
        command_notify(call, EVENT_GENERIC, "expire", call->words[1]);
}

/* --- several keys -------------------------------------------------------------------------- */

/* Returns the expiry that a key of the pairs gets. */
static uint64_t expiry_for(const struct command_call *call, size_t index,
                           const struct set_options *o, uint64_t expires_ms)
{
    struct db_key old;
    return o->keeps_expiry && db_find(call, call->words[index], DB_PEEK, &old) ? old.expires_ms
                                                                               : expires_ms;
}

/* Writes all pairs, or none if NX, XX or a limit refuses one. Returns 1, 0 because of NX or XX, or -1 after replying
 * with an error. */
static int write_pairs(struct command_call *call, struct key_range pairs,
                       const struct set_options *o, uint64_t expires_ms)
{
    const struct bytes *words = call->words;
    struct db_key old;
    for (size_t i = pairs.first; (o->only_new || o->only_old) && i < pairs.end; i += 2) {
        keys_look_ahead(call, i);
        if (db_find(call, words[i], DB_CHANGE, &old) == o->only_new)
            return 0;
    }
    for (size_t i = pairs.first; i < pairs.end; i += 2) {
        if (!db_string_admits(call, words[i], words[i + 1].size,
                              expiry_for(call, i, o, expires_ms)))
            return -1;
    }
    for (size_t i = pairs.first; i < pairs.end; i += 2) {
        keys_look_ahead(call, i);
        if (db_string_put(call, words[i], words[i + 1], expiry_for(call, i, o, expires_ms)) != 0) {
            reply_error(call->reply, "out of memory; %zu of %zu keys were written",
                        (i - pairs.first) / 2, (pairs.end - pairs.first) / 2);
            return -1;
        }
        command_notify(call, EVENT_STRING, "set", words[i]);
        if (o->time_index != 0)
            command_notify(call, EVENT_GENERIC, "expire", words[i]);
    }
    return 1;
}

/* The same for all words after the name. */
static int write_words(struct command_call *call, bool only_new)
{
    if (call->word_count % 2 == 1)
        return write_pairs(call, (struct key_range){1, call->word_count},
                           &(struct set_options){.only_new = only_new}, 0);
    command_refuse_arity(call);
    return -1;
}

static void cmd_mset(struct command_call *call)
{
    if (write_words(call, false) > 0)
        reply_ok(call->reply);
}

static void cmd_msetnx(struct command_call *call)
{
    int written = write_words(call, true);
    if (written >= 0)
        reply_number(call->reply, written);
}

static void cmd_msetex(struct command_call *call)
{
    struct key_range pairs = keys_search(call->command->keys, call->words, call->word_count);
    struct set_options o;
    uint64_t expires_ms = 0;
    int64_t count;
    if (!command_parse_integer(call->words[1], &count) || count < 1 || count > INT32_MAX) {
        reply_error(call->reply, "invalid numkeys value");
    } else if (pairs.end == 0) {
        reply_error(call->reply, "wrong number of key-value pairs");
    } else if (read_options(call, pairs.end, &o, take_msetex_option) &&
               may_set(call, &o, &expires_ms)) {
        int written = write_pairs(call, pairs, &o, expires_ms);
        if (written >= 0)
            reply_number(call->reply, written);
    }
}

/* --- parts of values ----------------------------------------------------------------------- */

static void cmd_append(struct command_call *call)
{
    struct db_patch c;
    if (db_patch_open(call, call->words[1], &c) && db_patch_append(&c, call->words[2], "append"))
        reply_number(call->reply, (int64_t)c.size);
    db_patch_close(&c);
}

static void cmd_setrange(struct command_call *call)
{
    struct db_patch c;
    int64_t offset;
    struct bytes part = call->words[3];
    if (!command_integer(call, 2, &offset))
        return;
    if (offset < 0) {
        reply_error(call->reply, "offset is out of range");
        return;
    }
    if (db_patch_open(call, call->words[1], &c) &&
        (part.size == 0 || db_patch_range(&c, (uint64_t)offset, part, "setrange")))
        reply_number(call->reply, (int64_t)c.size);
    db_patch_close(&c);
}

const struct command commands_strings[] = {
    {"GET", cmd_get, "string", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | COMMAND_STRING_REPLY, .usage = "key",
     .summary = "Returns the value of a key."},
    {"GETEX", cmd_getex, "string", ACCESS_WRITE, .arity = -2, .keys = {KEY(1, "RW access update")},
     .flags = WRITE | FAST | COMMAND_STRING_REPLY,
     .usage = "key [EX seconds|PX ms|EXAT unix-seconds|PXAT unix-ms|PERSIST]",
     .summary = "Returns the value of a key, and sets or removes its expiry."},
    {"GETDEL", cmd_getdel, "string", ACCESS_WRITE, .arity = 2, .keys = {KEY(1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST | COMMAND_STRING_REPLY, .usage = "key",
     .summary = "Deletes a key, and returns its value.", .claims = claims_always},
    {"GETSET", cmd_getset, "string", ACCESS_WRITE, .arity = 3, .keys = {KEY(1, "RW access update")},
     .flags = WRITE | READS_FIRST | GROWS | FAST | COMMAND_STRING_REPLY, .rest_index = 2,
     .usage = "key value", .summary = "Sets the value of a key, and returns the old value.",
     .claims = claims_always},
    {"GETRANGE", cmd_getrange, "string", ACCESS_READ, .arity = 4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | COMMAND_STRING_REPLY, .usage = "key first last",
     .summary = "Returns a substring. Negative offsets count from the end."},
    {"SUBSTR", cmd_getrange, "string", ACCESS_READ, .arity = 4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | COMMAND_STRING_REPLY, .usage = "key first last",
     .summary = "Returns a substring, like GETRANGE."},
    {"MGET", cmd_mget, "string", ACCESS_READ, .arity = -2, .keys = {KEYS(1, -1, 1, "RO access")},
     .flags = READONLY | FAST | LONG, .usage = "key [key ...]",
     .summary = "Returns the values of several keys."},
    {"STRLEN", cmd_strlen, "string", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key",
     .summary = "Returns the length of a string in bytes."},
    {"SET", cmd_set, "string", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "RW access update variable_flags")}, .flags = WRITE | GROWS, .rest_index = 2,
     .usage = "key value [NX|XX|IFEQ old-value|IFNE old-value] [GET] [EX s|PX ms|EXAT s|PXAT "
              "ms|KEEPTTL]",
     .summary = "Sets the value of a key.", .claims = claims_of_set},
    {"SETNX", cmd_setnx, "string", ACCESS_WRITE, .arity = 3, .keys = {KEY(1, "OW insert")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .rest_index = 2, .usage = "key value",
     .summary = "Sets the value of a key if the key does not exist.", .claims = claims_always},
    {"SETEX", cmd_setex, "string", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "OW update")},
     .flags = WRITE | GROWS, .rest_index = 3, .usage = "key seconds value",
     .summary = "Sets the value of a key, with an expiry in seconds."},
    {"PSETEX", cmd_psetex, "string", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "OW update")},
     .flags = WRITE | GROWS, .rest_index = 3, .usage = "key milliseconds value",
     .summary = "Sets the value of a key, with an expiry in milliseconds."},
    {"MSET", cmd_mset, "string", ACCESS_WRITE, .arity = -3, .keys = {KEYS(1, -1, 2, "OW update")},
     .flags = WRITE | GROWS, .usage = "key value [key value ...]",
     .summary = "Sets the values of several keys."},
    {"MSETNX", cmd_msetnx, "string", ACCESS_WRITE, .arity = -3,
     .keys = {KEYS(1, -1, 2, "OW insert")}, .flags = WRITE | READS_FIRST | GROWS,
     .usage = "key value [key value ...]",
     .summary = "Sets the values of several keys if none of the keys exists.",
     .claims = claims_always},
    {"MSETEX", cmd_msetex, "string", ACCESS_WRITE, .arity = -4,
     .keys = {PAIRS_AFTER_COUNT(1, "OW update")}, .flags = WRITE | GROWS,
     .usage = "count key value [key value ...] [NX|XX] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]",
     .summary = "Sets the values of several keys, with one expiry for all.",
     .claims = claims_of_set},
    {"DELEX", cmd_delex, "string", ACCESS_WRITE, .arity = -2,
     .keys = {KEY(1, "RW delete variable_flags")}, .flags = WRITE | FAST,
     .usage = "key [IFEQ value|IFNE value]",
     .summary = "Deletes a key, optionally only if its value equals or differs from a given one.",
     .claims = claims_of_delex},
    {"DELIFEQ", cmd_delifeq, "string", ACCESS_WRITE, .arity = 3, .keys = {KEY(1, "RM delete")},
     .flags = WRITE | READS_FIRST | FAST, .rest_index = 2, .usage = "key value",
     .summary = "Deletes a key if it has the given value.", .claims = claims_always},
    {"APPEND", cmd_append, "string", ACCESS_WRITE, .arity = 3, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .rest_index = 2, .usage = "key value",
     .summary = "Appends bytes to a string, and returns its new length.", .claims = claims_always},
    {"SETRANGE", cmd_setrange, "string", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW update")},
     .flags = WRITE | READS_FIRST | GROWS, .rest_index = 3, .usage = "key offset value",
     .summary = "Overwrites part of a string, and returns its new length.",
     .claims = claims_always},
    {},
};
