/* Commands on one sorted set. Each member is a part of the key (RECORD_SCORE), whose value is its score. */
#include "sorted_sets.h"
#include "../shared/internal.h"
#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/key.h"

#include <stdio.h>

/* --- reading ------------------------------------------------------------------------------- */

/* Finds the members of words[1] to read them, or replies with an error. */
static bool read_members(struct command_call *call, struct parts *set)
{
    return command_read_parts(call, call->words[1], RECORD_SCORE, set);
}

static void reply_score_of(struct command_call *call, const struct parts *set, struct bytes name)
{
    struct part member;
    if (parts_find(set, name, &member))
        reply_double(call->reply, score_read(member.value));
    else
        reply_missing(call->reply);
}

static void get_score(struct command_call *call)
{
    struct parts set;
    if (read_members(call, &set))
        reply_score_of(call, &set, call->words[2]);
}

static void get_scores(struct command_call *call)
{
    struct parts set;
    if (!read_members(call, &set))
        return;
    reply_list(call->reply, call->word_count - 2);
    for (size_t i = 2; i < call->word_count; i++)
        reply_score_of(call, &set, call->words[i]);
}

static void count_members(struct command_call *call)
{
    struct parts set;
    if (read_members(call, &set))
        reply_number(call->reply, (int64_t)parts_count(&set));
}

static void reply_rank(struct command_call *call, bool reverse)
{
    struct parts set;
    struct part member;
    if (!read_members(call, &set))
        return;
    if (!parts_find(&set, call->words[2], &member)) {
        reply_missing(call->reply);
        return;
    }
    struct parts ranked = parts_by_score(&set);
    uint64_t rank = parts_before_score(&ranked, score_read_order(member.value), call->words[2]);
    reply_number(call->reply, (int64_t)(reverse ? parts_count(&set) - 1 - rank : rank));
}

static void get_rank(struct command_call *call)
{
    reply_rank(call, false);
}

static void get_reverse_rank(struct command_call *call)
{
    reply_rank(call, true);
}

/* --- some of the members ------------------------------------------------------------------- */

static void reply_member(struct reply *r, const struct part *member)
{
    reply_key(r, member->name);
}

static void reply_pair(struct reply *r, const struct part *member)
{
    reply_key(r, member->name);
    reply_double(r, score_read(member->value));
}

/* A scan has scores as strings, also in RESP3. */
static void reply_scanned(struct reply *r, const struct part *member)
{
    char digits[32];
    snprintf(digits, sizeof digits, "%.17g", score_read(member->value));
    reply_key(r, member->name);
    reply_value_text(r, digits);
}

static void reply_nested_pair(struct reply *r, const struct part *member)
{
    reply_list(r, 2);
    reply_pair(r, member);
}

static void get_random(struct command_call *call)
{
    static const struct random_forms forms = {
        "WITHSCORES", {reply_member, 1}, {reply_pair, 2}, {reply_nested_pair, 1}};
    command_random(call, RECORD_SCORE, &forms);
}

static void scan_members(struct command_call *call)
{
    command_scan_parts(call, RECORD_SCORE, &(struct part_form){reply_scanned, 2});
}

/* --- adding -------------------------------------------------------------------------------- */

unsigned sorted_set_options(const struct command_call *call, unsigned known, size_t *index)
{
    static const char *const names[] = {"NX", "XX", "CH", "GT", "LT", "INCR"};
    unsigned options = 0, found;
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

/* A member, and what becomes of it. */
struct change {
    struct scored member; /* with the new score */
    double delta; /* only with ADDING_INCREMENTS */
    bool is_new, is_other; /* the score is another one */
    bool refused; /* by the options */
};

/* Finds out what to write, or replies with an error. */
static bool plan_change(struct command_call *call, unsigned options, struct change *c)
{
    struct parts set;
    struct part old;
    double before = 0;
    if (!command_parts(call, call->words[1], RECORD_SCORE, &set))
        return false;
    c->is_new = !parts_find(&set, c->member.name, &old);
    if (!c->is_new)
        before = score_read(old.value);
    c->delta = c->member.score;
    if ((options & ADDING_INCREMENTS) != 0 && !c->is_new)
        c->member.score += before;
    c->is_other = !c->is_new && c->member.score != before;
    c->refused = (options & (c->is_new ? ADDING_OLD : ADDING_NEW)) != 0 ||
                 (!c->is_new && (options & ADDING_GREATER) != 0 && c->member.score <= before) ||
                 (!c->is_new && (options & ADDING_LESS) != 0 && c->member.score >= before);
    if (!__builtin_isnan(c->member.score) || (options & ADDING_NEW) != 0)
        return true;
    reply_error(call->reply, "resulting score is not a number (NaN)");
    return false;
}

static bool put_score(struct command_call *call, struct bytes key, struct bytes name, double score)
{
    uint8_t value[SCORE_BYTES];
    return command_put_part(call, key, RECORD_SCORE, name, score_write(score, value));
}

/* A node with peers writes only what it has added itself. So no increment on another node is lost. An infinite score
 * has no use for this. */
static bool write_change(struct command_call *call, unsigned options, struct change *c)
{
    struct parts set;
    struct part member;
    struct bytes key = call->words[1], name = c->member.name;
    bool has_peers = call->replica->has_peers;
    if (c->refused || (!has_peers && !c->is_new && !c->is_other))
        return true;
    if (!has_peers || (options & ADDING_INCREMENTS) == 0 || __builtin_isinf(c->delta) ||
        __builtin_isinf(c->member.score))
        return put_score(call, key, name, c->member.score);
    if (!command_add_to_score(call, key, name, c->delta) ||
        !command_parts(call, key, RECORD_SCORE, &set))
        return false;
    if (parts_find(&set, name, &member)) /* the sum over all nodes may be rounded in another way */
        c->member.score = score_read(member.value);
    return true;
}

/* Checks the options and the limits, or replies with an error. */
static bool may_add(struct command_call *call, unsigned options, const struct buffer *list)
{
    struct parts set;
    uint64_t bytes = 0;
    const unsigned reads =
        ADDING_NEW | ADDING_OLD | ADDING_GREATER | ADDING_LESS; /* before it writes */
    if (buffer_failed(list)) {
        reply_error(call->reply, "out of memory; nothing was written");
        return false;
    }
    if (((options & reads) != 0 && command_refuse_rmw(call)) ||
        !command_parts(call, call->words[1], RECORD_SCORE, &set))
        return false;
    for (size_t i = 0; i < scored_count(list); i++) {
        struct bytes name = scored_list(list)[i].name;
        if (!command_admits_part(call, name, bytes_of(NULL, SCORE_BYTES)))
            return false;
        bytes += PARTS_HEAD_BYTES + name.size + SCORE_BYTES;
    }
    return command_admits_parts(call, call->words[1], bytes);
}

static void add_all(struct command_call *call, unsigned options, const struct buffer *list)
{
    int64_t added = 0, changed = 0;
    struct change c = {.refused = true};
    for (size_t i = 0; i < scored_count(list); i++) {
        c.member = scored_list(list)[i];
        if (!plan_change(call, options, &c) || !write_change(call, options, &c))
            return;
        added += c.is_new && !c.refused;
        changed += c.is_other && !c.refused;
    }
    if (added + changed > 0)
        command_notify(call, EVENT_SORTED, (options & ADDING_INCREMENTS) != 0 ? "zincr" : "zadd",
                       call->words[1]);
    if ((options & ADDING_INCREMENTS) == 0)
        reply_number(call->reply, (options & ADDING_COUNTS_CHANGES) != 0 ? added + changed : added);
    else if (c.refused)
        reply_missing(call->reply);
    else
        reply_double(call->reply, c.member.score);
}

void sorted_set_add(struct command_call *call, unsigned options, struct buffer *list)
{
    if (may_add(call, options, list))
        add_all(call, options, list);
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
    buffer_init(&list, call->replica->allocator);
    for (; index < call->word_count; index += 2) {
        if (!command_double(call, index, &score)) {
            buffer_close(&list);
            return;
        }
        scored_add(&list, call->words[index + 1], score);
    }
    sorted_set_add(call, options, &list);
}

static void add_members(struct command_call *call)
{
    add_words(call, 0);
}

static void increment_score(struct command_call *call)
{
    add_words(call, ADDING_INCREMENTS); /* Redis takes the options of ZADD, too */
}

static void remove_members(struct command_call *call)
{
    command_remove_words(call, RECORD_SCORE, EVENT_SORTED, "zrem");
}

/* --- replacing a key ----------------------------------------------------------------------- */

static bool write_all(struct command_call *call, struct bytes key, const struct buffer *list,
                      const char *event)
{
    struct buffer copy;
    struct bytes name, rest;
    size_t count = scored_count(list);
    buffer_init(&copy, call->replica->allocator);
    for (size_t i = 0; i < count; i++)
        copied_add(&copy, scored_list(list)[i].name);
    if (buffer_failed(&copy))
        reply_error(call->reply, "out of memory; nothing was written");
    rest = buffer_bytes(&copy);
    bool written =
        !buffer_failed(&copy) &&
        command_admits_parts(call, key, rest.size + count * (PARTS_HEAD_BYTES + SCORE_BYTES)) &&
        command_begin_parts(call, key);
    for (size_t i = 0; written && copied_next(&rest, &name); i++)
        written = put_score(call, key, name, scored_list(list)[i].score);
    buffer_close(&copy);
    if (written && event != NULL)
        command_notify(call, EVENT_SORTED, event, key);
    else if (written)
        command_notify_by_name(call, EVENT_SORTED, key);
    return written;
}

void sorted_set_store(struct command_call *call, struct bytes key, const struct buffer *list,
                      const char *event)
{
    size_t count = scored_count(list);
    if (buffer_failed(list))
        reply_error(call->reply, "out of memory; nothing was written");
    else if (count > 0 ? write_all(call, key, list, event) : command_store_nothing(call, key))
        reply_number(call->reply, (int64_t)count);
}

const struct command commands_sorted_sets[] = {
    {"ZADD", add_members, "sorted-set", ACCESS_WRITE, .arity = -4, .keys = {KEY(1, "RW update")},
     .flags = WRITE | GROWS | FAST | BY_NAME,
     .usage = "key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]",
     .summary = "add members or change their scores; answers how many are new"},
    {"ZINCRBY", increment_score, "sorted-set", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW access update")}, .flags = WRITE | GROWS | FAST | BY_NAME,
     .usage = "key number member", .summary = "add to the score of a member; answers the sum"},
    {"ZREM", remove_members, "sorted-set", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | FAST | BY_NAME, .usage = "key member [member ...]",
     .summary = "remove members; answers how many there were"},
    {"ZSCORE", get_score, "sorted-set", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key member", .summary = "the score of a member"},
    {"ZMSCORE", get_scores, "sorted-set", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key member [member ...]",
     .summary = "the scores of several members"},
    {"ZCARD", count_members, "sorted-set", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key", .summary = "the number of members"},
    {"ZRANK", get_rank, "sorted-set", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST, .usage = "key member",
     .summary = "how many members have smaller scores"},
    {"ZREVRANK", get_reverse_rank, "sorted-set", ACCESS_READ, .arity = 3,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | FAST, .usage = "key member",
     .summary = "how many members have greater scores"},
    {"ZRANDMEMBER", get_random, "sorted-set", ACCESS_READ, .arity = -2,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key [count [WITHSCORES]]",
     .summary = "random members; with a count below 0, some can repeat"},
    {"ZSCAN", scan_members, "sorted-set", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key cursor [MATCH glob] [COUNT number]",
     .summary = "some members with their scores, and the cursor for the next ones; begins and ends "
                "with 0"},
    {0},
};
