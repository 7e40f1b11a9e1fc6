/* Commands that take items from the first of several keys that has some. Most of them wait until there is one. */
#include "kv/commands/popping.h"

#include "../shared/internal.h"
#include "kv/client/blocking.h"
#include "kv/client/clients.h"
#include "kv/commands/table.h"

struct popping {
    enum record_kind kind; /* RECORD_ITEM, or RECORD_SCORE */
    const struct bytes *keys;
    size_t key_count;
    struct item_popping items;
    struct score_popping scores;
};

/* --- words --------------------------------------------------------------------------------- */

/* Reads a timeout in seconds, or replies with an error. */
static bool read_timeout(struct command_call *call, size_t index, uint64_t *timeout_ms)
{
    long double ms;
    if (!command_parse_float(call->words[index], &ms)) {
        reply_error(call->reply, "timeout is not a float or out of range");
        return false;
    }
    ms *= 1000;
    if (ms <= -1 || ms >= (long double)INT64_MAX) { /* Redis also says this if it is too long */
        reply_error(call->reply, "timeout is negative");
        return false;
    }
    *timeout_ms = ms <= 0 ? 0 : (uint64_t)ms;
    *timeout_ms += (long double)*timeout_ms < ms; /* rounds up */
    return true;
}

/* Reads the options after the end of LMPOP, or replies with an error. */
static bool read_count(struct command_call *call, size_t index, uint64_t *count)
{
    int64_t number = 0;
    for (; index < call->word_count; index += 2) {
        if (number > 0 || index + 1 == call->word_count || !command_word_is(call, index, "COUNT")) {
            reply_error_syntax(call->reply);
            return false;
        }
        if (!command_parse_integer(call->words[index + 1], &number) || number <= 0) {
            reply_error(call->reply, "count should be greater than 0");
            return false;
        }
    }
    *count = number > 0 ? (uint64_t)number : 1;
    return true;
}

/* Reads the words of LMPOP and similar commands from words[index] on: numkeys key [key ...] LEFT|RIGHT
 * [COUNT count]. Or replies with an error. */
static bool read_words(struct command_call *call, size_t index, struct popping *p)
{
    bool items = p->kind == RECORD_ITEM;
    uint64_t count;
    int64_t keys;
    if (!command_parse_integer(call->words[index], &keys) || keys <= 0) {
        reply_error(call->reply, "numkeys should be greater than 0");
        return false;
    }
    bool fits = (uint64_t)keys < call->word_count - index - 1;
    size_t end = fits ? index + 1 + (size_t)keys : index;
    bool last = command_word_is(call, end, items ? "RIGHT" : "MAX");
    if (!fits || (!last && !command_word_is(call, end, items ? "LEFT" : "MIN"))) {
        reply_error_syntax(call->reply);
        return false;
    }
    if (!read_count(call, end + 1, &count))
        return false;
    p->keys = call->words + index + 1;
    p->key_count = (size_t)keys;
    p->items = (struct item_popping){.right = last, .with_key = true, .count = count};
    p->scores =
        (struct score_popping){.greatest = last, .with_key = true, .count = count, .nested = true};
    return true;
}

/* --- several keys -------------------------------------------------------------------------- */

static bool pop_from(struct command_call *call, struct bytes key, const struct popping *p)
{
    return p->kind == RECORD_ITEM ? command_pop_items(call, key, &p->items)
                                  : command_pop_scores(call, key, &p->scores);
}

/* Returns false without a reply if all keys are empty. */
static bool pop_from_first(struct command_call *call, const struct popping *p)
{
    if (call->served != NULL)
        return pop_from(call, *call->served, p);
    for (size_t i = 0; i < p->key_count; i++) {
        if (pop_from(call, p->keys[i], p))
            return true;
    }
    return false;
}

static void pop_or_wait(struct command_call *call, const struct popping *p, size_t timeout_index)
{
    uint64_t timeout_ms;
    if (!read_timeout(call, timeout_index, &timeout_ms) || pop_from_first(call, p))
        return;
    if (call->in_exec)
        reply_missing_list(call->reply);
    else
        blocking_begin(call, p->kind, p->keys, p->key_count, timeout_ms);
}

/* Runs a command with the words: key [key ...] timeout. */
static void pop_one_or_wait(struct command_call *call, struct popping p)
{
    p.keys = call->words + 1;
    p.key_count = call->word_count - 2;
    p.items.with_key = p.scores.with_key = true;
    p.scores.count = 1;
    pop_or_wait(call, &p, call->word_count - 1);
}

/* Runs LMPOP and ZMPOP. */
static void pop_some(struct command_call *call, enum record_kind kind)
{
    struct popping p = {.kind = kind};
    if (read_words(call, 1, &p) && !pop_from_first(call, &p))
        reply_missing_list(call->reply);
}

/* Runs BLMPOP and BZMPOP. */
static void pop_some_or_wait(struct command_call *call, enum record_kind kind)
{
    struct popping p = {.kind = kind};
    if (read_words(call, 2, &p))
        pop_or_wait(call, &p, 1);
}

/* --- lists --------------------------------------------------------------------------------- */

static void pop_left(struct command_call *call)
{
    pop_one_or_wait(call, (struct popping){.kind = RECORD_ITEM});
}

static void pop_right(struct command_call *call)
{
    pop_one_or_wait(call, (struct popping){.kind = RECORD_ITEM, .items = {.right = true}});
}

static void pop_items(struct command_call *call)
{
    pop_some(call, RECORD_ITEM);
}

static void pop_items_or_wait(struct command_call *call)
{
    pop_some_or_wait(call, RECORD_ITEM);
}

static void move_or_wait(struct command_call *call, const struct item_popping *how)
{
    uint64_t timeout_ms;
    if (!read_timeout(call, call->word_count - 1, &timeout_ms) || command_move_item(call, how))
        return;
    if (call->in_exec)
        reply_missing(call->reply);
    else
        blocking_begin(call, RECORD_ITEM, call->words + 1, 1, timeout_ms);
}

static void move(struct command_call *call)
{
    struct item_popping how = {.count = 0};
    if (command_read_ends(call, &how))
        move_or_wait(call, &how);
}

static void move_right_to_left(struct command_call *call)
{
    move_or_wait(call, &(struct item_popping){.right = true});
}

/* --- sorted sets --------------------------------------------------------------------------- */

static void pop_smallest(struct command_call *call)
{
    pop_one_or_wait(call, (struct popping){.kind = RECORD_SCORE});
}

static void pop_greatest(struct command_call *call)
{
    pop_one_or_wait(call, (struct popping){.kind = RECORD_SCORE, .scores = {.greatest = true}});
}

static void pop_members(struct command_call *call)
{
    pop_some(call, RECORD_SCORE);
}

static void pop_members_or_wait(struct command_call *call)
{
    pop_some_or_wait(call, RECORD_SCORE);
}

const struct command commands_popping[] = {
    {"BLPOP", pop_left, "list", ACCESS_WRITE, .arity = -3,
     .keys = {KEYS(1, -2, 1, "RW access delete")},
     .flags = WRITE | READS_FIRST | LONG | BLOCKS | NO_SCRIPT, .usage = "key [key ...] seconds",
     .summary = "take an item from the left end of the first list that has one; wait for it if "
                "there is none"},
    {"BRPOP", pop_right, "list", ACCESS_WRITE, .arity = -3,
     .keys = {KEYS(1, -2, 1, "RW access delete")},
     .flags = WRITE | READS_FIRST | LONG | BLOCKS | NO_SCRIPT, .usage = "key [key ...] seconds",
     .summary = "the same as BLPOP, from the right end"},
    {"BLMOVE", move, "list", ACCESS_WRITE, .arity = 6,
     .keys = {KEY(1, "RW access delete"), KEY(2, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | LONG | BLOCKS | NO_SCRIPT,
     .usage = "key other-key LEFT|RIGHT LEFT|RIGHT seconds",
     .summary = "the same as LMOVE, but wait for an item if there is none"},
    {"BRPOPLPUSH", move_right_to_left, "list", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW access delete"), KEY(2, "RW insert")},
     .flags = WRITE | READS_FIRST | GROWS | LONG | BLOCKS | NO_SCRIPT,
     .usage = "key other-key seconds",
     .summary = "the same as BLMOVE key other-key RIGHT LEFT seconds"},
    {"LMPOP", pop_items, "list", ACCESS_WRITE, .arity = -4,
     .keys = {KEYS_AFTER_COUNT(1, "RW access delete")}, .flags = WRITE | READS_FIRST | LONG,
     .usage = "numkeys key [key ...] LEFT|RIGHT [COUNT number]",
     .summary = "take items from an end of the first list that has some"},
    {"BLMPOP", pop_items_or_wait, "list", ACCESS_WRITE, .arity = -5,
     .keys = {KEYS_AFTER_COUNT(2, "RW access delete")},
     .flags = WRITE | READS_FIRST | LONG | BLOCKS,
     .usage = "seconds numkeys key [key ...] LEFT|RIGHT [COUNT number]",
     .summary = "the same as LMPOP, but wait for an item if there is none"},
    {"ZMPOP", pop_members, "sorted-set", ACCESS_WRITE, .arity = -4,
     .keys = {KEYS_AFTER_COUNT(1, "RW access delete")}, .flags = WRITE | READS_FIRST | LONG,
     .usage = "numkeys key [key ...] MIN|MAX [COUNT number]",
     .summary = "take the members with the smallest or greatest scores of the first sorted set "
                "that has some"},
    {"BZPOPMIN", pop_smallest, "sorted-set", ACCESS_WRITE, .arity = -3,
     .keys = {KEYS(1, -2, 1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST | LONG | BLOCKS | NO_SCRIPT,
     .usage = "key [key ...] seconds",
     .summary = "take the member with the smallest score of the first sorted set that has one; "
                "wait for it if "
                "there is none"},
    {"BZPOPMAX", pop_greatest, "sorted-set", ACCESS_WRITE, .arity = -3,
     .keys = {KEYS(1, -2, 1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST | LONG | BLOCKS | NO_SCRIPT,
     .usage = "key [key ...] seconds", .summary = "the same as BZPOPMIN, with the greatest score"},
    {"BZMPOP", pop_members_or_wait, "sorted-set", ACCESS_WRITE, .arity = -5,
     .keys = {KEYS_AFTER_COUNT(2, "RW access delete")},
     .flags = WRITE | READS_FIRST | LONG | BLOCKS,
     .usage = "seconds numkeys key [key ...] MIN|MAX [COUNT number]",
     .summary = "the same as ZMPOP, but wait for a member if there is none"},
    {0},
};
