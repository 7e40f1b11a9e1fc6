/* Commands that remove the members with the smallest or greatest scores, and reply with them. */
#include "../shared/popping.h"
#include "kv/commands/table.h"
#include "sorted_sets.h"

static void pop_members(struct db_elements *set, const struct popping *p, uint64_t count)
{
    struct reply *r = set->call->reply;
    bool nested = p->count > 0 && (p->with_key || r->form == REPLY_RESP3);
    uint64_t first = p->last ? db_elements_count(set) - count : 0;
    struct db_range range = {first, first + count};
    enum db_order order = p->last ? DB_BACKWARD : DB_FORWARD;
    if (p->with_key) {
        reply_list(r, nested ? 2 : 3);
        reply_key(r, set->key);
    }
    if (nested || !p->with_key)
        reply_list(r, nested ? count : 2 * count);
    if (command_reply_walk(set, db_elements_walk(set, range, order),
                           nested ? reply_nested_member : reply_scored_member) &&
        db_elements_remove_range(set, range, order))
        command_notify_removal(set->call, EVENT_SORTED, p->last ? "zpopmax" : "zpopmin", set->key);
}

static const struct popping SMALLEST = {DB_ZSET, pop_members, .last = false},
                            GREATEST = {DB_ZSET, pop_members, .last = true};

static void pop(struct command_call *call, struct popping p)
{
    struct db_elements set;
    int64_t count = 0;
    bool counted = call->word_count == 3;
    if (call->word_count > 3) {
        reply_error_syntax(call->reply);
        return;
    }
    if (counted && (!command_parse_integer(call->words[2], &count) || count < 0)) {
        reply_error(call->reply, "value is out of range, must be positive");
        return;
    }
    p.count = (uint64_t)count;
    if (counted && count == 0 ? db_elements_open(call, call->words[1], DB_ZSET, &set)
                              : !popping_from(call, call->words[1], &p))
        reply_list(call->reply, 0);
}

static void cmd_zpopmin(struct command_call *call)
{
    pop(call, SMALLEST);
}

static void cmd_zpopmax(struct command_call *call)
{
    pop(call, GREATEST);
}

static void cmd_bzpopmin(struct command_call *call)
{
    popping_one_or_wait(call, SMALLEST);
}

static void cmd_bzpopmax(struct command_call *call)
{
    popping_one_or_wait(call, GREATEST);
}

static void cmd_zmpop(struct command_call *call)
{
    popping_some(call, SMALLEST, false);
}

static void cmd_bzmpop(struct command_call *call)
{
    popping_some(call, SMALLEST, true);
}

const struct command commands_sorted_pops[] = {
    {"ZPOPMIN", cmd_zpopmin, "sorted-set", ACCESS_WRITE, .arity = -2,
     .keys = {KEY(1, "RW access delete")}, .flags = WRITE | READS_FIRST | FAST | LONG,
     .usage = "key [number]", .summary = "Pops the members with the lowest scores.",
     .claims = claims_always},
    {"ZPOPMAX", cmd_zpopmax, "sorted-set", ACCESS_WRITE, .arity = -2,
     .keys = {KEY(1, "RW access delete")}, .flags = WRITE | READS_FIRST | FAST | LONG,
     .usage = "key [number]", .summary = "Pops the members with the highest scores.",
     .claims = claims_always},
    {"ZMPOP", cmd_zmpop, "sorted-set", ACCESS_WRITE, .arity = -4,
     .keys = {KEYS_AFTER_COUNT(1, "RW access delete")}, .flags = WRITE | READS_FIRST | LONG,
     .usage = "numkeys key [key ...] MIN|MAX [COUNT number]",
     .summary = "Pops the lowest or highest members from the first non-empty sorted set.",
     .claims = claims_always},
    {"BZPOPMIN", cmd_bzpopmin, "sorted-set", ACCESS_WRITE, .arity = -3,
     .keys = {KEYS(1, -2, 1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST | LONG | BLOCKS, .usage = "key [key ...] seconds",
     .summary = "Pops the member with the lowest score. Blocks while all sorted sets are empty.",
     .claims = claims_always},
    {"BZPOPMAX", cmd_bzpopmax, "sorted-set", ACCESS_WRITE, .arity = -3,
     .keys = {KEYS(1, -2, 1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST | LONG | BLOCKS, .usage = "key [key ...] seconds",
     .summary = "Pops the member with the highest score. Blocks while all sorted sets are empty.",
     .claims = claims_always},
    {"BZMPOP", cmd_bzmpop, "sorted-set", ACCESS_WRITE, .arity = -5,
     .keys = {KEYS_AFTER_COUNT(2, "RW access delete")},
     .flags = WRITE | READS_FIRST | LONG | BLOCKS,
     .usage = "seconds numkeys key [key ...] MIN|MAX [COUNT number]",
     .summary = "Pops members from the first non-empty sorted set. Blocks while all are empty.",
     .claims = claims_always},
    {},
};
