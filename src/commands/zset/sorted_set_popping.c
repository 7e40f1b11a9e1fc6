/* Commands that remove the members with the smallest or greatest scores, and reply with them. */
#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/commands/popping.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "sorted_sets.h"

/* Replies with the members, and copies their names. The walk begins with the first one. */
static bool reply_and_copy(struct command_call *call, struct bytes key, struct parts_walk *w,
                           const struct score_popping *how, struct buffer *names)
{
    struct part member;
    struct reply_mark begin = reply_mark(call->reply);
    uint64_t count = how->count;
    if (how->with_key && how->nested) {
        reply_list(call->reply, 2);
        reply_key(call->reply, key);
        reply_list(call->reply, count);
    } else {
        reply_list(call->reply, (how->nested ? count : 2 * count) + how->with_key);
        if (how->with_key)
            reply_key(call->reply, key);
    }
    for (; count > 0 && parts_next(w, &member); count--) {
        if (how->nested)
            reply_list(call->reply, 2);
        reply_key(call->reply, member.name);
        reply_double(call->reply, score_read(member.value));
        copied_add(names, member.name);
        if (command_refuse_long_reply(call, &begin))
            return false;
    }
    if (buffer_failed(names)) {
        reply_take_back(call->reply, &begin);
        reply_error(call->reply, "out of memory; nothing was removed");
    }
    return !buffer_failed(names);
}

static void pop(struct command_call *call, struct bytes key, struct parts_walk *w,
                const struct score_popping *how)
{
    struct buffer names;
    struct bytes name;
    struct reply_mark begin = reply_mark(call->reply);
    buffer_init(&names, call->replica->allocator);
    bool removed = reply_and_copy(call, key, w, how, &names);
    struct bytes rest = buffer_bytes(&names);
    while (removed && copied_next(&rest, &name)) {
        removed = command_remove_part(call, key, RECORD_SCORE, name);
        if (!removed) {
            reply_take_back(call->reply, &begin);
            reply_error(call->reply, "out of memory; not all members were removed");
        }
    }
    if (removed)
        command_notify_removal(call, EVENT_SORTED, how->greatest ? "zpopmax" : "zpopmin", key);
    buffer_close(&names);
}

bool command_pop_scores(struct command_call *call, struct bytes key,
                        const struct score_popping *how)
{
    struct parts set;
    struct score_popping some = *how;
    if (!command_parts(call, key, RECORD_SCORE, &set))
        return true;
    uint64_t all = parts_count(&set);
    if (all == 0)
        return false;
    struct parts ranked = parts_by_score(&set);
    struct parts_walk w = how->greatest ? parts_walk_back(&ranked, all) : parts_walk(&ranked, 0);
    some.count = how->count < all ? how->count : all;
    pop(call, key, &w, &some);
    return true;
}

/* Runs ZPOPMIN and ZPOPMAX. */
static void pop_from_key(struct command_call *call, bool greatest)
{
    struct parts set;
    int64_t count = 1;
    bool counted = call->word_count == 3;
    if (call->word_count > 3) {
        reply_error_syntax(call->reply);
        return;
    }
    if (counted && (!command_parse_integer(call->words[2], &count) || count < 0)) {
        reply_error(call->reply, "value is out of range, must be positive");
        return;
    }
    struct score_popping how = {.greatest = greatest,
                                .count = (uint64_t)count,
                                .nested = counted && call->reply->form == REPLY_RESP3};
    if (count == 0 ? command_parts(call, call->words[1], RECORD_SCORE, &set)
                   : !command_pop_scores(call, call->words[1], &how))
        reply_list(call->reply, 0);
}

static void pop_smallest(struct command_call *call)
{
    pop_from_key(call, false);
}

static void pop_greatest(struct command_call *call)
{
    pop_from_key(call, true);
}

const struct command commands_sorted_pops[] = {
    {"ZPOPMIN", pop_smallest, "sorted-set", ACCESS_WRITE, .arity = -2,
     .keys = {KEY(1, "RW access delete")}, .flags = WRITE | READS_FIRST | FAST | LONG,
     .usage = "key [number]",
     .summary = "remove the members with the smallest scores, and answer them"},
    {"ZPOPMAX", pop_greatest, "sorted-set", ACCESS_WRITE, .arity = -2,
     .keys = {KEY(1, "RW access delete")}, .flags = WRITE | READS_FIRST | FAST | LONG,
     .usage = "key [number]",
     .summary = "remove the members with the greatest scores, and answer them"},
    {0},
};
