/* Commands on several sorted sets: unions, intersections and differences. */
#include "../shared/internal.h"
#include "kv/client/bulk.h"
#include "kv/commands/table.h"
#include "sorted_sets.h"

#include <stdlib.h>

enum outcome { REPLIED, STORED, COUNTED };

/* What a command asks for. */
struct request {
    struct db_algebra algebra;
    enum outcome outcome;
    bool with_scores;
};

/* --- reading the words --------------------------------------------------------------------- */

/* Reads the number of keys from words[index], or replies with an error. */
static bool read_key_count(struct command_call *call, size_t index, size_t *keys)
{
    int64_t count;
    if (!command_integer(call, index, &count))
        return false;
    if (count < 1) {
        char name[COMMAND_NAME_BYTES_MAX + 1] = "";
        bytes_lower(bytes_text(call->command->name), name);
        reply_error(call->reply, "at least 1 input key is needed for '%s' command", name);
        return false;
    }
    if ((uint64_t)count > call->word_count - index - 1) {
        reply_error_syntax(call->reply);
        return false;
    }
    *keys = (size_t)count;
    return true;
}

static bool read_weights(struct command_call *call, size_t index, struct db_algebra *a)
{
    double weight;
    for (size_t i = 0; i < a->count; i++) {
        if (!command_parse_double(call->words[index + i], &weight)) {
            reply_error(call->reply, "weight value is not a float");
            return false;
        }
        db_algebra_weigh(a, i, weight);
    }
    return true;
}

static bool read_aggregate(struct command_call *call, size_t index, struct db_algebra *a)
{
    static const char *const names[] = {
        [DB_SUM] = "SUM", [DB_LEAST] = "MIN", [DB_GREATEST] = "MAX"};
    for (a->aggregate = DB_SUM; a->aggregate <= DB_GREATEST; a->aggregate++) {
        if (command_word_is(call, index, names[a->aggregate]))
            return true;
    }
    reply_error_syntax(call->reply);
    return false;
}

static bool read_limit(struct command_call *call, size_t index, struct db_algebra *a)
{
    if (command_parse_integer(call->words[index], &a->limit) && a->limit >= 0)
        return true;
    reply_error(call->reply, "LIMIT can't be negative");
    return false;
}

/* Reads the options from words[index] on, or replies with an error. */
static bool read_algebra_options(struct command_call *call, size_t index, struct request *r)
{
    struct db_algebra *a = &r->algebra;
    bool counts = r->outcome == COUNTED, weighs = a->operation != DB_DIFFERENCE && !counts,
         valid = true;
    while (valid && index < call->word_count) {
        size_t left = call->word_count - index, words = 2;
        if (weighs && left > a->count && command_word_is(call, index, "WEIGHTS")) {
            valid = read_weights(call, index + 1, a);
            words = 1 + a->count;
        } else if (weighs && left >= 2 && command_word_is(call, index, "AGGREGATE")) {
            valid = read_aggregate(call, index + 1, a);
        } else if (r->outcome == REPLIED && command_word_is(call, index, "WITHSCORES")) {
            r->with_scores = true;
            words = 1;
        } else if (counts && left >= 2 && command_word_is(call, index, "LIMIT")) {
            valid = read_limit(call, index + 1, a);
        } else {
            reply_error_syntax(call->reply);
            valid = false;
        }
        index += words;
    }
    return valid;
}

/* --- commands ------------------------------------------------------------------------------ */

static int compare_scored(const void *one, const void *other)
{
    const struct scored *a = one, *b = other;
    return a->score != b->score ? (a->score > b->score) - (a->score < b->score)
                                : bytes_compare(a->name, b->name);
}

static void reply_found(struct command_call *call, const struct request *r)
{
    const struct db_algebra *a = &r->algebra;
    struct reply_mark begin = reply_mark(call->reply);
    size_t count = scored_count(&a->found);
    struct element_form form = reply_members(call->reply, count, r->with_scores);
    for (size_t i = 0; i < count; i++) {
        const struct scored *member = scored_list(&a->found) + i;
        form.reply(call->reply, &(struct db_element){member->name, .score = member->score});
        if (command_refuse_long_reply(call, &begin))
            return;
    }
}

static void finish(struct command_call *call, struct request *r)
{
    struct db_algebra *a = &r->algebra;
    size_t count = scored_count(&a->found);
    if (r->outcome == COUNTED) {
        reply_number(call->reply, (int64_t)count);
    } else if (r->outcome == STORED) {
        command_store_found(call, a);
    } else if (!bulk_fits_scratch(call->clients, buffer_size(&a->found))) { /* for qsort() */
        bulk_refuse_scratch(call);
    } else {
        if (count > 1)
            qsort(scored_list(&a->found), count, sizeof(struct scored), compare_scored);
        reply_found(call, r);
    }
}

static void run(struct command_call *call, enum db_operation operation, enum outcome outcome)
{
    struct request r = {.algebra = {.operation = operation, .takes_sorted = true},
                        .outcome = outcome};
    size_t index = outcome == STORED ? 2 : 1, keys;
    if (!read_key_count(call, index, &keys))
        return;
    if (db_algebra_begin(call, &r.algebra, index + 1, keys) &&
        read_algebra_options(call, index + 1 + keys, &r) && db_algebra_operate(call, &r.algebra))
        finish(call, &r);
    db_algebra_end(call, &r.algebra);
}

static void cmd_zunion(struct command_call *call)
{
    run(call, DB_UNION, REPLIED);
}

static void cmd_zinter(struct command_call *call)
{
    run(call, DB_INTERSECTION, REPLIED);
}

static void cmd_zdiff(struct command_call *call)
{
    run(call, DB_DIFFERENCE, REPLIED);
}

static void cmd_zunionstore(struct command_call *call)
{
    run(call, DB_UNION, STORED);
}

static void cmd_zinterstore(struct command_call *call)
{
    run(call, DB_INTERSECTION, STORED);
}

static void cmd_zdiffstore(struct command_call *call)
{
    run(call, DB_DIFFERENCE, STORED);
}

static void cmd_zintercard(struct command_call *call)
{
    run(call, DB_INTERSECTION, COUNTED);
}

const struct command commands_sorted_algebra[] = {
    {"ZUNION", cmd_zunion, "sorted-set", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage =
         "numkeys key [key ...] [WEIGHTS number [number ...]] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
     .summary = "Returns the union of sorted sets, with combined scores."},
    {"ZUNIONSTORE", cmd_zunionstore, "sorted-set", ACCESS_WRITE, .arity = -4,
     .keys = {KEY(1, "OW update"), KEYS_AFTER_COUNT(2, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW,
     .usage = "new-key numkeys key [key ...] [WEIGHTS number [number ...]] [AGGREGATE SUM|MIN|MAX]",
     .summary = "Stores the union of sorted sets, and returns its size.",
     .claims = claims_of_store},
    {"ZINTER", cmd_zinter, "sorted-set", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage =
         "numkeys key [key ...] [WEIGHTS number [number ...]] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
     .summary = "Returns the intersection of sorted sets, with combined scores."},
    {"ZINTERSTORE", cmd_zinterstore, "sorted-set", ACCESS_WRITE, .arity = -4,
     .keys = {KEY(1, "OW update"), KEYS_AFTER_COUNT(2, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW,
     .usage = "new-key numkeys key [key ...] [WEIGHTS number [number ...]] [AGGREGATE SUM|MIN|MAX]",
     .summary = "Stores the intersection of sorted sets, and returns its size.",
     .claims = claims_of_store},
    {"ZINTERCARD", cmd_zintercard, "sorted-set", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(1, "RO access")}, .flags = READONLY | SLOW,
     .usage = "numkeys key [key ...] [LIMIT number]",
     .summary = "Counts the members of the intersection of sorted sets, up to a limit."},
    {"ZDIFF", cmd_zdiff, "sorted-set", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "numkeys key [key ...] [WITHSCORES]",
     .summary = "Returns the members of the first sorted set that are in none of the others."},
    {"ZDIFFSTORE", cmd_zdiffstore, "sorted-set", ACCESS_WRITE, .arity = -4,
     .keys = {KEY(1, "OW update"), KEYS_AFTER_COUNT(2, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "new-key numkeys key [key ...]",
     .summary = "Stores the difference of sorted sets, and returns its size.",
     .claims = claims_of_store},
    {},
};
