/* Commands on several sets: intersections, unions and differences. */
#include "../shared/collections.h"
#include "kv/commands/table.h"

static void reply_found(struct command_call *call, struct db_algebra *a)
{
    struct reply_mark begin = reply_mark(call->reply);
    reply_set(call->reply, scored_count(&a->found));
    for (size_t i = 0; i < scored_count(&a->found); i++) {
        reply_key(call->reply, scored_list(&a->found)[i].name);
        if (command_refuse_long_reply(call, &begin))
            return;
    }
}

static void reply_count(struct command_call *call, struct db_algebra *a)
{
    reply_number(call->reply, (int64_t)scored_count(&a->found));
}

/* Which sets a command combines, and what it does with the result. */
struct combination {
    enum db_operation operation;
    void (*finish)(struct command_call *call, struct db_algebra *a);
    size_t first, count; /* the words with the keys */
    int64_t limit;
};

static void combine(struct command_call *call, const struct combination *c)
{
    struct db_algebra a = {
        .operation = c->operation, .is_listed = c->finish != reply_count, .limit = c->limit};
    if (db_algebra_begin(call, &a, c->first, c->count) && db_algebra_operate(call, &a))
        c->finish(call, &a);
    db_algebra_end(call, &a);
}

static void combine_and_reply(struct command_call *call, enum db_operation operation)
{
    combine(call, &(struct combination){operation, reply_found, 1, call->word_count - 1, 0});
}

static void combine_and_store(struct command_call *call, enum db_operation operation)
{
    combine(call,
            &(struct combination){operation, command_store_found, 2, call->word_count - 2, 0});
}

/* --- commands -------------------------------------------------------------------------------- */

static void cmd_sinter(struct command_call *call)
{
    combine_and_reply(call, DB_INTERSECTION);
}

static void cmd_sunion(struct command_call *call)
{
    combine_and_reply(call, DB_UNION);
}

static void cmd_sdiff(struct command_call *call)
{
    combine_and_reply(call, DB_DIFFERENCE);
}

static void cmd_sinterstore(struct command_call *call)
{
    combine_and_store(call, DB_INTERSECTION);
}

static void cmd_sunionstore(struct command_call *call)
{
    combine_and_store(call, DB_UNION);
}

static void cmd_sdiffstore(struct command_call *call)
{
    combine_and_store(call, DB_DIFFERENCE);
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

static void cmd_sintercard(struct command_call *call)
{
    int64_t keys, limit;
    if (read_intersection(call, &keys, &limit))
        combine(call, &(struct combination){DB_INTERSECTION, reply_count, 2, (size_t)keys, limit});
}

const struct command commands_set_algebra[] = {
    {"SINTER", cmd_sinter, "set", ACCESS_READ, .arity = -2, .keys = {KEYS(1, -1, 1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key [key ...]",
     .summary = "Returns the intersection of sets."},
    {"SINTERCARD", cmd_sintercard, "set", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(1, "RO access")}, .flags = READONLY | SLOW,
     .usage = "numkeys key [key ...] [LIMIT number]",
     .summary = "Counts the members of the intersection of sets, up to a limit."},
    {"SINTERSTORE", cmd_sinterstore, "set", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "OW update"), KEYS(2, -1, 1, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "new-key key [key ...]",
     .summary = "Stores the intersection of sets, and returns its size.",
     .claims = claims_of_store},
    {"SUNION", cmd_sunion, "set", ACCESS_READ, .arity = -2, .keys = {KEYS(1, -1, 1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key [key ...]",
     .summary = "Returns the union of sets."},
    {"SUNIONSTORE", cmd_sunionstore, "set", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "OW update"), KEYS(2, -1, 1, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "new-key key [key ...]",
     .summary = "Stores the union of sets, and returns its size.", .claims = claims_of_store},
    {"SDIFF", cmd_sdiff, "set", ACCESS_READ, .arity = -2, .keys = {KEYS(1, -1, 1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key [key ...]",
     .summary = "Returns the members of the first set that are in none of the others."},
    {"SDIFFSTORE", cmd_sdiffstore, "set", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "OW update"), KEYS(2, -1, 1, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "new-key key [key ...]",
     .summary = "Stores the difference of sets, and returns its size.", .claims = claims_of_store},
    {},
};
