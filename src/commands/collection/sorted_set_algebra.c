/* Commands on several sorted sets: unions, intersections and differences. A plain set counts as a sorted one in which
 * all scores are 1. */
#include "../shared/internal.h"
#include "kv/client/clients.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "merging.h"
#include "sorted_sets.h"

#include <stdlib.h>

enum operation { UNION, INTERSECTION, DIFFERENCE };
enum aggregate { SUM, LEAST, GREATEST };
enum outcome { REPLIED, STORED, COUNTED };

struct source {
    struct merged set; /* must be the first field */
    double weight;
};

struct algebra {
    enum operation operation;
    enum outcome outcome;
    enum aggregate aggregate;
    bool with_scores;
    int64_t limit; /* for counting; 0 = none */
    struct source *sources;
    size_t count;
    struct buffer found; /* struct scored */
};

/* --- reading the words --------------------------------------------------------------------- */

/* Finds the sources, whose number is words[index], or replies with an error. */
static bool find_sources(struct command_call *call, size_t index, struct algebra *a)
{
    int64_t count;
    struct record rec;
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
    a->count = (size_t)count;
    a->sources = allocator_zalloc(call->replica->allocator, a->count * sizeof a->sources[0]);
    if (a->sources == NULL)
        reply_error(call->reply, "out of memory");
    for (size_t i = 0; a->sources != NULL && i < a->count; i++) {
        struct bytes key = call->words[index + 1 + i];
        bool plain = command_look(call, key, &rec) && rec.holds == RECORD_MEMBER;
        struct source *source = &a->sources[i];
        if (!command_read_parts(call, key, plain ? RECORD_MEMBER : RECORD_SCORE,
                                &source->set.parts))
            return false;
        parts_count(&source->set.parts);
        source->set.number = i;
        source->weight = 1;
    }
    return a->sources != NULL;
}

static bool read_weights(struct command_call *call, size_t index, struct algebra *a)
{
    for (size_t i = 0; i < a->count; i++) {
        if (!command_parse_double(call->words[index + i], &a->sources[i].weight)) {
            reply_error(call->reply, "weight value is not a float");
            return false;
        }
    }
    return true;
}

static bool read_aggregate(struct command_call *call, size_t index, struct algebra *a)
{
    static const char *const names[] = {[SUM] = "SUM", [LEAST] = "MIN", [GREATEST] = "MAX"};
    for (a->aggregate = SUM; a->aggregate <= GREATEST; a->aggregate++) {
        if (command_word_is(call, index, names[a->aggregate]))
            return true;
    }
    reply_error_syntax(call->reply);
    return false;
}

static bool read_limit(struct command_call *call, size_t index, struct algebra *a)
{
    if (command_parse_integer(call->words[index], &a->limit) && a->limit >= 0)
        return true;
    reply_error(call->reply, "LIMIT can't be negative");
    return false;
}

/* Reads the options from words[index] on, or replies with an error. */
static bool read_options(struct command_call *call, size_t index, struct algebra *a)
{
    bool counts = a->outcome == COUNTED, weighs = a->operation != DIFFERENCE && !counts,
         valid = true;
    while (valid && index < call->word_count) {
        size_t left = call->word_count - index, words = 2;
        if (weighs && left > a->count && command_word_is(call, index, "WEIGHTS")) {
            valid = read_weights(call, index + 1, a);
            words = 1 + a->count;
        } else if (weighs && left >= 2 && command_word_is(call, index, "AGGREGATE")) {
            valid = read_aggregate(call, index + 1, a);
        } else if (a->outcome == REPLIED && command_word_is(call, index, "WITHSCORES")) {
            a->with_scores = true;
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

/* --- scores -------------------------------------------------------------------------------- */

static double score_in(const struct source *source, const struct part *member)
{
    return source->set.parts.kind == RECORD_MEMBER ? 1 : score_read(member->value);
}

/* The product and the sum of infinite numbers may be none. Then they are 0. */
static double number_or_zero(double number)
{
    return __builtin_isnan(number) ? 0 : number;
}

static void add_score(enum aggregate aggregate, double *to, double score)
{
    if (aggregate == SUM)
        *to = number_or_zero(*to + score);
    else if (aggregate == LEAST ? score < *to : score > *to)
        *to = score;
}

/* --- operations ---------------------------------------------------------------------------- */

/* Returns the member that was found last if it has this name, or NULL. */
static struct scored *found_before(const struct algebra *a, struct bytes name)
{
    size_t count = scored_count(&a->found);
    struct scored *last = count > 0 ? scored_list(&a->found) + count - 1 : NULL;
    return last != NULL && bytes_equal(last->name, name) ? last : NULL;
}

/* Merges all sources: for members that any of them has, or for those that only the first one has. */
static void merge(struct algebra *a, struct merging *m)
{
    struct merged *next;
    for (size_t i = 0; i < a->count; i++)
        merging_add(m, &a->sources[i].set);
    while ((next = merging_next(m)) != NULL && !buffer_failed(&a->found)) {
        const struct source *source = (const struct source *)next;
        struct scored *same = found_before(a, next->member.name);
        double score = number_or_zero(source->weight * score_in(source, &next->member));
        if (same == NULL && (a->operation == UNION || next->number == 0))
            scored_add(&a->found, next->member.name, score);
        else if (same != NULL && a->operation == UNION)
            add_score(a->aggregate, &same->score, score);
        else if (same != NULL)
            buffer_truncate(&a->found, buffer_size(&a->found) - sizeof *same);
    }
}

static bool merge_sources(struct command_call *call, struct algebra *a)
{
    struct merging m;
    bool begun = merging_init(&m, call->replica->allocator, a->count);
    if (begun)
        merge(a, &m);
    merging_end(&m, call->replica->allocator);
    return begun;
}

/* Adds the members of the first source that all others have, or that none of them has. */
static void look_up(struct algebra *a)
{
    bool wanted = a->operation == INTERSECTION;
    struct part member, other;
    struct parts_walk w = parts_walk(&a->sources[0].set.parts, 0);
    while (parts_next(&w, &member) && !buffer_failed(&a->found)) {
        double score = number_or_zero(a->sources[0].weight * score_in(a->sources, &member));
        size_t i = 1;
        for (; i < a->count && parts_find(&a->sources[i].set.parts, member.name, &other) == wanted;
             i++) {
            if (wanted)
                add_score(a->aggregate, &score,
                          a->sources[i].weight * score_in(&a->sources[i], &other));
        }
        if (i == a->count)
            scored_add(&a->found, member.name, score);
        if (a->limit > 0 && scored_count(&a->found) == (uint64_t)a->limit)
            return;
    }
}

static int compare_sizes(const void *one, const void *other)
{
    const struct merged *a = one, *b = other;
    uint64_t first = a->parts.count, second = b->parts.count;
    return first != second ? (first > second) - (first < second)
                           : (a->number > b->number) - (a->number < b->number);
}

/* The smallest sources come first, also because Redis adds up the scores in this order. */
static void sort_sources(struct algebra *a)
{
    qsort(a->sources, a->count, sizeof a->sources[0], compare_sizes);
    for (size_t i = 0; i < a->count; i++)
        a->sources[i].set.number = i;
}

static int compare_scored(const void *one, const void *other)
{
    const struct scored *a = one, *b = other;
    return a->score != b->score ? (a->score > b->score) - (a->score < b->score)
                                : bytes_compare(a->name, b->name);
}

/* Returns whether merging all sources takes less than looking for each member of the first one in all others. */
static bool merging_is_faster(const struct algebra *a)
{
    uint64_t all = 0;
    for (size_t i = 0; i < a->count; i++)
        all += a->sources[i].set.parts.count;
    return a->sources[0].set.parts.count * a->count / 2 > all;
}

static bool operate(struct command_call *call, struct algebra *a)
{
    bool done = true;
    if (a->operation != DIFFERENCE)
        sort_sources(a);
    if (a->operation == UNION || (a->operation == DIFFERENCE && merging_is_faster(a)))
        done = merge_sources(call, a);
    else
        look_up(a);
    if (done && !buffer_failed(&a->found))
        return true;
    reply_error(call->reply, "out of memory");
    return false;
}

/* --- commands ------------------------------------------------------------------------------ */

static void reply_found(struct command_call *call, const struct algebra *a)
{
    struct reply_mark begin = reply_mark(call->reply);
    size_t count = scored_count(&a->found);
    reply_scored_list(call->reply, count, a->with_scores);
    for (size_t i = 0; i < count; i++) {
        const struct scored *member = scored_list(&a->found) + i;
        reply_scored(call->reply, member->name, member->score, a->with_scores);
        if (command_refuse_long_reply(call, &begin))
            return;
    }
}

static void finish(struct command_call *call, const struct algebra *a)
{
    size_t count = scored_count(&a->found);
    if (a->outcome == COUNTED) {
        reply_number(call->reply, (int64_t)count);
    } else if (a->outcome == STORED) {
        sorted_set_store(call, call->words[1], &a->found);
    } else {
        if (count > 1)
            qsort(scored_list(&a->found), count, sizeof(struct scored), compare_scored);
        reply_found(call, a);
    }
}

static void run(struct command_call *call, enum operation operation, enum outcome outcome)
{
    struct algebra a = {.operation = operation, .outcome = outcome};
    size_t index = outcome == STORED ? 2 : 1;
    buffer_init(&a.found, call->replica->allocator);
    if (find_sources(call, index, &a) && read_options(call, index + 1 + a.count, &a) &&
        operate(call, &a))
        finish(call, &a);
    buffer_close(&a.found);
    allocator_free(call->replica->allocator, a.sources);
}

static void get_union(struct command_call *call)
{
    run(call, UNION, REPLIED);
}

static void get_intersection(struct command_call *call)
{
    run(call, INTERSECTION, REPLIED);
}

static void get_difference(struct command_call *call)
{
    run(call, DIFFERENCE, REPLIED);
}

static void store_union(struct command_call *call)
{
    run(call, UNION, STORED);
}

static void store_intersection(struct command_call *call)
{
    run(call, INTERSECTION, STORED);
}

static void store_difference(struct command_call *call)
{
    run(call, DIFFERENCE, STORED);
}

static void count_intersection(struct command_call *call)
{
    run(call, INTERSECTION, COUNTED);
}

#define READ  (COMMAND_READONLY | COMMAND_SLOW)
#define LONG  (READ | COMMAND_LONG)
#define STORE (COMMAND_WRITE | COMMAND_SLOW | COMMAND_READS_FIRST | COMMAND_GROWS)

const struct command commands_sorted_algebra[] = {
    {"ZUNION", get_union, ACCESS_READ, -3, 0, 0, 0, LONG, 0, "sorted-set",
     "numkeys key [key ...] [WEIGHTS number [number ...]] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
     "the members that any of these sets has, with the sums of their scores", .key_number = 1},
    {"ZUNIONSTORE", store_union, ACCESS_WRITE, -4, 1, 1, 1, STORE, 0, "sorted-set",
     "new-key numkeys key [key ...] [WEIGHTS number [number ...]] [AGGREGATE SUM|MIN|MAX]",
     "write the result of ZUNION as a sorted set; answers its size", .key_number = 2},
    {"ZINTER", get_intersection, ACCESS_READ, -3, 0, 0, 0, LONG, 0, "sorted-set",
     "numkeys key [key ...] [WEIGHTS number [number ...]] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
     "the members that all of these sets have, with the sums of their scores", .key_number = 1},
    {"ZINTERSTORE", store_intersection, ACCESS_WRITE, -4, 1, 1, 1, STORE, 0, "sorted-set",
     "new-key numkeys key [key ...] [WEIGHTS number [number ...]] [AGGREGATE SUM|MIN|MAX]",
     "write the result of ZINTER as a sorted set; answers its size", .key_number = 2},
    {"ZINTERCARD", count_intersection, ACCESS_READ, -3, 0, 0, 0, READ, 0, "sorted-set",
     "numkeys key [key ...] [LIMIT number]",
     "how many members all of these sets have; stops counting at the limit", .key_number = 1},
    {"ZDIFF", get_difference, ACCESS_READ, -3, 0, 0, 0, LONG, 0, "sorted-set",
     "numkeys key [key ...] [WITHSCORES]", "the members of the first set that no other one has",
     .key_number = 1},
    {"ZDIFFSTORE", store_difference, ACCESS_WRITE, -4, 1, 1, 1, STORE, 0, "sorted-set",
     "new-key numkeys key [key ...]", "write the result of ZDIFF as a sorted set; answers its size",
     .key_number = 2},
    {0},
};
