/* Commands on one sorted set.  */
#include "sorted_sets.h"
#include "../shared/internal.h"
#include "kv/base/decimal.h"
#include "kv/commands/table.h"

/* --- reading ------------------------------------------------------------------------------- */

/* Finds the members of words[1] to read them, or replies with an error. */
static bool read_members(struct command_call *call, struct db_elements *set)
{
    return db_elements_read(call, call->words[1], DB_ZSET, set);
}

static void reply_score_of(struct command_call *call, struct db_elements *set, struct bytes name)
{
    struct db_element member;
    if (db_elements_get(set, name, &member))
        reply_double(call->reply, member.score);
    else
        reply_missing(call->reply);
}

static void cmd_zscore(struct command_call *call)
{
    struct db_elements set;
    if (read_members(call, &set))
        reply_score_of(call, &set, call->words[2]);
}

static void cmd_zmscore(struct command_call *call)
{
    struct db_elements set;
    if (!read_members(call, &set))
        return;
    reply_list(call->reply, call->word_count - 2);
    for (size_t i = 2; i < call->word_count; i++)
        reply_score_of(call, &set, call->words[i]);
}

static void cmd_zcard(struct command_call *call)
{
    struct db_elements set;
    if (read_members(call, &set))
        reply_number(call->reply, (int64_t)db_elements_count(&set));
}

static void reply_rank(struct command_call *call, bool reverse)
{
    struct db_elements set;
    struct db_element member;
    bool with_score = call->word_count > 3;
    if (call->word_count > 4) {
        command_refuse_arity(call);
        return;
    }
    if (with_score && !command_word_is(call, 3, "WITHSCORE")) {
        reply_error_syntax(call->reply);
        return;
    }
    if (!read_members(call, &set))
        return;
    if (!db_elements_get(&set, call->words[2], &member)) {
        (with_score ? reply_missing_list : reply_missing)(call->reply);
        return;
    }
    uint64_t rank = db_zset_before(&set, member.score, call->words[2]);
    if (with_score)
        reply_list(call->reply, 2);
    reply_number(call->reply, (int64_t)(reverse ? db_elements_count(&set) - 1 - rank : rank));
    if (with_score)
        reply_double(call->reply, member.score);
}

static void cmd_zrank(struct command_call *call)
{
    reply_rank(call, false);
}

static void cmd_zrevrank(struct command_call *call)
{
    reply_rank(call, true);
}

/* --- some of the members ------------------------------------------------------------------- */

void reply_scored_member(struct reply *r, const struct db_element *member)
{
    reply_key(r, member->name);
    reply_double(r, member->score);
}

/* A scan has scores as strings, also in RESP3. */
static void reply_scanned(struct reply *r, const struct db_element *member)
{
    uint8_t digits[DECIMAL_BYTES_MAX];
    reply_key(r, member->name);
    reply_value(r, bytes_of(digits, decimal_print(member->score, digits)));
}

void reply_nested_member(struct reply *r, const struct db_element *member)
{
    reply_list(r, 2);
    reply_scored_member(r, member);
}

static const struct random_forms WITH_SCORES = {
    "WITHSCORES", {reply_scored_member, 2}, {reply_nested_member, 1}};

struct element_form reply_members(struct reply *r, uint64_t count, bool with_scores)
{
    struct element_form form = {reply_element_name, 1};
    if (with_scores)
        form = r->form == REPLY_RESP3 ? WITH_SCORES.nested : WITH_SCORES.pairs;
    reply_list(r, count * form.width);
    return form;
}

static void cmd_zrandmember(struct command_call *call)
{
    command_random(call, DB_ZSET, &WITH_SCORES);
}

static void cmd_zscan(struct command_call *call)
{
    command_scan_elements(call, DB_ZSET, &(struct element_form){reply_scanned, 2});
}

/* --- adding -------------------------------------------------------------------------------- */

static bool begins_with_digit(struct bytes word)
{
    return word.size > 0 && word.data[0] >= '0' && word.data[0] <= '9';
}

unsigned sorted_set_options(const struct command_call *call, unsigned known, size_t *index)
{
    static const char *const names[] = {"NX", "XX", "CH", "GT", "LT", "INCR"};
    unsigned options = 0, found;
    if (*index < call->word_count && begins_with_digit(call->words[*index]))
        return 0;
    do {
        found = 0;
        for (unsigned i = 0; i < sizeof names / sizeof names[0]; i++) {
            if ((known >> i & 1) != 0 && *index < call->word_count &&
                command_word_is(call, *index, names[i]))
                found = 1u << i;
        }
        *index += found != 0;
        options |= found;
    } while (found != 0);
    return options;
}

/* old: NULL = the member is new. */
static bool options_allow(unsigned options, const struct db_element *old, double score)
{
    if (old == nullptr)
        return (options & ADDING_OLD) == 0;
    score += (options & ADDING_INCREMENTS) != 0 ? old->score : 0;
    return (options & ADDING_NEW) == 0 &&
           !((options & ADDING_GREATER) != 0 && score <= old->score) &&
           !((options & ADDING_LESS) != 0 && score >= old->score);
}

static void add_all(struct db_elements *set, unsigned options, const struct buffer *list)
{
    struct command_call *call = set->call;
    struct db_element old;
    int64_t added = 0, changed = 0;
    bool increments = (options & ADDING_INCREMENTS) != 0, allowed = false;
    double sum = 0;
    for (size_t i = 0; i < scored_count(list); i++) {
        struct scored m = scored_list(list)[i];
        bool found = db_elements_get(set, m.name, &old);
        allowed = options_allow(options, found ? &old : nullptr, m.score);
        if (!allowed)
            continue;
        if (increments ? !db_zset_add(set, m.name, m.score, found ? &old : nullptr, &sum)
                       : !db_zset_put(set, m.name, m.score, found ? &old : nullptr))
            return;
        added += !found;
        changed += found && m.score + (increments ? old.score : 0) != old.score;
    }
    if (added + changed > 0)
        command_notify(call, EVENT_SORTED, increments ? "zincr" : "zadd", set->key);
    if (!increments)
        reply_number(call->reply, (options & ADDING_COUNTS_CHANGES) != 0 ? added + changed : added);
    else if (allowed)
        reply_double(call->reply, sum);
    else
        reply_missing(call->reply);
}

void sorted_set_add(struct command_call *call, unsigned options, struct buffer *list, size_t step)
{
    struct db_elements set;
    bool reads_first = (options & (ADDING_NEW | ADDING_OLD | ADDING_GREATER | ADDING_LESS)) != 0;
    if (buffer_failed(list))
        reply_error(call->reply, "out of memory; nothing was written");
    else if (!(reads_first && command_refuse_rmw(call)) &&
             db_elements_open(call, call->words[1], DB_ZSET, &set) &&
             db_elements_admit(&set, call->word_count - 1 - (scored_count(list) - 1) * step, step))
        add_all(&set, options, list);
    buffer_close(list);
}

static bool options_fit(struct command_call *call, unsigned options, size_t words)
{
    bool is_new = (options & ADDING_NEW) != 0, greater = (options & ADDING_GREATER) != 0,
         less = (options & ADDING_LESS) != 0;
    if (words == 0 || words % 2 != 0)
        reply_error_syntax(call->reply);
    else if (is_new && (options & ADDING_OLD) != 0)
        reply_error(call->reply, "XX and NX options at the same time are not compatible");
    else if (is_new + greater + less > 1)
        reply_error(call->reply, "GT, LT, and/or NX options at the same time are not compatible");
    else if ((options & ADDING_INCREMENTS) != 0 && words > 2)
        reply_error(call->reply, "INCR option supports a single increment-element pair");
    else
        return true;
    return false;
}

/* Adds the members from words[2] on: options, and then scores and names. */
static void add_words(struct command_call *call, unsigned options)
{
    struct buffer list;
    double score;
    size_t index = 2;
    options |= sorted_set_options(call, ~0u, &index);
    if (!options_fit(call, options, call->word_count - index))
        return;
    buffer_init(&list, db_allocator(call));
    for (; index < call->word_count; index += 2) {
        if (!command_double(call, index, &score)) {
            buffer_close(&list);
            return;
        }
        scored_add(&list, call->words[index + 1], score);
    }
    sorted_set_add(call, options, &list, 2);
}

static void cmd_zadd(struct command_call *call)
{
    add_words(call, 0);
}

static void cmd_zincrby(struct command_call *call)
{
    add_words(call, ADDING_INCREMENTS); /* Redis takes the options of ZADD, too */
}

static void cmd_zrem(struct command_call *call)
{
    command_remove_words(call, DB_ZSET, EVENT_SORTED, "zrem");
}

const struct command commands_sorted_sets[] = {
    {"ZADD", cmd_zadd, "sorted-set", ACCESS_WRITE, .arity = -4, .keys = {KEY(1, "RW update")},
     .flags = WRITE | GROWS | FAST | BY_NAME | COMMAND_NAME_LAST,
     .usage = "key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]",
     .summary = "Adds members to a sorted set, or changes their scores.", .claims = claims_of_zadd},
    {"ZINCRBY", cmd_zincrby, "sorted-set", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW access update")},
     .flags = WRITE | GROWS | FAST | BY_NAME | COMMAND_NAME_LAST, .usage = "key number member",
     .summary = "Adds to the score of a member, and returns the new score."},
    {"ZREM", cmd_zrem, "sorted-set", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | FAST | BY_NAME, .usage = "key member [member ...]",
     .summary = "Removes members from a sorted set, and returns how many existed."},
    {"ZSCORE", cmd_zscore, "sorted-set", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key member",
     .summary = "Returns the score of a member."},
    {"ZMSCORE", cmd_zmscore, "sorted-set", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key member [member ...]",
     .summary = "Returns the scores of several members."},
    {"ZCARD", cmd_zcard, "sorted-set", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key", .summary = "Counts the members of a sorted set."},
    {"ZRANK", cmd_zrank, "sorted-set", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST, .usage = "key member [WITHSCORE]",
     .summary = "Returns the rank of a member. The lowest score has rank 0."},
    {"ZREVRANK", cmd_zrevrank, "sorted-set", ACCESS_READ, .arity = -3,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | FAST, .usage = "key member [WITHSCORE]",
     .summary = "Returns the rank of a member. The highest score has rank 0."},
    {"ZRANDMEMBER", cmd_zrandmember, "sorted-set", ACCESS_READ, .arity = -2,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key [count [WITHSCORES]]",
     .summary = "Returns random members of a sorted set. A negative count allows repeats."},
    {"ZSCAN", cmd_zscan, "sorted-set", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key cursor [MATCH glob] [COUNT number]",
     .summary = "Iterates over a sorted set. The first and the last cursor are 0."},
    {},
};
