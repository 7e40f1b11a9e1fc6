/* Commands that take items away from lists: mostly from an end. */
#include "../shared/arguments.h"
#include "../shared/popping.h"
#include "kv/client/blocking.h"
#include "kv/client/bulk.h"
#include "kv/client/events.h"
#include "kv/commands/table.h"

static bool open_list(struct command_call *call, struct db_elements *list)
{
    return db_elements_open(call, call->words[1], DB_LIST, list);
}

/* --- removing ------------------------------------------------------------------------------ */

static void cmd_ltrim(struct command_call *call)
{
    struct db_elements list;
    int64_t first, last;
    if (!command_integer(call, 2, &first) || !command_integer(call, 3, &last) ||
        !open_list(call, &list))
        return;
    uint64_t count = db_elements_count(&list);
    if (!db_list_keep(&list, db_elements_between(&list, first, last)))
        return;
    if (count > 0)
        command_notify_removal(call, EVENT_LIST, "ltrim", list.key);
    reply_ok(call->reply);
}

/* Returns a walk over the last `left` items of a walk in this order. */
static struct db_walk walk_rest(struct db_elements *list, enum db_order order, uint64_t left)
{
    uint64_t first = order == DB_BACKWARD ? 0 : db_elements_count(list) - left;
    return db_elements_walk(list, (struct db_range){first, first + left}, order);
}

/* Counts up to `most` items that LREM removes. *left: gets the place of the first one, for walk_rest(). */
static uint64_t count_equal(struct db_elements *list, enum db_order order, uint64_t most,
                            uint64_t *left)
{
    struct db_element item;
    struct db_walk w = db_elements_walk(list, DB_ALL, order);
    uint64_t found = 0;
    while (found < most && db_list_next_equal(&w, list->call->words[3], &item)) {
        if (found++ == 0)
            *left = w.left + 1;
    }
    return found;
}

static void cmd_lrem(struct command_call *call)
{
    struct db_elements list;
    struct db_element item;
    int64_t count;
    if (!command_signed_count(call, 2, &count) || !open_list(call, &list))
        return;
    enum db_order order = count < 0 ? DB_BACKWARD : DB_FORWARD;
    uint64_t removed = 0, most = (uint64_t)(count < 0 ? -count : count);
    uint64_t left = db_elements_count(&list);
    if (most != 1) {
        most = count_equal(&list, order, most == 0 ? UINT64_MAX : most, &left);
        if (!db_list_admits_removal(&list, most, call->words[3]))
            return;
    }
    for (; removed < most; removed++) {
        struct db_walk w = walk_rest(&list, order, left);
        if (!db_list_next_equal(&w, call->words[3], &item))
            break;
        if (!db_elements_remove(&list, &item))
            return;
        left = w.left;
    }
    if (removed > 0)
        command_notify_removal(call, EVENT_LIST, "lrem", list.key);
    reply_number(call->reply, (int64_t)removed);
}

/* --- popping ------------------------------------------------------------------------------- */

static void pop_items(struct db_elements *list, const struct popping *p, uint64_t count)
{
    struct command_call *call = list->call;
    struct db_element item;
    uint64_t first = p->last ? db_elements_count(list) - count : 0;
    struct db_range range = {first, first + count};
    struct db_walk w = db_elements_walk(list, range, p->last ? DB_BACKWARD : DB_FORWARD);
    if (p->with_key) {
        reply_list(call->reply, 2);
        reply_key(call->reply, list->key);
    }
    if (p->count > 0)
        reply_list(call->reply, count);
    while (db_elements_next(&w, &item)) {
        reply_value(call->reply, item.value);
        if (count > 1 && command_refuse_long_reply(call, &list->begin))
            return;
    }
    bool is_bulk = count > 1 || buffer_size(call->reply->out) > BULK_SMALL_BYTES;
    if (is_bulk ? db_list_take_range(list, range) : db_list_take(list, &item))
        command_notify_removal(call, EVENT_LIST, p->last ? "rpop" : "lpop", list->key);
}

static struct popping from_end(enum db_end end)
{
    return (struct popping){DB_LIST, pop_items, .last = end == DB_RIGHT};
}

static void pop(struct command_call *call, struct popping p)
{
    struct db_elements list;
    int64_t count = 0;
    bool counted = call->word_count == 3;
    if (call->word_count > 3) {
        command_refuse_arity(call);
    } else if (counted && (!command_parse_integer(call->words[2], &count) || count < 0)) {
        reply_error(call->reply, "value is out of range, must be positive");
    } else if (!counted || count > 0) {
        p.count = (uint64_t)count;
        if (!popping_from(call, call->words[1], &p))
            (counted ? reply_missing_list : reply_missing)(call->reply);
    } else if (open_list(call, &list)) {
        if (db_elements_exist(&list))
            reply_list(call->reply, 0);
        else
            reply_missing_list(call->reply);
    }
}

static void cmd_lpop(struct command_call *call)
{
    pop(call, from_end(DB_LEFT));
}

static void cmd_rpop(struct command_call *call)
{
    pop(call, from_end(DB_RIGHT));
}

static void cmd_blpop(struct command_call *call)
{
    popping_one_or_wait(call, from_end(DB_LEFT));
}

static void cmd_brpop(struct command_call *call)
{
    popping_one_or_wait(call, from_end(DB_RIGHT));
}

static void cmd_lmpop(struct command_call *call)
{
    popping_some(call, from_end(DB_LEFT), false);
}

static void cmd_blmpop(struct command_call *call)
{
    popping_some(call, from_end(DB_LEFT), true);
}

/* --- moving -------------------------------------------------------------------------------- */

/* list: not empty. */
static void move_item(struct db_elements *list, enum db_end from, enum db_end to)
{
    struct command_call *call = list->call;
    struct db_elements other;
    struct buffer value;
    if (!db_elements_open(call, call->words[2], DB_LIST, &other))
        return;
    struct db_element item =
        db_elements_at(list, from == DB_LEFT ? 0 : db_elements_count(list) - 1);
    if (db_keep(call, item.value, &value) && db_elements_move(list, &item, &other, to)) {
        command_notify(call, EVENT_LIST, to == DB_LEFT ? "lpush" : "rpush", other.key);
        command_notify_removal(call, EVENT_LIST, from == DB_LEFT ? "lpop" : "rpop", list->key);
        reply_value(call->reply, buffer_bytes(&value));
    }
    buffer_close(&value);
}

/* waits: the last word is a timeout. */
static void move(struct command_call *call, enum db_end from, enum db_end to, bool waits)
{
    struct db_elements list;
    uint64_t timeout_ms = 0;
    if ((waits && !popping_timeout(call, call->word_count - 1, &timeout_ms)) ||
        !open_list(call, &list))
        return;
    if (db_elements_count(&list) > 0)
        move_item(&list, from, to);
    else if (!waits || call->in_exec)
        reply_missing(call->reply);
    else
        blocking_begin(call, (enum record_kind)DB_LIST, call->words + 1, 1, timeout_ms);
}

static bool read_end(struct command_call *call, size_t index, enum db_end *end)
{
    *end = command_word_is(call, index, "RIGHT") ? DB_RIGHT : DB_LEFT;
    if (*end == DB_RIGHT || command_word_is(call, index, "LEFT"))
        return true;
    reply_error_syntax(call->reply);
    return false;
}

static void cmd_lmove(struct command_call *call)
{
    enum db_end from, to;
    if (read_end(call, 3, &from) && read_end(call, 4, &to))
        move(call, from, to, false);
}

static void cmd_blmove(struct command_call *call)
{
    enum db_end from, to;
    if (read_end(call, 3, &from) && read_end(call, 4, &to))
        move(call, from, to, true);
}

static void cmd_rpoplpush(struct command_call *call)
{
    move(call, DB_RIGHT, DB_LEFT, false);
}

static void cmd_brpoplpush(struct command_call *call)
{
    move(call, DB_RIGHT, DB_LEFT, true);
}

const struct command commands_list_ends[] = {
    {"LPOP", cmd_lpop, "list", ACCESS_WRITE, .arity = -2, .keys = {KEY(1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST, .usage = "key [count]",
     .summary = "Pops items from the head of a list.", .claims = claims_always},
    {"RPOP", cmd_rpop, "list", ACCESS_WRITE, .arity = -2, .keys = {KEY(1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST, .usage = "key [count]",
     .summary = "Pops items from the tail of a list.", .claims = claims_always},
    {"LMOVE", cmd_lmove, "list", ACCESS_WRITE, .arity = 5,
     .keys = {KEY(1, "RW access delete"), KEY(2, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS, .usage = "key other-key LEFT|RIGHT LEFT|RIGHT",
     .summary = "Moves an item from one end of a list to one end of another, or of the same list.",
     .claims = claims_always},
    {"RPOPLPUSH", cmd_rpoplpush, "list", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access delete"), KEY(2, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS, .usage = "key other-key",
     .summary = "Moves the tail of a list to the head of another.", .claims = claims_always},
    {"BLPOP", cmd_blpop, "list", ACCESS_WRITE, .arity = -3,
     .keys = {KEYS(1, -2, 1, "RW access delete")}, .flags = WRITE | READS_FIRST | LONG | BLOCKS,
     .usage = "key [key ...] seconds",
     .summary = "Pops the head of the first non-empty list. Blocks while all are empty.",
     .claims = claims_always},
    {"BRPOP", cmd_brpop, "list", ACCESS_WRITE, .arity = -3,
     .keys = {KEYS(1, -2, 1, "RW access delete")}, .flags = WRITE | READS_FIRST | LONG | BLOCKS,
     .usage = "key [key ...] seconds",
     .summary = "Pops the tail of the first non-empty list. Blocks while all are empty.",
     .claims = claims_always},
    {"BLMOVE", cmd_blmove, "list", ACCESS_WRITE, .arity = 6,
     .keys = {KEY(1, "RW access delete"), KEY(2, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | LONG | BLOCKS,
     .usage = "key other-key LEFT|RIGHT LEFT|RIGHT seconds",
     .summary = "Moves an item between lists. Blocks while the source is empty.",
     .claims = claims_always},
    {"BRPOPLPUSH", cmd_brpoplpush, "list", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW access delete"), KEY(2, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | LONG | BLOCKS, .usage = "key other-key seconds",
     .summary =
         "Moves the tail of a list to the head of another. Blocks while the source is empty.",
     .claims = claims_always},
    {"LMPOP", cmd_lmpop, "list", ACCESS_WRITE, .arity = -4,
     .keys = {KEYS_AFTER_COUNT(1, "RW access delete")}, .flags = WRITE | READS_FIRST | LONG,
     .usage = "numkeys key [key ...] LEFT|RIGHT [COUNT number]",
     .summary = "Pops items from the first non-empty list.", .claims = claims_always},
    {"BLMPOP", cmd_blmpop, "list", ACCESS_WRITE, .arity = -5,
     .keys = {KEYS_AFTER_COUNT(2, "RW access delete")},
     .flags = WRITE | READS_FIRST | LONG | BLOCKS,
     .usage = "seconds numkeys key [key ...] LEFT|RIGHT [COUNT number]",
     .summary = "Pops items from the first non-empty list. Blocks while all are empty.",
     .claims = claims_always},
    {"LREM", cmd_lrem, "list", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | SLOW, .usage = "key count value",
     .summary = "Removes list items by value. A negative count starts at the tail; 0 removes all."},
    {"LTRIM", cmd_ltrim, "list", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | READS_FIRST | SLOW, .usage = "key first last",
     .summary = "Removes all list items outside a range of indexes."},
    {},
};
