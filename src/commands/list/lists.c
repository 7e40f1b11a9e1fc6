/* Commands on lists, except those that take items away: list_ends.c. Each item is a part of the key (RECORD_ITEM). */
#include "lists.h"
#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/elements.h"
#include "kv/db/key.h"

/* --- pushing ------------------------------------------------------------------------------- */

/* Pushes the words from words[2] on. If a limit refuses one, pushes none. */
static bool push_words(struct command_call *call, enum position_end end)
{
    uint64_t bytes = 0;
    for (size_t i = 2; i < call->word_count; i++) {
        if (!command_admits_part(call, bytes_of(NULL, 0), call->words[i]))
            return false;
        bytes += PARTS_HEAD_BYTES + call->words[i].size;
    }
    if (!command_admits_parts(call, call->words[1], bytes))
        return false;
    for (size_t i = 2; i < call->word_count; i++) {
        if (!command_push(call, call->words[1], end, call->words[i]))
            return false;
    }
    command_notify(call, EVENT_LIST, end == POSITION_LEFT ? "lpush" : "rpush", call->words[1]);
    return true;
}

static void push(struct command_call *call, enum position_end end, bool only_existing)
{
    struct parts list;
    if (!lists_use(call, &list))
        return;
    uint64_t before = parts_count(&list);
    if (only_existing && before == 0)
        reply_number(call->reply, 0);
    else if (push_words(call, end))
        reply_number(call->reply, (int64_t)(before + call->word_count - 2));
}

static void push_left(struct command_call *call)
{
    push(call, POSITION_LEFT, false);
}

static void push_right(struct command_call *call)
{
    push(call, POSITION_RIGHT, false);
}

static void push_left_existing(struct command_call *call)
{
    push(call, POSITION_LEFT, true);
}

static void push_right_existing(struct command_call *call)
{
    push(call, POSITION_RIGHT, true);
}

/* --- reading ------------------------------------------------------------------------------- */

static bool read_list(struct command_call *call, struct parts *list)
{
    return command_read_parts(call, call->words[1], RECORD_ITEM, list);
}

struct lists_range lists_range(struct parts *list, int64_t first, int64_t last)
{
    int64_t count = (int64_t)parts_count(list);
    first = first < 0 ? count + first : first;
    last = last < 0 ? count + last : last;
    first = first < 0 ? 0 : first;
    last = last < count ? last : count - 1;
    if (first > last)
        return (struct lists_range){0, 0};
    return (struct lists_range){(uint64_t)first, (uint64_t)last + 1};
}

static void count_items(struct command_call *call)
{
    struct parts list;
    if (read_list(call, &list))
        reply_number(call->reply, (int64_t)parts_count(&list));
}

static void get_range(struct command_call *call)
{
    struct parts list;
    struct part item;
    int64_t first, last;
    struct reply_mark begin = reply_mark(call->reply);
    if (!command_integer(call, 2, &first) || !command_integer(call, 3, &last) ||
        !read_list(call, &list))
        return;
    struct lists_range range = lists_range(&list, first, last);
    struct parts_walk w = parts_walk(&list, range.first);
    reply_list(call->reply, range.end - range.first);
    while (w.rank < range.end && parts_next(&w, &item)) {
        reply_value(call->reply, item.value);
        if (command_refuse_long_reply(call, &begin))
            return;
    }
}

/* Finds the item with the index in words[2]. Returns false if there is none, or after replying with an error:
 * *known is false then. */
static bool find_item(struct command_call *call, struct parts *list, struct part *item, bool *known)
{
    int64_t index;
    *known = command_integer(call, 2, &index);
    if (!*known)
        return false;
    int64_t count = (int64_t)parts_count(list);
    index = index < 0 ? count + index : index;
    if (index < 0 || index >= count)
        return false;
    struct parts_walk w = parts_walk(list, (uint64_t)index);
    return parts_next(&w, item);
}

static void get_item(struct command_call *call)
{
    struct parts list;
    struct part item;
    bool known = true;
    if (!read_list(call, &list))
        return;
    /* Redis does not look at the index if there is no list. */
    if (parts_count(&list) > 0 && find_item(call, &list, &item, &known))
        reply_value(call->reply, item.value);
    else if (known)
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
    if (!command_integer(call, index, &rank))
        return false;
    s->back = rank < 0;
    s->skip = (rank < 0 ? 0 - (uint64_t)rank : (uint64_t)rank) - 1;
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
static void search_list(struct parts *list, struct search s, struct buffer *found)
{
    struct part item;
    uint64_t count = parts_count(list), left = s.count > 0 ? (uint64_t)s.count : UINT64_MAX;
    struct parts_walk w = s.back ? parts_walk_back(list, count) : parts_walk(list, 0);
    left = s.count < 0 ? 1 : left;
    for (uint64_t i = 0; i < s.looks && left > 0 && parts_next(&w, &item); i++) {
        uint64_t rank = s.back ? count - 1 - i : i;
        if (!bytes_equal(item.value, s.value))
            continue;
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

static void find_position(struct command_call *call)
{
    struct parts list;
    struct search search;
    struct buffer found;
    if (!read_search(call, &search) || !read_list(call, &list))
        return;
    buffer_init(&found, call->replica->allocator);
    search_list(&list, search, &found);
    if (buffer_failed(&found))
        reply_error(call->reply, "out of memory");
    else
        reply_ranks(call, buffer_bytes(&found), search.count >= 0);
    buffer_close(&found);
}

/* --- changing ------------------------------------------------------------------------------ */

/* Checks the limits for one more item, or replies with an error. */
bool lists_admit(struct command_call *call, struct bytes key, struct bytes value)
{
    return command_admits_part(call, bytes_of(NULL, 0), value) &&
           command_admits_parts(call, key, PARTS_HEAD_BYTES + value.size);
}

static void replace_item(struct command_call *call, struct bytes position)
{
    struct buffer name;
    struct bytes key = call->words[1], value = call->words[3];
    if (command_copy(call, position, &name) && lists_admit(call, key, value) &&
        command_put_part(call, key, RECORD_ITEM, buffer_bytes(&name), value)) {
        command_notify(call, EVENT_LIST, "lset", key);
        reply_ok(call->reply);
    }
    buffer_close(&name);
}

static void set_item(struct command_call *call)
{
    struct parts list;
    struct part item;
    bool known;
    if (!lists_use(call, &list))
        return;
    if (parts_count(&list) == 0)
        reply_error(call->reply, "no such key");
    else if (find_item(call, &list, &item, &known))
        replace_item(call, item.name);
    else if (known)
        reply_error(call->reply, "index out of range");
}

/* Returns the rank of the first item with this value, or the count. */
static uint64_t find_value(struct parts *list, struct bytes value)
{
    struct part item;
    struct parts_walk w = parts_walk(list, 0);
    uint64_t rank = 0;
    while (parts_next(&w, &item) && !bytes_equal(item.value, value))
        rank++;
    return rank;
}

static void insert_item(struct command_call *call)
{
    struct parts list;
    struct bytes key = call->words[1], value = call->words[4];
    bool after = command_word_is(call, 2, "AFTER");
    if (!after && !command_word_is(call, 2, "BEFORE")) {
        reply_error_syntax(call->reply);
        return;
    }
    if (!lists_use(call, &list))
        return;
    uint64_t count = parts_count(&list), rank = find_value(&list, call->words[3]);
    if (rank == count)
        reply_number(call->reply, count == 0 ? 0 : -1);
    else if (lists_admit(call, key, value) &&
             command_insert(call, key, &list, rank + after, value)) {
        command_notify(call, EVENT_LIST, "linsert", key);
        reply_number(call->reply, (int64_t)count + 1);
    }
}

const struct command commands_lists[] = {
    {"LPUSH", push_left, "list", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | GROWS | FAST, .usage = "key value [value ...]",
     .summary = "add items at the left end; answers how many there are"},
    {"RPUSH", push_right, "list", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | GROWS | FAST, .usage = "key value [value ...]",
     .summary = "add items at the right end; answers how many there are"},
    {"LPUSHX", push_left_existing, "list", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .usage = "key value [value ...]",
     .summary = "the same as LPUSH, if there is such a list; otherwise 0"},
    {"RPUSHX", push_right_existing, "list", ACCESS_WRITE, .arity = -3,
     .keys = {KEY(1, "RW insert")}, .flags = WRITE | READS_FIRST | GROWS | FAST,
     .usage = "key value [value ...]",
     .summary = "the same as RPUSH, if there is such a list; otherwise 0"},
    {"LLEN", count_items, "list", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key", .summary = "the number of items"},
    {"LRANGE", get_range, "list", ACCESS_READ, .arity = 4, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key first last",
     .summary = "some items: indexes from 0, or from -1 backwards"},
    {"LINDEX", get_item, "list", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO access")},
     .flags = READONLY, .usage = "key index",
     .summary = "one item: its index from 0, or from -1 backwards"},
    {"LPOS", find_position, "list", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG,
     .usage = "key value [RANK number] [COUNT number] [MAXLEN number]",
     .summary = "the index of the first item with this value, or of several; COUNT 0 finds all"},
    {"LSET", set_item, "list", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW update")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "key index value",
     .summary = "replace an item"},
    {"LINSERT", insert_item, "list", ACCESS_WRITE, .arity = 5, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "key BEFORE|AFTER pivot value",
     .summary = "add an item next to the first one with the value `pivot`; answers how many there "
                "are, or -1"},
    {0},
};
