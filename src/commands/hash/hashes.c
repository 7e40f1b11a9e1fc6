/* Commands on hashes. Each field is a part of the key (RECORD_FIELD). */
#include "../shared/internal.h"
#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/elements.h"

#include <inttypes.h>
#include <stdio.h>

/* --- one field ----------------------------------------------------------------------------- */

/* Finds the fields of words[1] to read them, or replies with an error. */
static bool read_hash(struct command_call *call, struct parts *hash)
{
    return command_read_parts(call, call->words[1], RECORD_FIELD, hash);
}

/* The same, to change them. */
static bool use_hash(struct command_call *call, struct parts *hash)
{
    return command_parts(call, call->words[1], RECORD_FIELD, hash);
}

static void get_field(struct command_call *call)
{
    struct parts hash;
    struct part field;
    if (!read_hash(call, &hash))
        return;
    if (parts_find(&hash, call->words[2], &field))
        reply_value(call->reply, field.value);
    else
        reply_missing(call->reply);
}

static void get_fields(struct command_call *call)
{
    struct parts hash;
    struct part field;
    struct reply_mark begin = reply_mark(call->reply);
    if (!read_hash(call, &hash))
        return;
    reply_list(call->reply, call->word_count - 2);
    for (size_t i = 2; i < call->word_count; i++) {
        if (parts_find(&hash, call->words[i], &field))
            reply_value(call->reply, field.value);
        else
            reply_missing(call->reply);
        if (command_refuse_long_reply(call, &begin))
            return;
    }
}

static void has_field(struct command_call *call)
{
    struct parts hash;
    struct part field;
    if (read_hash(call, &hash))
        reply_number(call->reply, parts_find(&hash, call->words[2], &field));
}

static void measure_field(struct command_call *call)
{
    struct parts hash;
    struct part field;
    if (read_hash(call, &hash))
        reply_number(call->reply,
                     parts_find(&hash, call->words[2], &field) ? (int64_t)field.value.size : 0);
}

static void count_fields(struct command_call *call)
{
    struct parts hash;
    if (read_hash(call, &hash))
        reply_number(call->reply, (int64_t)parts_count(&hash));
}

/* --- all fields ---------------------------------------------------------------------------- */

static void reply_name(struct reply *r, const struct part *field)
{
    reply_key(r, field->name);
}

static void reply_content(struct reply *r, const struct part *field)
{
    reply_value(r, field->value);
}

static void reply_pair(struct reply *r, const struct part *field)
{
    reply_key(r, field->name);
    reply_value(r, field->value);
}

static void get_all(struct command_call *call)
{
    struct parts hash;
    struct reply_mark begin = reply_mark(call->reply);
    if (!read_hash(call, &hash))
        return;
    reply_map(call->reply, parts_count(&hash));
    command_all_parts(call, &hash, &begin, reply_pair);
}

static void get_names(struct command_call *call)
{
    struct parts hash;
    struct reply_mark begin = reply_mark(call->reply);
    if (!read_hash(call, &hash))
        return;
    reply_list(call->reply, parts_count(&hash));
    command_all_parts(call, &hash, &begin, reply_name);
}

static void get_values(struct command_call *call)
{
    struct parts hash;
    struct reply_mark begin = reply_mark(call->reply);
    if (!read_hash(call, &hash))
        return;
    reply_list(call->reply, parts_count(&hash));
    command_all_parts(call, &hash, &begin, reply_content);
}

/* --- some fields --------------------------------------------------------------------------- */

static void reply_nested_pair(struct reply *r, const struct part *field)
{
    reply_list(r, 2);
    reply_pair(r, field);
}

static void get_random(struct command_call *call)
{
    static const struct random_forms forms = {
        "WITHVALUES", {reply_name, 1}, {reply_pair, 2}, {reply_nested_pair, 1}};
    command_random(call, RECORD_FIELD, &forms);
}

static void scan_hash(struct command_call *call)
{
    command_scan_parts(call, RECORD_FIELD, &(struct part_form){reply_pair, 2});
}

/* --- writing ------------------------------------------------------------------------------- */

/* Returns like command_put_words(). */
static int64_t put_pairs(struct command_call *call, struct parts *hash)
{
    int64_t added = command_put_words(call, hash, 2);
    if (added >= 0)
        command_notify(call, EVENT_HASH, "hset", call->words[1]);
    return added;
}

/* Runs HSET and HMSET. Returns like command_put_words(). */
static int64_t set_pairs(struct command_call *call)
{
    struct parts hash;
    if (call->word_count % 2 != 0) {
        command_refuse_arity(call);
        return -1;
    }
    return use_hash(call, &hash) ? put_pairs(call, &hash) : -1;
}

static void set_fields(struct command_call *call)
{
    int64_t added = set_pairs(call);
    if (added >= 0)
        reply_number(call->reply, added);
}

static void set_fields_silently(struct command_call *call)
{
    if (set_pairs(call) >= 0)
        reply_ok(call->reply);
}

static void set_new_field(struct command_call *call)
{
    struct parts hash;
    struct part old;
    if (!use_hash(call, &hash))
        return;
    if (parts_find(&hash, call->words[2], &old))
        reply_number(call->reply, 0);
    else if (put_pairs(call, &hash) > 0)
        reply_number(call->reply, 1);
}

static void delete_fields(struct command_call *call)
{
    command_remove_words(call, RECORD_FIELD, EVENT_HASH, "hdel");
}

/* Writes one field within the limits, or replies with an error. */
static bool write_field(struct command_call *call, struct bytes value)
{
    struct bytes key = call->words[1], name = call->words[2];
    return command_admits_part(call, name, value) &&
           command_admits_parts(call, key, PARTS_HEAD_BYTES + name.size + value.size) &&
           command_put_part(call, key, RECORD_FIELD, name, value);
}

/* A node with peers writes only what it has added itself. So no increment on another node is lost. */
static bool write_sum(struct command_call *call, int64_t sum, int64_t delta)
{
    char text[24];
    if (call->replica->has_peers)
        return command_add_to_part(call, call->words[1], RECORD_FIELD, call->words[2], delta);
    return write_field(call, bytes_of(text, (size_t)snprintf(text, sizeof text, "%" PRId64, sum)));
}

static void increment_field(struct command_call *call)
{
    struct parts hash;
    struct part old;
    int64_t number = 0, delta;
    if (!command_integer(call, 3, &delta) || !use_hash(call, &hash))
        return;
    if (parts_find(&hash, call->words[2], &old) && !command_parse_integer(old.value, &number))
        reply_error(call->reply, "hash value is not an integer");
    else if (__builtin_add_overflow(number, delta, &number))
        reply_error(call->reply, "increment or decrement would overflow");
    else if (write_sum(call, number, delta)) {
        command_notify(call, EVENT_HASH, "hincrby", call->words[1]);
        reply_number(call->reply, number);
    }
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

static void increment_field_by_float(struct command_call *call)
{
    struct parts hash;
    struct part old;
    char text[FLOAT_BYTES_MAX];
    long double number = 0, delta;
    if (!read_float(call, &delta) || !use_hash(call, &hash))
        return;
    if (parts_find(&hash, call->words[2], &old) && !command_parse_float(old.value, &number)) {
        reply_error(call->reply, "hash value is not a float");
        return;
    }
    struct bytes value = bytes_of(text, command_add_floats(call, number, delta, text));
    if (value.size == 0 || !write_field(call, value))
        return;
    command_notify(call, EVENT_HASH, "hincrbyfloat", call->words[1]);
    reply_value(call->reply, value);
}

const struct command commands_hashes[] = {
    {"HSET", set_fields, "hash", ACCESS_WRITE, .arity = -4, .keys = {KEY(1, "RW update")},
     .flags = WRITE | GROWS | FAST | BY_NAME, .usage = "key field value [field value ...]",
     .summary = "set fields; answers how many are new"},
    {"HMSET", set_fields_silently, "hash", ACCESS_WRITE, .arity = -4, .keys = {KEY(1, "RW update")},
     .flags = WRITE | GROWS | FAST | BY_NAME, .usage = "key field value [field value ...]",
     .summary = "the same as HSET, but answers OK"},
    {"HSETNX", set_new_field, "hash", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | FAST | BY_NAME, .rest_index = 3,
     .usage = "key field value", .summary = "set a field if there is no such field; 1, or 0"},
    {"HGET", get_field, "hash", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key field", .summary = "the value of a field"},
    {"HMGET", get_fields, "hash", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | LONG | BY_NAME, .usage = "key field [field ...]",
     .summary = "the values of several fields"},
    {"HDEL", delete_fields, "hash", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | FAST | BY_NAME, .usage = "key field [field ...]",
     .summary = "delete fields; answers how many there were"},
    {"HEXISTS", has_field, "hash", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key field",
     .summary = "1 if there is such a field, or 0"},
    {"HLEN", count_fields, "hash", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key", .summary = "the number of fields"},
    {"HSTRLEN", measure_field, "hash", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key field",
     .summary = "the size of a field's value in bytes"},
    {"HKEYS", get_names, "hash", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key", .summary = "the names of all fields"},
    {"HVALS", get_values, "hash", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key", .summary = "the values of all fields"},
    {"HGETALL", get_all, "hash", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key",
     .summary = "all fields: each name, and then its value"},
    {"HINCRBY", increment_field, "hash", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW access update")}, .flags = WRITE | GROWS | FAST | BY_NAME,
     .usage = "key field number", .summary = "add to a whole number; answers the sum"},
    {"HINCRBYFLOAT", increment_field_by_float, "hash", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW access update")}, .flags = WRITE | READS_FIRST | GROWS | FAST | BY_NAME,
     .usage = "key field number", .summary = "add to a number; answers the sum"},
    {"HRANDFIELD", get_random, "hash", ACCESS_READ, .arity = -2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key [count [WITHVALUES]]",
     .summary = "random fields; with a count below 0, some can repeat"},
    {"HSCAN", scan_hash, "hash", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key cursor [MATCH glob] [COUNT number]",
     .summary =
         "some fields with their values, and the cursor for the next ones; begins and ends with 0"},
    {0},
};
