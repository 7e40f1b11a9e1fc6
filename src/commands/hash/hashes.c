/* Commands on hashes. */
#include "../shared/collections.h"
#include "../shared/internal.h"
#include "field_words.h"
#include "kv/commands/table.h"
#include "kv/db/fields.h"

/* --- one field ----------------------------------------------------------------------------- */

static bool read_hash(struct command_call *call, struct db_elements *hash)
{
    return db_elements_read(call, call->words[1], DB_HASH, hash);
}

static bool open_hash(struct command_call *call, struct db_elements *hash)
{
    return db_elements_open(call, call->words[1], DB_HASH, hash);
}

/* Replies with the value of the field in words[index], or that there is none. Returns whether there is one. */
static bool reply_field(struct db_elements *hash, size_t index, struct db_element *field)
{
    bool found = db_elements_get(hash, hash->call->words[index], field);
    if (found)
        reply_value(hash->call->reply, field->value);
    else
        reply_missing(hash->call->reply);
    return found;
}

static void cmd_hget(struct command_call *call)
{
    struct db_elements hash;
    struct db_element field;
    if (read_hash(call, &hash))
        reply_field(&hash, 2, &field);
}

static void cmd_hmget(struct command_call *call)
{
    struct db_elements hash;
    struct db_element field;
    if (!read_hash(call, &hash))
        return;
    reply_list(call->reply, call->word_count - 2);
    for (size_t i = 2; i < call->word_count; i++) {
        db_fields_look_ahead(&hash, i, (struct db_range){2, call->word_count}, 1);
        reply_field(&hash, i, &field);
        if (command_refuse_long_reply(call, &hash.begin))
            return;
    }
}

static void cmd_hexists(struct command_call *call)
{
    struct db_elements hash;
    struct db_element field;
    if (read_hash(call, &hash))
        reply_number(call->reply, db_elements_get(&hash, call->words[2], &field));
}

static void cmd_hstrlen(struct command_call *call)
{
    struct db_elements hash;
    struct db_element field;
    if (read_hash(call, &hash))
        reply_number(call->reply, db_elements_get(&hash, call->words[2], &field)
                                      ? (int64_t)field.value.size
                                      : 0);
}

/* --- many fields --------------------------------------------------------------------------- */

static void cmd_hlen(struct command_call *call)
{
    struct db_elements hash;
    if (read_hash(call, &hash))
        reply_number(call->reply, (int64_t)db_elements_count(&hash));
}

static void reply_pair(struct reply *r, const struct db_element *field)
{
    reply_key(r, field->name);
    reply_value(r, field->value);
}

static void reply_nested_pair(struct reply *r, const struct db_element *field)
{
    reply_list(r, 2);
    reply_pair(r, field);
}

static void reply_all(struct command_call *call, void (*begin)(struct reply *r, uint64_t count),
                      enum db_texts which)
{
    struct listing room;
    struct db_elements hash;
    if (!read_hash(call, &hash))
        return;
    begin(call->reply, db_elements_count(&hash));
    command_reply_texts(&hash, db_elements_list(&hash, DB_ALL, &room), which);
}

static void cmd_hgetall(struct command_call *call)
{
    reply_all(call, reply_map, DB_PAIRS);
}

static void cmd_hkeys(struct command_call *call)
{
    reply_all(call, reply_list, DB_NAMES);
}

static void cmd_hvals(struct command_call *call)
{
    reply_all(call, reply_list, DB_VALUES);
}

static void cmd_hrandfield(struct command_call *call)
{
    static const struct random_forms forms = {
        "WITHVALUES", {reply_pair, 2}, {reply_nested_pair, 1}};
    command_random(call, DB_HASH, &forms);
}

static void cmd_hscan(struct command_call *call)
{
    command_scan_elements(call, DB_HASH, &(struct element_form){reply_pair, 2});
}

/* --- writing ------------------------------------------------------------------------------- */

/* Returns how many fields are new, or -1 after replying with an error. */
static int64_t put_pairs(struct command_call *call, struct db_elements *hash)
{
    int64_t added = db_elements_put_words(hash, 2);
    if (added >= 0)
        command_notify(call, EVENT_HASH, "hset", hash->key);
    return added;
}

/* Runs HSET and HMSET. Returns like put_pairs(). */
static int64_t set_pairs(struct command_call *call)
{
    struct db_elements hash;
    if (call->word_count % 2 != 0) {
        command_refuse_arity(call);
        return -1;
    }
    return open_hash(call, &hash) ? put_pairs(call, &hash) : -1;
}

static void cmd_hset(struct command_call *call)
{
    int64_t added = set_pairs(call);
    if (added >= 0)
        reply_number(call->reply, added);
}

static void cmd_hmset(struct command_call *call)
{
    if (set_pairs(call) >= 0)
        reply_ok(call->reply);
}

static void cmd_hsetnx(struct command_call *call)
{
    struct db_elements hash;
    struct db_element old;
    if (!open_hash(call, &hash))
        return;
    if (db_elements_get(&hash, call->words[2], &old))
        reply_number(call->reply, 0);
    else if (put_pairs(call, &hash) > 0)
        reply_number(call->reply, 1);
}

static void cmd_hincrby(struct command_call *call)
{
    struct db_elements hash;
    int64_t sum, delta;
    if (!command_integer(call, 3, &delta) || !open_hash(call, &hash) ||
        !db_hash_add(&hash, call->words[2], delta, &sum))
        return;
    command_notify(call, EVENT_HASH, "hincrby", hash.key);
    reply_number(call->reply, sum);
}

/* Reads the number to add, or replies with an error. */
static bool read_float(struct command_call *call, long double *number)
{
    if (!command_parse_float(call->words[3], number))
        reply_error(call->reply, "value is not a valid float");
    else if (__builtin_isinf(*number))
        reply_error(call->reply, "value is NaN or Infinity");
    else
        return true;
    return false;
}

static void cmd_hincrbyfloat(struct command_call *call)
{
    struct db_elements hash;
    struct db_element old;
    char text[FLOAT_BYTES_MAX];
    long double number = 0, delta;
    if (!read_float(call, &delta) || !open_hash(call, &hash))
        return;
    if (db_elements_get(&hash, call->words[2], &old) && !command_parse_float(old.value, &number)) {
        reply_error(call->reply, "hash value is not a float");
        return;
    }
    struct bytes value = bytes_of(text, command_add_floats(call, number, delta, text));
    if (value.size == 0 ||
        !db_field_put(&hash, call->words[2], value, db_field_deadline(&hash, call->words[2])))
        return;
    command_notify(call, EVENT_HASH, "hincrbyfloat", hash.key);
    reply_value(call->reply, value);
}

/* --- removing ------------------------------------------------------------------------------ */

static void cmd_hdel(struct command_call *call)
{
    command_remove_words(call, DB_HASH, EVENT_HASH, "hdel");
}

static void cmd_hgetdel(struct command_call *call)
{
    struct db_elements hash;
    struct db_element field;
    struct field_words w;
    bool removed = false;
    if (!open_hash(call, &hash) || !field_words_plain(call, &w) ||
        !field_words_fit_reply(&hash, &w))
        return;
    reply_list(call->reply, w.end - w.first);
    for (size_t i = w.first; i < w.end; i++) {
        db_fields_look_ahead(&hash, i, (struct db_range){w.first, w.end}, 1);
        bool found = reply_field(&hash, i, &field);
        if (!(found ? db_elements_remove(&hash, &field)
                    : db_field_remove_due(&hash, call->words[i])))
            return;
        removed = removed || found;
    }
    if (removed)
        command_notify_removal(call, EVENT_HASH, "hdel", hash.key);
}

const struct command commands_hashes[] = {
    {"HSET", cmd_hset, "hash", ACCESS_WRITE, .arity = -4, .keys = {KEY(1, "RW update")},
     .flags = WRITE | GROWS | FAST | BY_NAME, .usage = "key field value [field value ...]",
     .summary = "Sets fields of a hash, and returns how many are new."},
    {"HMSET", cmd_hmset, "hash", ACCESS_WRITE, .arity = -4, .keys = {KEY(1, "RW update")},
     .flags = WRITE | GROWS | FAST | BY_NAME, .usage = "key field value [field value ...]",
     .summary = "Sets fields of a hash, like HSET, but returns OK."},
    {"HSETNX", cmd_hsetnx, "hash", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | FAST | BY_NAME, .rest_index = 3,
     .usage = "key field value", .summary = "Sets a hash field if the field does not exist.",
     .claims = claims_always},
    {"HGET", cmd_hget, "hash", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key field",
     .summary = "Returns the value of a hash field."},
    {"HMGET", cmd_hmget, "hash", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | LONG | BY_NAME, .usage = "key field [field ...]",
     .summary = "Returns the values of several hash fields."},
    {"HDEL", cmd_hdel, "hash", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | FAST | BY_NAME, .usage = "key field [field ...]",
     .summary = "Deletes fields of a hash, and returns how many existed."},
    {"HGETDEL", cmd_hgetdel, "hash", ACCESS_WRITE, .arity = -5,
     .keys = {KEY(1, "RW access delete")}, .flags = WRITE | READS_FIRST | FAST | LONG | BY_NAME,
     .usage = "key FIELDS numfields field [field ...]",
     .summary = "Deletes fields of a hash, and returns their values.", .claims = claims_always},
    {"HEXISTS", cmd_hexists, "hash", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key field",
     .summary = "Returns 1 if a hash has the field, otherwise 0."},
    {"HLEN", cmd_hlen, "hash", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key", .summary = "Counts the fields of a hash."},
    {"HSTRLEN", cmd_hstrlen, "hash", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key field",
     .summary = "Returns the length of a hash field's value in bytes."},
    {"HKEYS", cmd_hkeys, "hash", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key",
     .summary = "Returns the field names of a hash."},
    {"HVALS", cmd_hvals, "hash", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key",
     .summary = "Returns the values of all fields of a hash."},
    {"HGETALL", cmd_hgetall, "hash", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key",
     .summary = "Returns all fields of a hash with their values."},
    {"HINCRBY", cmd_hincrby, "hash", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW access update")},
     .flags = WRITE | GROWS | FAST | BY_NAME, .usage = "key field number",
     .summary = "Adds to the integer in a hash field, and returns the result."},
    {"HINCRBYFLOAT", cmd_hincrbyfloat, "hash", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW access update")}, .flags = WRITE | READS_FIRST | GROWS | FAST | BY_NAME,
     .usage = "key field number",
     .summary = "Adds to the floating-point number in a hash field, and returns the result.",
     .claims = claims_always},
    {"HRANDFIELD", cmd_hrandfield, "hash", ACCESS_READ, .arity = -2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key [count [WITHVALUES]]",
     .summary = "Returns random fields of a hash. A negative count allows repeats."},
    {"HSCAN", cmd_hscan, "hash", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key cursor [MATCH glob] [COUNT number] [NOVALUES]",
     .summary = "Iterates over a hash. The first and the last cursor are 0."},
    {},
};
