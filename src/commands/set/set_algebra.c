/* Commands on several sets: intersections, unions and differences. */
#include "../shared/internal.h"
#include "../zset/algebra.h"
#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/elements.h"
#include "kv/db/key.h"

static void reply_found(struct command_call *call, const struct buffer *found)
{
    struct reply_mark begin = reply_mark(call->reply);
    reply_set(call->reply, scored_count(found));
    for (size_t i = 0; i < scored_count(found); i++) {
        reply_key(call->reply, scored_list(found)[i].name);
        if (command_refuse_long_reply(call, &begin))
            return;
    }
}

/* Writes the members as a new set in words[1], or replies with an error. */
static bool write_set(struct command_call *call, const struct buffer *found)
{
    struct buffer copy;
    struct bytes key = call->words[1], rest, name;
    buffer_init(&copy, call->replica->allocator);
    for (size_t i = 0; i < scored_count(found); i++)
        copied_add(&copy, scored_list(found)[i].name);
    if (buffer_failed(&copy))
        reply_error(call->reply, "out of memory; nothing was written");
    rest = buffer_bytes(&copy);
    bool written =
        !buffer_failed(&copy) &&
        command_admits_parts(call, key, rest.size + scored_count(found) * PARTS_HEAD_BYTES) &&
        command_begin_parts(call, key);
    while (written && copied_next(&rest, &name))
        written = command_put_part(call, key, RECORD_MEMBER, name, bytes_of(NULL, 0));
    buffer_close(&copy);
    if (written)
        command_notify_by_name(call, EVENT_SET, key);
    return written;
}

static void store_found(struct command_call *call, const struct buffer *found)
{
    bool written = scored_count(found) > 0 ? write_set(call, found)
                                           : command_store_nothing(call, call->words[1]);
    if (written)
        reply_number(call->reply, (int64_t)scored_count(found));
}

static void reply_count(struct command_call *call, const struct buffer *found)
{
    reply_number(call->reply, (int64_t)scored_count(found));
}

/* Which sets a command combines, and what it does with the result. */
struct combination {
    enum operation operation;
    void (*finish)(struct command_call *call, const struct buffer *found);
    size_t first, count; /* the words with the keys */
    int64_t limit;
};

static void combine(struct command_call *call, const struct combination *c)
{
    struct algebra a = {.operation = c->operation, .limit = c->limit};
    if (algebra_begin(call, &a, c->first, c->count) && algebra_operate(call, &a))
        c->finish(call, &a.found);
    algebra_end(call, &a);
}

static void combine_and_reply(struct command_call *call, enum operation operation)
{
    combine(call, &(struct combination){operation, reply_found, 1, call->word_count - 1, 0});
}

static void combine_and_store(struct command_call *call, enum operation operation)
{
    combine(call, &(struct combination){operation, store_found, 2, call->word_count - 2, 0});
}

/* --- commands -------------------------------------------------------------------------------- */

static void get_intersection(struct command_call *call)
{
    combine_and_reply(call, INTERSECTION);
}

static void get_union(struct command_call *call)
{
    combine_and_reply(call, UNION);
}

static void get_difference(struct command_call *call)
{
    combine_and_reply(call, DIFFERENCE);
}

static void store_intersection(struct command_call *call)
{
    combine_and_store(call, INTERSECTION);
}

static void store_union(struct command_call *call)
{
    combine_and_store(call, UNION);
}

static void store_difference(struct command_call *call)
{
    combine_and_store(call, DIFFERENCE);
}

/* Reads the numbers of SINTERCARD, or replies with an error. limit: 0 = none. */
static bool read_intersection(struct command_call *call, int64_t *keys, int64_t *limit)
{
    *limit = 0;
    if (!command_parse_integer(call->words[1], keys) || *keys < 1) {
        reply_error(call->reply, "numkeys should be greater than 0");
        return false;
    }
    if ((uint64_t)*keys > call->word_count - 2) {
        reply_error(call->reply, "Number of keys can't be greater than number of args");
        return false;
    }
    for (size_t i = 2 + (size_t)*keys; i < call->word_count; i += 2) {
        if (!command_word_is(call, i, "LIMIT") || i + 1 == call->word_count) {
            reply_error_syntax(call->reply);
            return false;
        }
        if (!command_parse_integer(call->words[i + 1], limit) || *limit < 0) {
            reply_error(call->reply, "LIMIT can't be negative");
            return false;
        }
    }
    return true;
}

static void count_intersection(struct command_call *call)
{
    int64_t keys, limit;
    if (read_intersection(call, &keys, &limit))
        combine(call, &(struct combination){INTERSECTION, reply_count, 2, (size_t)keys, limit});
}

const struct command commands_set_algebra[] = {
    {"SINTER", get_intersection, "set", ACCESS_READ, .arity = -2,
     .keys = {KEYS(1, -1, 1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key [key ...]", .summary = "the members that all of these sets have"},
    {"SINTERCARD", count_intersection, "set", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(1, "RO access")}, .flags = READONLY | SLOW,
     .usage = "numkeys key [key ...] [LIMIT number]",
     .summary = "how many members all of these sets have; stops counting at the limit"},
    {"SINTERSTORE", store_intersection, "set", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "RW update"), KEYS(2, -1, 1, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "new-key key [key ...]",
     .summary = "write the result of SINTER as a set; answers its size"},
    {"SUNION", get_union, "set", ACCESS_READ, .arity = -2, .keys = {KEYS(1, -1, 1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key [key ...]",
     .summary = "the members that any of these sets has"},
    {"SUNIONSTORE", store_union, "set", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "OW update"), KEYS(2, -1, 1, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "new-key key [key ...]",
     .summary = "write the result of SUNION as a set; answers its size"},
    {"SDIFF", get_difference, "set", ACCESS_READ, .arity = -2,
     .keys = {KEYS(1, -1, 1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key [key ...]", .summary = "the members of the first set that no other one has"},
    {"SDIFFSTORE", store_difference, "set", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "OW update"), KEYS(2, -1, 1, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "new-key key [key ...]",
     .summary = "write the result of SDIFF as a set; answers its size"},
    {0},
};
