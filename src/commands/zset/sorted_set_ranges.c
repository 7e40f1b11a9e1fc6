/* Commands on a range of a sorted set: by rank, score or name. All of them find the ranks of the range, so they take
 * O(log n) and what they reply with. */
#include "../shared/internal.h"
#include "kv/commands/table.h"
#include "sorted_sets.h"

enum range_kind { RANGE_AUTO, RANGE_RANK, RANGE_SCORE, RANGE_NAME };

/* A place between two members: after all that are smaller. */
struct bound {
    int64_t rank; /* RANGE_RANK; negative = from the end */
    double score; /* RANGE_SCORE */
    struct bytes name; /* RANGE_NAME: without the first character, which is … */
    uint8_t mark; /* … one of these: [ ( - +. A score has one of the first two */
};

struct range {
    enum range_kind kind;
    struct bound from, to;
    bool reverse, with_scores;
    int64_t offset, limit; /* -1 = no limit */
};

/* --- finding it ---------------------------------------------------------------------------- */

/* Returns true if a name comes before a bound. is_end: the bound ends the range. */
static bool is_before(struct bytes name, const struct bound *bound, bool is_end)
{
    if (bound->mark == '-' || bound->mark == '+')
        return bound->mark == '+';
    int order = bytes_compare(name, bound->name);
    return order < 0 || (order == 0 && (bound->mark == '(') != is_end);
}

static bool has_several_scores(struct db_elements *set)
{
    uint64_t count = db_elements_count(set);
    return count > 1 && db_elements_at(set, 0).score != db_elements_at(set, count - 1).score;
}

/* Finds a name's rank by bisection. Like Redis, it assumes that the order of the scores is also that of the names. */
static uint64_t search_name(struct db_elements *set, const struct bound *bound, bool is_end)
{
    uint64_t low = 0, high = db_elements_count(set);
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (is_before(db_elements_at(set, middle).name, bound, is_end))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns how many members come before a bound. */
static uint64_t rank_of(struct db_elements *set, enum range_kind kind, const struct bound *bound,
                        bool is_end)
{
    struct db_element member;
    bool after = (bound->mark == '(') != is_end; /* the members at the bound count, too */
    if (kind == RANGE_SCORE)
        return after ? db_zset_up_to(set, bound->score)
                     : db_zset_before(set, bound->score, bytes_of(nullptr, 0));
    if (bound->mark == '-' || db_elements_count(set) == 0)
        return 0;
    if (bound->mark == '+')
        return db_elements_count(set);
    if (has_several_scores(set))
        return search_name(set, bound, is_end);
    return db_zset_before(set, db_elements_at(set, 0).score, bound->name) +
           (after && db_elements_get(set, bound->name, &member));
}

static struct db_range find_ranks(struct db_elements *set, const struct range *range)
{
    struct db_range s;
    uint64_t offset = (uint64_t)range->offset, limit = (uint64_t)range->limit;
    if (range->kind == RANGE_RANK) {
        uint64_t count = db_elements_count(set);
        s = db_elements_between(set, range->from.rank, range->to.rank);
        return range->reverse ? (struct db_range){count - s.end, count - s.first} : s;
    }
    s.first = rank_of(set, range->kind, &range->from, false);
    s.end = rank_of(set, range->kind, &range->to, true);
    if (s.first >= s.end ||
        offset >= s.end - s.first) /* a negative one is as good as a great one */
        return (struct db_range){0, 0};
    limit = limit < s.end - s.first - offset ? limit : s.end - s.first - offset;
    return range->reverse ? (struct db_range){s.end - offset - limit, s.end - offset}
                          : (struct db_range){s.first + offset, s.first + offset + limit};
}

/* Like find_ranks(), for commands that return or remove the members. If scores and names have different orders, these
 * ranks can have members outside a range of names. The result ends before the first such member. */
static struct db_range find_members(struct db_elements *set, const struct range *range)
{
    struct db_element member;
    struct db_range s = find_ranks(set, range);
    if (range->kind != RANGE_NAME || !has_several_scores(set))
        return s;
    uint64_t inside = 0;
    struct db_walk w = db_elements_walk(set, s, range->reverse ? DB_BACKWARD : DB_FORWARD);
    while (db_elements_next(&w, &member) && !is_before(member.name, &range->from, false) &&
           is_before(member.name, &range->to, true))
        inside++;
    return range->reverse ? (struct db_range){s.end - inside, s.end}
                          : (struct db_range){s.first, s.first + inside};
}

/* --- reading the words --------------------------------------------------------------------- */

static bool read_score(struct bytes text, struct bound *bound)
{
    bound->mark = text.size > 0 && text.data[0] == '(' ? '(' : '[';
    return command_parse_bound(bytes_after(text, bound->mark == '('), &bound->score);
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
    if (range->kind == RANGE_SCORE ? read_score(from, &range->from) && read_score(to, &range->to)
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

static void get_range(struct command_call *call, struct range range)
{
    struct db_elements set;
    if (!read_range(call, 2, false, &range) ||
        !db_elements_read(call, call->words[1], DB_ZSET, &set))
        return;
    struct db_walk w = db_elements_walk(&set, find_members(&set, &range),
                                        range.reverse ? DB_BACKWARD : DB_FORWARD);
    struct element_form form = reply_members(call->reply, w.left, range.with_scores);
    if (range.with_scores)
        command_reply_walk(&set, w, form.reply);
    else
        command_reply_texts(&set, w, DB_NAMES);
}

static void cmd_zrange(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_AUTO});
}

static void cmd_zrevrange(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_RANK, .reverse = true});
}

static void cmd_zrangebyscore(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_SCORE});
}

static void cmd_zrevrangebyscore(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_SCORE, .reverse = true});
}

static void cmd_zrangebylex(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_NAME});
}

static void cmd_zrevrangebylex(struct command_call *call)
{
    get_range(call, (struct range){.kind = RANGE_NAME, .reverse = true});
}

static void cmd_zrangestore(struct command_call *call)
{
    struct db_elements set;
    struct db_element member;
    struct buffer copies;
    struct range range = {.kind = RANGE_AUTO};
    if (!read_range(call, 3, true, &range) ||
        !db_elements_read(call, call->words[2], DB_ZSET, &set))
        return;
    struct db_walk w = db_elements_walk(&set, find_members(&set, &range), DB_FORWARD);
    buffer_init(&copies, db_allocator(call));
    while (db_elements_next(&w, &member))
        db_copies_add(&copies, member.name, member.score);
    command_store(call, call->words[1], DB_ZSET, &copies, nullptr);
}

/* --- counting ------------------------------------------------------------------------------ */

static void count_range(struct command_call *call, enum range_kind kind)
{
    struct db_elements set;
    struct range range = {.kind = kind, .limit = -1};
    if (!read_bounds(call, 2, &range) || !db_elements_read(call, call->words[1], DB_ZSET, &set))
        return;
    struct db_range s = find_ranks(&set, &range);
    reply_number(call->reply, (int64_t)(s.end - s.first));
}

static void cmd_zcount(struct command_call *call)
{
    count_range(call, RANGE_SCORE);
}

static void cmd_zlexcount(struct command_call *call)
{
    count_range(call, RANGE_NAME);
}

/* --- removing ------------------------------------------------------------------------------ */

static void remove_range(struct command_call *call, enum range_kind kind)
{
    static const char *const events[] = {[RANGE_RANK] = "zremrangebyrank",
                                         [RANGE_SCORE] = "zremrangebyscore",
                                         [RANGE_NAME] = "zremrangebylex"};
    struct db_elements set;
    struct range range = {.kind = kind, .limit = -1};
    if (!read_bounds(call, 2, &range) || !db_elements_open(call, call->words[1], DB_ZSET, &set))
        return;
    struct db_range s = find_members(&set, &range);
    if (!db_elements_remove_range(&set, s, DB_FORWARD))
        return;
    if (s.end > s.first)
        command_notify_removal(call, EVENT_SORTED, events[kind], call->words[1]);
    reply_number(call->reply, (int64_t)(s.end - s.first));
}

static void cmd_zremrangebyrank(struct command_call *call)
{
    remove_range(call, RANGE_RANK);
}

static void cmd_zremrangebyscore(struct command_call *call)
{
    remove_range(call, RANGE_SCORE);
}

static void cmd_zremrangebylex(struct command_call *call)
{
    remove_range(call, RANGE_NAME);
}

const struct command commands_sorted_ranges[] = {
    {"ZRANGE", cmd_zrange, "sorted-set", ACCESS_READ, .arity = -4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG,
     .usage = "key first last [BYSCORE|BYLEX] [REV] [LIMIT offset number] [WITHSCORES]",
     .summary = "Returns a range of members, by rank, by score or lexicographically."},
    {"ZRANGESTORE", cmd_zrangestore, "sorted-set", ACCESS_WRITE, .arity = -5,
     .keys = {KEY(1, "OW update"), KEY(2, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW,
     .usage = "new-key key first last [BYSCORE|BYLEX] [REV] [LIMIT offset number]",
     .summary = "Stores a range of a sorted set, and returns its size.", .claims = claims_of_store},
    {"ZREVRANGE", cmd_zrevrange, "sorted-set", ACCESS_READ, .arity = -4,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key first last [WITHSCORES]",
     .summary = "Returns the members in a range of ranks, highest score first."},
    {"ZRANGEBYSCORE", cmd_zrangebyscore, "sorted-set", ACCESS_READ, .arity = -4,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key least greatest [WITHSCORES] [LIMIT offset number]",
     .summary = "Returns the members in a range of scores, lowest first."},
    {"ZREVRANGEBYSCORE", cmd_zrevrangebyscore, "sorted-set", ACCESS_READ, .arity = -4,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key greatest least [WITHSCORES] [LIMIT offset number]",
     .summary = "Returns the members in a range of scores, highest first."},
    {"ZRANGEBYLEX", cmd_zrangebylex, "sorted-set", ACCESS_READ, .arity = -4,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key least greatest [LIMIT offset number]",
     .summary = "Returns the members in a lexicographic range."},
    {"ZREVRANGEBYLEX", cmd_zrevrangebylex, "sorted-set", ACCESS_READ, .arity = -4,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG,
     .usage = "key greatest least [LIMIT offset number]",
     .summary = "Returns the members in a lexicographic range, last first."},
    {"ZCOUNT", cmd_zcount, "sorted-set", ACCESS_READ, .arity = 4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST, .usage = "key least greatest",
     .summary = "Counts the members in a range of scores."},
    {"ZLEXCOUNT", cmd_zlexcount, "sorted-set", ACCESS_READ, .arity = 4,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | FAST, .usage = "key least greatest",
     .summary = "Counts the members in a lexicographic range."},
    {"ZREMRANGEBYRANK", cmd_zremrangebyrank, "sorted-set", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW delete")}, .flags = WRITE | SLOW, .usage = "key first last",
     .summary = "Removes the members in a range of ranks."},
    {"ZREMRANGEBYSCORE", cmd_zremrangebyscore, "sorted-set", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW delete")}, .flags = WRITE | SLOW, .usage = "key least greatest",
     .summary = "Removes the members in a range of scores."},
    {"ZREMRANGEBYLEX", cmd_zremrangebylex, "sorted-set", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW delete")}, .flags = WRITE | SLOW, .usage = "key least greatest",
     .summary = "Removes the members in a lexicographic range."},
    {},
};
