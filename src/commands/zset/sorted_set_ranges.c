/* Commands on a range of a sorted set: by rank, score or name. All of them find the ranks of the range, so they take
 * O(log n) and what they reply with. */
#include "../shared/internal.h"
#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "sorted_sets.h"

enum range_kind { RANGE_AUTO, RANGE_RANK, RANGE_SCORE, RANGE_NAME };

/* A place between two members: after all that are smaller. */
struct bound {
    int64_t rank; /* RANGE_RANK; negative = from the end */
    uint64_t score; /* RANGE_SCORE: from score_order() */
    struct bytes name; /* RANGE_NAME: without the first character, which is … */
    uint8_t mark; /* … one of these: [ ( - + */
};

struct range {
    enum range_kind kind;
    struct bound from, to;
    bool reverse, with_scores;
    int64_t offset, limit; /* -1 = no limit */
};

/* Ranks in the order of the scores: first … end - 1. */
struct span {
    uint64_t first, end;
};

/* --- finding it ---------------------------------------------------------------------------- */

static struct span span_of_ranks(uint64_t count, const struct range *range)
{
    int64_t size = (int64_t)count, first = range->from.rank, last = range->to.rank;
    first = first < 0 ? size + first : first;
    last = last < 0 ? size + last : last;
    first = first < 0 ? 0 : first;
    last = last >= size ? size - 1 : last;
    if (first > last)
        return (struct span){0, 0};
    return range->reverse ? (struct span){(uint64_t)(size - 1 - last), (uint64_t)(size - first)}
                          : (struct span){(uint64_t)first, (uint64_t)last + 1};
}

/* Returns how many members come before a bound. Ranges of names are for members that all have the same score. after: the
 * member with this name counts, too. */
static uint64_t rank_of_name(const struct parts *set, struct parts *ranked,
                             const struct bound *bound, bool after)
{
    struct part member;
    struct parts_walk w = parts_walk(ranked, 0);
    if (bound->mark == '-' || !parts_next(&w, &member))
        return 0;
    if (bound->mark == '+')
        return parts_count(ranked);
    uint64_t score = score_read_order(member.value);
    uint64_t rank = parts_before_score(ranked, score, bound->name);
    return rank + (after && parts_find(set, bound->name, &member) &&
                   score_read_order(member.value) == score);
}

/* ranked: from parts_by_score(set). */
static struct span find_span(const struct parts *set, struct parts *ranked,
                             const struct range *range)
{
    struct span s;
    uint64_t offset = (uint64_t)range->offset, limit = (uint64_t)range->limit;
    if (range->kind == RANGE_RANK)
        return span_of_ranks(parts_count(ranked), range);
    if (range->kind == RANGE_SCORE)
        s = (struct span){parts_before_score(ranked, range->from.score, bytes_of(NULL, 0)),
                          parts_before_score(ranked, range->to.score, bytes_of(NULL, 0))};
    else
        s = (struct span){rank_of_name(set, ranked, &range->from, range->from.mark == '('),
                          rank_of_name(set, ranked, &range->to, range->to.mark == '[')};
    if (s.first >= s.end ||
        offset >= s.end - s.first) /* a negative one is as good as a great one */
        return (struct span){0, 0};
    limit = limit < s.end - s.first - offset ? limit : s.end - s.first - offset;
    return range->reverse ? (struct span){s.end - offset - limit, s.end - offset}
                          : (struct span){s.first + offset, s.first + offset + limit};
}

/* --- reading the words --------------------------------------------------------------------- */

/* after: of equal scores, the bound is after the members that have it. */
static bool read_score(struct bytes text, bool is_end, struct bound *bound)
{
    double score;
    bool excluded = text.size > 0 && text.data[0] == '(';
    if (!command_parse_bound(bytes_after(text, excluded), &score))
        return false;
    bound->score = score_order(score) + (excluded != is_end);
    return true;
}

static bool read_name(struct bytes text, struct bound *bound)
{
    bound->mark = text.size == 0 ? 0 : text.data[0];
    bound->name = bytes_after(text, text.size > 0);
    return bound->mark == '[' || bound->mark == '(' ||
           ((bound->mark == '-' || bound->mark == '+') && text.size == 1);
}

/* Reads the bounds from words[index] and the next word, or replies with an error. */
static bool read_bounds(struct command_call *call, size_t index, struct range *range)
{
    bool swapped = range->reverse && range->kind != RANGE_RANK; /* the greater one comes first */
    struct bytes from = call->words[index + swapped], to = call->words[index + !swapped];
    if (range->kind == RANGE_RANK)
        return command_integer(call, index, &range->from.rank) &&
               command_integer(call, index + 1, &range->to.rank);
    if (range->kind == RANGE_SCORE
            ? read_score(from, false, &range->from) && read_score(to, true, &range->to)
            : read_name(from, &range->from) && read_name(to, &range->to))
        return true;
    reply_error(call->reply, range->kind == RANGE_SCORE ? "min or max is not a float"
                                                        : "min or max not valid string range item");
    return false;
}

/* Reads the options from words[index] on, or replies with an error. range: what the name of the command says. */
static bool read_options(struct command_call *call, size_t index, bool stores, struct range *range)
{
    bool has_order = range->kind != RANGE_AUTO;
    for (; index < call->word_count; index++) {
        if (!stores && command_word_is(call, index, "WITHSCORES")) {
            range->with_scores = true;
        } else if (command_word_is(call, index, "LIMIT") && index + 2 < call->word_count) {
            if (!command_integer(call, index + 1, &range->offset) ||
                !command_integer(call, index + 2, &range->limit))
                return false;
            index += 2;
        } else if (!has_order && !range->reverse && command_word_is(call, index, "REV")) {
            range->reverse = true;
        } else if (range->kind == RANGE_AUTO && command_word_is(call, index, "BYLEX")) {
            range->kind = RANGE_NAME;
        } else if (range->kind == RANGE_AUTO && command_word_is(call, index, "BYSCORE")) {
            range->kind = RANGE_SCORE;
        } else {
            reply_error_syntax(call->reply);
            return false;
        }
    }
    return true;
}

/* Reads the range of ZRANGE and similar commands, or replies with an error. index: of the first bound. */
static bool read_range(struct command_call *call, size_t index, bool stores, struct range *range)
{
    range->limit = -1;
    if (!read_options(call, index + 2, stores, range))
        return false;
    if (range->kind == RANGE_AUTO)
        range->kind = RANGE_RANK;
    if (range->limit != -1 && range->kind == RANGE_RANK)
        reply_error(call->reply, "syntax error, LIMIT is only supported in combination with either "
                                 "BYSCORE or BYLEX");
    else if (range->with_scores && range->kind == RANGE_NAME)
        reply_error(call->reply,
                    "syntax error, WITHSCORES not supported in combination with BYLEX");
    else
        return read_bounds(call, index, range);
    return false;
}

/* --- getting it ---------------------------------------------------------------------------- */

static struct parts_walk walk_span(struct parts *ranked, const struct span *s, bool reverse)
{
    return reverse ? parts_walk_back(ranked, s->end) : parts_walk(ranked, s->first);
}

static void get_range(struct command_call *call, struct range range)
{
    struct parts set;
    struct part member;
    struct reply_mark begin = reply_mark(call->reply);
    if (!read_range(call, 2, false, &range) ||
        !command_read_parts(call, call->words[1], RECORD_SCORE, &set))
        return;
    struct parts ranked = parts_by_score(&set);
    struct span s = find_span(&set, &ranked, &range);
    struct parts_walk w = walk_span(&ranked, &s, range.reverse);
    reply_scored_list(call->reply, s.end - s.first, range.with_scores);
    for (uint64_t left = s.end - s.first; left > 0 && parts_next(&w, &member); left--) {
        reply_scored(call->reply, member.name, score_read(member.value), range.with_scores);
        if (command_refuse_long_reply(call, &begin))
            return;
    }
}

static void get_any_range(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_AUTO});
}

static void get_reverse_range(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_RANK, .reverse = true});
}

static void get_scores(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_SCORE});
}

static void get_reverse_scores(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_SCORE, .reverse = true});
}

static void get_names(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_NAME});
}

static void get_reverse_names(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_NAME, .reverse = true});
}

static void store_range(struct command_call *call)
{
    struct parts set;
    struct part member;
    struct buffer list;
    struct range range = {.kind = RANGE_AUTO};
    if (!read_range(call, 3, true, &range) ||
        !command_read_parts(call, call->words[2], RECORD_SCORE, &set))
        return;
    struct parts ranked = parts_by_score(&set);
    struct span s = find_span(&set, &ranked, &range);
    struct parts_walk w = walk_span(&ranked, &s, false);
    buffer_init(&list, call->replica->allocator);
    for (uint64_t left = s.end - s.first; left > 0 && parts_next(&w, &member); left--)
        scored_add(&list, member.name, score_read(member.value));
    sorted_set_store(call, call->words[1], &list, NULL);
    buffer_close(&list);
}

/* --- counting ------------------------------------------------------------------------------ */

static void count_range(struct command_call *call, enum range_kind kind)
{
    struct parts set;
    struct range range = {.kind = kind, .limit = -1};
    if (!read_bounds(call, 2, &range) ||
        !command_read_parts(call, call->words[1], RECORD_SCORE, &set))
        return;
    struct parts ranked = parts_by_score(&set);
    struct span s = find_span(&set, &ranked, &range);
    reply_number(call->reply, (int64_t)(s.end - s.first));
}

static void count_scores(struct command_call *call)
{
    count_range(call, RANGE_SCORE);
}

static void count_names(struct command_call *call)
{
    count_range(call, RANGE_NAME);
}

/* --- removing ------------------------------------------------------------------------------ */

/* How many names are copied at a time. */
#define STEP_MEMBERS 1000u

/* Removes up to STEP_MEMBERS from a rank on. Returns false after replying with an error. */
static bool remove_some(struct command_call *call, uint64_t rank, uint64_t count)
{
    struct parts set;
    struct part member;
    struct buffer names;
    struct bytes name, rest;
    if (!command_parts(call, call->words[1], RECORD_SCORE, &set))
        return false;
    struct parts ranked = parts_by_score(&set);
    struct parts_walk w = parts_walk(&ranked, rank);
    buffer_init(&names, call->replica->allocator);
    while (count-- > 0 && parts_next(&w, &member))
        copied_add(&names, member.name);
    bool removed = !buffer_failed(&names);
    if (!removed)
        reply_error(call->reply, "out of memory; not everything was removed");
    rest = buffer_bytes(&names);
    while (removed && copied_next(&rest, &name))
        removed = command_remove_part(call, call->words[1], RECORD_SCORE, name);
    buffer_close(&names);
    return removed;
}

static void remove_range(struct command_call *call, enum range_kind kind)
{
    static const char *const events[] = {[RANGE_RANK] = "zremrangebyrank",
                                         [RANGE_SCORE] = "zremrangebyscore",
                                         [RANGE_NAME] = "zremrangebylex"};
    struct parts set;
    struct range range = {.kind = kind, .limit = -1};
    if (!read_bounds(call, 2, &range) || !command_parts(call, call->words[1], RECORD_SCORE, &set))
        return;
    struct parts ranked = parts_by_score(&set);
    struct span s = find_span(&set, &ranked, &range);
    uint64_t step;
    for (uint64_t left = s.end - s.first; left > 0; left -= step) {
        step = left < STEP_MEMBERS ? left : STEP_MEMBERS;
        if (!remove_some(call, s.first, step))
            return;
    }
    if (s.end > s.first)
        command_notify_removal(call, EVENT_SORTED, events[kind], call->words[1]);
    reply_number(call->reply, (int64_t)(s.end - s.first));
}

static void remove_ranks(struct command_call *call)
{
    remove_range(call, RANGE_RANK);
}

static void remove_scores(struct command_call *call)
{
    remove_range(call, RANGE_SCORE);
}

static void remove_names(struct command_call *call)
{
    remove_range(call, RANGE_NAME);
}

const struct command commands_sorted_ranges[] = {
    {"ZRANGE", get_any_range, "sorted-set", ACCESS_READ, .arity = -4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG,
     .usage = "key first last [BYSCORE|BYLEX] [REV] [LIMIT offset number] [WITHSCORES]",
     .summary = "members in the order of their scores; first and last are ranks, scores or names"},
    {"ZRANGESTORE", store_range, "sorted-set", ACCESS_WRITE, .arity = -5,
     .keys = {KEY(1, "OW update"), KEY(2, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW,
     .usage = "new-key key first last [BYSCORE|BYLEX] [REV] [LIMIT offset number]",
     .summary = "write the result of ZRANGE as a sorted set; answers its size"},
    {"ZREVRANGE", get_reverse_range, "sorted-set", ACCESS_READ, .arity = -4,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key first last [WITHSCORES]", .summary = "the same as ZRANGE with REV"},
    {"ZRANGEBYSCORE", get_scores, "sorted-set", ACCESS_READ, .arity = -4,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key least greatest [WITHSCORES] [LIMIT offset number]",
     .summary = "the same as ZRANGE with BYSCORE"},
    {"ZREVRANGEBYSCORE", get_reverse_scores, "sorted-set", ACCESS_READ, .arity = -4,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key greatest least [WITHSCORES] [LIMIT offset number]",
     .summary = "the same as ZRANGE with BYSCORE and REV"},
    {"ZRANGEBYLEX", get_names, "sorted-set", ACCESS_READ, .arity = -4,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key least greatest [LIMIT offset number]",
     .summary = "the same as ZRANGE with BYLEX"},
    {"ZREVRANGEBYLEX", get_reverse_names, "sorted-set", ACCESS_READ, .arity = -4,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key greatest least [LIMIT offset number]",
     .summary = "the same as ZRANGE with BYLEX and REV"},
    {"ZCOUNT", count_scores, "sorted-set", ACCESS_READ, .arity = 4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST, .usage = "key least greatest",
     .summary = "how many members have scores in this range"},
    {"ZLEXCOUNT", count_names, "sorted-set", ACCESS_READ, .arity = 4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST, .usage = "key least greatest",
     .summary = "how many members are in this range, if all have the same score"},
    {"ZREMRANGEBYRANK", remove_ranks, "sorted-set", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW delete")}, .flags = WRITE | SLOW, .usage = "key first last",
     .summary = "remove the members with these ranks; answers how many there were"},
    {"ZREMRANGEBYSCORE", remove_scores, "sorted-set", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW delete")}, .flags = WRITE | SLOW, .usage = "key least greatest",
     .summary = "remove the members with these scores; answers how many there were"},
    {"ZREMRANGEBYLEX", remove_names, "sorted-set", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW delete")}, .flags = WRITE | SLOW, .usage = "key least greatest",
     .summary = "remove the members in this range of names; answers how many there were"},
    {0},
};
