/* Commands on lists, except those that take items away: list_ends.c. */
#include "../shared/arguments.h"
#include "../shared/collections.h"
#include "kv/commands/table.h"

/* --- pushing ------------------------------------------------------------------------------- */

static void push(struct command_call *call, enum db_end end, bool only_existing)
{
    struct db_elements list;
    if (!db_elements_open(call, call->words[1], DB_LIST, &list))
        return;
    uint64_t before = db_elements_count(&list);
    if (only_existing && before == 0) {
        reply_number(call->reply, 0);
    } else if (db_list_push_words(&list, 2, end)) {
        command_notify(call, EVENT_LIST, end == DB_LEFT ? "lpush" : "rpush", list.key);
        reply_number(call->reply, (int64_t)(before + call->word_count - 2));
    }
}

static void cmd_lpush(struct command_call *call)
{
    push(call, DB_LEFT, false);
}

static void cmd_rpush(struct command_call *call)
{
    push(call, DB_RIGHT, false);
}

static void cmd_lpushx(struct command_call *call)
{
    push(call, DB_LEFT, true);
}

static void cmd_rpushx(struct command_call *call)
{
    push(call, DB_RIGHT, true);
}

/* --- reading ------------------------------------------------------------------------------- */

static bool read_list(struct command_call *call, struct db_elements *list)
{
    return db_elements_read(call, call->words[1], DB_LIST, list);
}

static void cmd_llen(struct command_call *call)
{
    struct db_elements list;
    if (read_list(call, &list))
        reply_number(call->reply, (int64_t)db_elements_count(&list));
}

static void cmd_lrange(struct command_call *call)
{
    struct db_elements list;
    int64_t first, last;
    if (!command_integer(call, 2, &first) || !command_integer(call, 3, &last) ||
        !read_list(call, &list))
        return;
    struct db_walk w = db_elements_walk(&list, db_elements_between(&list, first, last), DB_FORWARD);
    reply_list(call->reply, w.left);
    command_reply_texts(&list, w, DB_VALUES);
}

/* Finds the item with an index as clients give it. False if there is none. */
static bool find_item(struct db_elements *list, int64_t index, struct db_element *item)
{
    struct db_walk w = db_elements_walk(list, db_elements_between(list, index, index), DB_FORWARD);
    return db_elements_next(&w, item);
}

static void cmd_lindex(struct command_call *call)
{
    struct db_elements list;
    struct db_element item;
    int64_t index = 0;
    /* Redis does not look at the index if there is no list. */
    if (!read_list(call, &list) || (db_elements_exist(&list) && !command_integer(call, 2, &index)))
        return;
    if (find_item(&list, index, &item))
        reply_value(call->reply, item.value);
    else
        reply_missing(call->reply);
}

/* --- searching ----------------------------------------------------------------------------- */

/* What LPOS looks for. */
struct search {
    struct bytes value;
    uint64_t skip; /* this many matches */
    bool back; /* from the last item on */
    int64_t count; /* of matches; 0 = all, -1 = one, and the reply is no list */
    uint64_t looks; /* at most */
};

/* Reads an option that must not be negative, or replies with an error. */
static bool read_positive(struct command_call *call, size_t index, const char *name,
                          int64_t *number)
{
    if (command_parse_integer(call->words[index], number) && *number >= 0)
        return true;
    reply_error(call->reply, "%s can't be negative", name);
    return false;
}

static bool read_rank(struct command_call *call, size_t index, struct search *s)
{
    int64_t rank;
    if (!command_signed_count(call, index, &rank))
        return false;
    s->back = rank < 0;
    s->skip = (uint64_t)(rank < 0 ? -rank : rank) - 1;
    if (rank != 0)
        return true;
    reply_error(call->reply, "RANK can't be zero: use 1 to start from the first match, 2 from the "
                             "second ... or use negative to start from the end of the list");
    return false;
}

/* Reads the options of LPOS, or replies with an error. */
static bool read_search(struct command_call *call, struct search *s)
{
    int64_t looks = 0;
    *s = (struct search){.value = call->words[2], .count = -1};
    for (size_t i = 3; i < call->word_count; i += 2) {
        bool more = i + 1 < call->word_count, valid = false;
        if (more && command_word_is(call, i, "RANK"))
            valid = read_rank(call, i + 1, s);
        else if (more && command_word_is(call, i, "COUNT"))
            valid = read_positive(call, i + 1, "COUNT", &s->count);
        else if (more && command_word_is(call, i, "MAXLEN"))
            valid = read_positive(call, i + 1, "MAXLEN", &looks);
        else
            reply_error_syntax(call->reply);
        if (!valid)
            return false;
    }
    s->looks = looks == 0 ? UINT64_MAX : (uint64_t)looks;
    return true;
}

/* Appends the ranks of the matches to `found`. */
static void search_list(struct db_elements *list, struct search s, struct buffer *found)
{
    struct db_element item;
    uint64_t count = db_elements_count(list), left = s.count > 0 ? (uint64_t)s.count : UINT64_MAX;
    uint64_t looks = s.looks < count ? s.looks : count;
    struct db_range range = {s.back ? count - looks : 0, s.back ? count : looks};
    struct db_walk w = db_elements_walk(list, range, s.back ? DB_BACKWARD : DB_FORWARD);
    left = s.count < 0 ? 1 : left;
    while (left > 0 && db_list_next_equal(&w, s.value, &item)) {
        uint64_t rank = s.back ? range.first + w.left : range.end - w.left - 1;
        if (s.skip > 0) {
            s.skip--;
            continue;
        }
        buffer_append(found, bytes_of(&rank, sizeof rank));
        left--;
    }
}

static void reply_ranks(struct command_call *call, struct bytes ranks, bool as_list)
{
    struct reply_mark begin = reply_mark(call->reply);
    if (as_list)
        reply_list(call->reply, ranks.size / sizeof(uint64_t));
    else if (ranks.size == 0)
        reply_missing(call->reply);
    for (; ranks.size > 0; ranks = bytes_after(ranks, sizeof(uint64_t))) {
        reply_number(call->reply, (int64_t)get_u64(ranks.data));
        if (command_refuse_long_reply(call, &begin))
            return;
    }
}

static void cmd_lpos(struct command_call *call)
{
    struct db_elements list;
    struct search search;
    struct buffer found;
    if (!read_search(call, &search) || !read_list(call, &list))
        return;
    buffer_init(&found, db_allocator(call));
    search_list(&list, search, &found);
    if (buffer_failed(&found))
        reply_error(call->reply, "out of memory");
    else
        reply_ranks(call, buffer_bytes(&found), search.count >= 0);
    buffer_close(&found);
}

/* --- changing ------------------------------------------------------------------------------ */

static void cmd_lset(struct command_call *call)
{
    struct db_elements list;
    struct db_element item;
    int64_t index;
    if (!db_elements_open(call, call->words[1], DB_LIST, &list))
        return;
    if (!db_elements_exist(&list)) {
        reply_error(call->reply, "no such key");
    } else if (!command_integer(call, 2, &index)) {
        return;
    } else if (!find_item(&list, index, &item)) {
        reply_error(call->reply, "index out of range");
    } else if (db_elements_put(&list, item.name, call->words[3])) {
        command_notify(call, EVENT_LIST, "lset", list.key);
        reply_ok(call->reply);
    }
}

/* Returns the rank of the first item with this value, or the count. */
static uint64_t find_value(struct db_elements *list, struct bytes value)
{
    struct db_element item;
    struct db_walk w = db_elements_walk(list, DB_ALL, DB_FORWARD);
    uint64_t count = w.left;
    return db_list_next_equal(&w, value, &item) ? count - w.left - 1 : count;
}

static void cmd_linsert(struct command_call *call)
{
    struct db_elements list;
    bool after = command_word_is(call, 2, "AFTER");
    if (!after && !command_word_is(call, 2, "BEFORE")) {
        reply_error_syntax(call->reply);
        return;
    }
    if (!db_elements_open(call, call->words[1], DB_LIST, &list))
        return;
    uint64_t count = db_elements_count(&list), rank = find_value(&list, call->words[3]);
    if (rank == count)
        reply_number(call->reply, count == 0 ? 0 : -1);
    else if (db_list_insert(&list, rank + after, call->words[4])) {
        command_notify(call, EVENT_LIST, "linsert", list.key);
        reply_number(call->reply, (int64_t)count + 1);
    }
}

const struct command commands_lists[] = {
    {"LPUSH", cmd_lpush, "list", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | GROWS | FAST, .usage = "key value [value ...]",
     .summary = "Adds items at the head of a list, and returns its new length."},
    {"RPUSH", cmd_rpush, "list", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | GROWS | FAST, .usage = "key value [value ...]",
     .summary = "Adds items at the tail of a list, and returns its new length."},
    {"LPUSHX", cmd_lpushx, "list", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .usage = "key value [value ...]",
     .summary = "Adds items at the head of a list if the list exists."},
    {"RPUSHX", cmd_rpushx, "list", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .usage = "key value [value ...]",
     .summary = "Adds items at the tail of a list if the list exists."},
    {"LLEN", cmd_llen, "list", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key", .summary = "Counts the items of a list."},
    {"LRANGE", cmd_lrange, "list", ACCESS_READ, .arity = 4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key first last",
     .summary = "Returns a range of list items. Negative indexes count from the tail."},
    {"LINDEX", cmd_lindex, "list", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO access")},
     .flags = READONLY, .usage = "key index",
     .summary = "Returns the list item at an index. Negative indexes count from the tail."},
    {"LPOS", cmd_lpos, "list", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG,
     .usage = "key value [RANK number] [COUNT number] [MAXLEN number]",
     .summary = "Returns the indexes of list items that have the given value."},
    {"LSET", cmd_lset, "list", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW update")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "key index value",
     .summary = "Replaces the list item at an index."},
    {"LINSERT", cmd_linsert, "list", ACCESS_WRITE, .arity = 5, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "key BEFORE|AFTER pivot value",
     .summary = "Inserts an item before or after the first item that equals the pivot."},
    {},
};
