/* Commands that take items away from lists: mostly from an end. */
#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/commands/popping.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/key.h"
#include "lists.h"

/* --- removing ------------------------------------------------------------------------------ */

/* position: of the item, may point into the store. */
static bool remove_item(struct command_call *call, struct bytes key, struct bytes position)
{
    struct buffer name;
    uint8_t pushed[POSITION_BYTES];
    if (position.size == sizeof pushed) /* most have this size */
        return command_remove_part(
            call, key, RECORD_ITEM,
            bytes_of(memcpy(pushed, position.data, sizeof pushed), sizeof pushed));
    bool removed = command_copy(call, position, &name) &&
                   command_remove_part(call, key, RECORD_ITEM, buffer_bytes(&name));
    buffer_close(&name);
    return removed;
}

static void refuse_removal(struct command_call *call, const struct reply_mark *begin)
{
    reply_take_back(call->reply, begin);
    reply_error(call->reply, "out of memory; not all items were removed");
}

/* Removes `count` items from this rank on. If that fails, replies with an error instead of what was replied since
 * `begin`. */
static bool remove_items(struct command_call *call, struct bytes key, uint64_t rank, uint64_t count,
                         const struct reply_mark *begin)
{
    struct parts list;
    struct part item;
    for (; count > 0; count--) {
        CHECK(command_parts(call, key, RECORD_ITEM, &list));
        struct parts_walk w = parts_walk(&list, rank);
        CHECK(parts_next(&w, &item));
        if (remove_item(call, key, item.name))
            continue;
        refuse_removal(call, begin);
        return false;
    }
    return true;
}

static void trim(struct command_call *call)
{
    struct parts list;
    int64_t first, last;
    struct reply_mark begin = reply_mark(call->reply);
    if (!command_integer(call, 2, &first) || !command_integer(call, 3, &last) ||
        !lists_use(call, &list))
        return;
    struct bytes key = call->words[1];
    uint64_t count = parts_count(&list);
    struct lists_range kept = lists_range(&list, first, last);
    /* A delete needs only one record, but would also end what other nodes have pushed meanwhile. */
    bool trimmed = kept.end == 0 && !call->replica->has_peers
                       ? command_delete(call, key) >= 0
                       : remove_items(call, key, kept.end, count - kept.end, &begin) &&
                             remove_items(call, key, 0, kept.first, &begin);
    if (trimmed && count > 0)
        command_notify_removal(call, EVENT_LIST, "ltrim", key);
    if (trimmed)
        reply_ok(call->reply);
}

/* Removes up to `most` items with this value, from the left end on, or back from the right one. Returns how many
 * there were, or -1 after replying with an error. */
static int64_t remove_value(struct command_call *call, struct bytes value, bool back, uint64_t most)
{
    struct parts list;
    struct part item;
    int64_t removed = 0;
    if (!lists_use(call, &list))
        return -1;
    struct parts_walk w = back ? parts_walk_back(&list, parts_count(&list)) : parts_walk(&list, 0);
    while ((uint64_t)removed < most && parts_next(&w, &item)) {
        if (!bytes_equal(item.value, value))
            continue;
        if (!remove_item(call, call->words[1], item.name) || !lists_use(call, &list))
            return -1;
        removed++;
        w = back ? parts_walk_back(&list, w.rank) : parts_walk(&list, w.rank - 1);
    }
    return removed;
}

static void remove_values(struct command_call *call)
{
    int64_t count;
    if (!command_integer(call, 2, &count))
        return;
    uint64_t most = count < 0 ? 0 - (uint64_t)count : (uint64_t)count;
    int64_t removed = remove_value(call, call->words[3], count < 0, most == 0 ? UINT64_MAX : most);
    if (removed > 0)
        command_notify_removal(call, EVENT_LIST, "lrem", call->words[1]);
    if (removed >= 0)
        reply_number(call->reply, removed);
}

/* --- popping ------------------------------------------------------------------------------- */

/* Every item that a client takes passes here, before it is removed. LREM and LTRIM give no item to a client, so they
 * may run on several nodes. */
static void note_taken(struct command_call *call, struct bytes key, const struct part *item)
{
    if (!call->session->of_leader_port)
        wrong_port_note_taken(call->replica, call->database, key, item->name);
}

/* Replies with the next `count` items of the walk. False after replying with an error since the mark. */
static bool reply_items(struct command_call *call, struct bytes key, struct parts_walk *w,
                        uint64_t count, const struct reply_mark *begin)
{
    struct part item;
    for (; count > 0 && parts_next(w, &item); count--) {
        note_taken(call, key, &item);
        reply_value(call->reply, item.value);
        if (command_refuse_long_reply(call, begin))
            return false;
    }
    return true;
}

/* The same as the two steps for several items, but finds the item only once. */
static bool pop_one(struct command_call *call, struct bytes key, struct parts_walk *w,
                    const struct reply_mark *begin)
{
    struct part item;
    CHECK(parts_next(w, &item));
    note_taken(call, key, &item);
    reply_value(call->reply, item.value);
    if (remove_item(call, key, item.name))
        return true;
    refuse_removal(call, begin);
    return false;
}

bool command_pop_items(struct command_call *call, struct bytes key, const struct item_popping *how)
{
    struct parts list;
    struct reply_mark begin = reply_mark(call->reply);
    if (!command_parts(call, key, RECORD_ITEM, &list))
        return true;
    uint64_t all = parts_count(&list), count = how->count == 0 ? 1 : how->count;
    if (all == 0)
        return false;
    count = count < all ? count : all;
    if (how->with_key) {
        reply_list(call->reply, 2);
        reply_key(call->reply, key);
    }
    if (how->count > 0)
        reply_list(call->reply, count);
    struct parts_walk w = how->right ? parts_walk_back(&list, all) : parts_walk(&list, 0);
    bool popped = count == 1
                      ? pop_one(call, key, &w, &begin)
                      : reply_items(call, key, &w, count, &begin) &&
                            remove_items(call, key, how->right ? all - count : 0, count, &begin);
    if (popped)
        command_notify_removal(call, EVENT_LIST, how->right ? "rpop" : "lpop", key);
    return true;
}

/* The count is in words[2]. */
static void pop_some(struct command_call *call, bool right)
{
    struct parts list;
    int64_t count;
    struct bytes key = call->words[1];
    if (!command_parse_integer(call->words[2], &count) || count < 0) {
        reply_error(call->reply, "value is out of range, must be positive");
    } else if (count > 0) {
        struct item_popping how = {.right = right, .count = (uint64_t)count};
        if (!command_pop_items(call, key, &how))
            reply_missing_list(call->reply);
    } else if (lists_use(call, &list)) {
        if (parts_count(&list) == 0)
            reply_missing_list(call->reply);
        else
            reply_list(call->reply, 0);
    }
}

static void pop(struct command_call *call, bool right)
{
    struct item_popping how = {.right = right};
    if (call->word_count > 3)
        command_refuse_arity(call);
    else if (call->word_count == 3)
        pop_some(call, right);
    else if (!command_pop_items(call, call->words[1], &how))
        reply_missing(call->reply);
}

static void pop_left(struct command_call *call)
{
    pop(call, false);
}

static void pop_right(struct command_call *call)
{
    pop(call, true);
}

/* --- moving -------------------------------------------------------------------------------- */

/* Moves an item to words[2]. So if this is the same list, it never gets empty, and keeps its expiry. */
static void move_item(struct command_call *call, struct bytes key, const struct part *item,
                      const struct item_popping *how)
{
    struct buffer value, position;
    enum position_end to = how->to_right ? POSITION_RIGHT : POSITION_LEFT;
    bool copied = command_copy(call, item->value, &value);
    if (command_copy(call, item->name, &position) && copied &&
        lists_admit(call, call->words[2], buffer_bytes(&value)) &&
        command_push(call, call->words[2], to, buffer_bytes(&value)) &&
        command_remove_part(call, key, RECORD_ITEM, buffer_bytes(&position))) {
        command_notify(call, EVENT_LIST, how->to_right ? "rpush" : "lpush", call->words[2]);
        command_notify_removal(call, EVENT_LIST, how->right ? "rpop" : "lpop", key);
        reply_value(call->reply, buffer_bytes(&value));
    }
    buffer_close(&value);
    buffer_close(&position);
}

bool command_move_item(struct command_call *call, const struct item_popping *how)
{
    struct parts list, other;
    struct part item;
    struct bytes key = call->words[1];
    if (!lists_use(call, &list))
        return true;
    uint64_t count = parts_count(&list);
    if (count == 0)
        return false;
    if (!command_parts(call, call->words[2], RECORD_ITEM, &other))
        return true;
    struct parts_walk w = parts_walk(&list, how->right ? count - 1 : 0);
    CHECK(parts_next(&w, &item));
    note_taken(call, key, &item);
    move_item(call, key, &item, how);
    return true;
}

bool command_read_ends(struct command_call *call, struct item_popping *how)
{
    bool *right[] = {&how->right, &how->to_right};
    for (size_t i = 0; i < 2; i++) {
        *right[i] = command_word_is(call, 3 + i, "RIGHT");
        if (*right[i] || command_word_is(call, 3 + i, "LEFT"))
            continue;
        reply_error_syntax(call->reply);
        return false;
    }
    return true;
}

static void move(struct command_call *call)
{
    struct item_popping how = {.count = 0};
    if (command_read_ends(call, &how) && !command_move_item(call, &how))
        reply_missing(call->reply);
}

static void move_right_to_left(struct command_call *call)
{
    if (!command_move_item(call, &(struct item_popping){.right = true}))
        reply_missing(call->reply);
}

const struct command commands_list_ends[] = {
    {"LPOP", pop_left, "list", ACCESS_WRITE, .arity = -2, .keys = {KEY(1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST, .usage = "key [count]",
     .summary = "take items away from the left end"},
    {"RPOP", pop_right, "list", ACCESS_WRITE, .arity = -2, .keys = {KEY(1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST, .usage = "key [count]",
     .summary = "take items away from the right end"},
    {"LMOVE", move, "list", ACCESS_WRITE, .arity = 5,
     .keys = {KEY(1, "RW access delete"), KEY(2, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS, .usage = "key other-key LEFT|RIGHT LEFT|RIGHT",
     .summary = "move an item from an end of a list to an end of another one, or of the same"},
    {"RPOPLPUSH", move_right_to_left, "list", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access delete"), KEY(2, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS, .usage = "key other-key",
     .summary = "the same as LMOVE key other-key RIGHT LEFT"},
    {"LREM", remove_values, "list", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | SLOW, .usage = "key count value",
     .summary = "remove items with this value; with a count below 0, from the right end on, and "
                "with 0 all"},
    {"LTRIM", trim, "list", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | READS_FIRST | SLOW, .usage = "key first last",
     .summary = "keep only these items: indexes from 0, or from -1 backwards"},
    {0},
};
