/* Commands on one set. Each member is a part of the key (RECORD_MEMBER) without a value. */
#include "../shared/internal.h"
#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/elements.h"
#include "kv/db/key.h"

#include <inttypes.h>

/* --- reading ------------------------------------------------------------------------------- */

/* Finds the members of words[1] to read them, or replies with an error. */
static bool read_set(struct command_call *call, struct parts *set)
{
    return command_read_parts(call, call->words[1], RECORD_MEMBER, set);
}

/* The same, to change them. */
static bool use_set(struct command_call *call, struct parts *set)
{
    return command_parts(call, call->words[1], RECORD_MEMBER, set);
}

static void reply_member(struct reply *r, const struct part *member)
{
    reply_key(r, member->name);
}

static const struct part_form MEMBERS = {reply_member, 1};

static void has_member(struct command_call *call)
{
    struct parts set;
    struct part member;
    if (read_set(call, &set))
        reply_number(call->reply, parts_find(&set, call->words[2], &member));
}

static void have_members(struct command_call *call)
{
    struct parts set;
    struct part member;
    if (!read_set(call, &set))
        return;
    reply_list(call->reply, call->word_count - 2);
    for (size_t i = 2; i < call->word_count; i++)
        reply_number(call->reply, parts_find(&set, call->words[i], &member));
}

static void count_members(struct command_call *call)
{
    struct parts set;
    if (read_set(call, &set))
        reply_number(call->reply, (int64_t)parts_count(&set));
}

static void get_members(struct command_call *call)
{
    struct parts set;
    struct reply_mark begin = reply_mark(call->reply);
    if (!read_set(call, &set))
        return;
    reply_set(call->reply, parts_count(&set));
    command_all_parts(call, &set, &begin, reply_member);
}

static void scan_members(struct command_call *call)
{
    command_scan_parts(call, RECORD_MEMBER, &MEMBERS);
}

/* Replies with one random member, or that there is none. */
static void get_random_member(struct command_call *call)
{
    struct parts set;
    if (!read_set(call, &set))
        return;
    if (parts_count(&set) > 0)
        reply_key(call->reply, command_random_part(call, &set).name);
    else
        reply_missing(call->reply);
}

static void get_random_members(struct command_call *call)
{
    struct parts set;
    int64_t count;
    if (call->word_count == 2)
        get_random_member(call);
    else if (call->word_count > 3)
        reply_error_syntax(call->reply);
    else if (!command_integer(call, 2, &count))
        return;
    else if (count == INT64_MIN)
        reply_error(call->reply,
                    "value is out of range, value must between %" PRId64 " and %" PRId64,
                    -INT64_MAX, INT64_MAX);
    else if (read_set(call, &set))
        command_random_parts(call, &set, count, &MEMBERS);
}

/* --- writing ------------------------------------------------------------------------------- */

/* Returns whether a member must be written. Even one that is there must be if the node has peers: an older removal
 * may be on its way. */
static bool is_wanted(const struct command_call *call, const struct parts *set, struct bytes name)
{
    struct part member;
    return call->replica->has_peers || !parts_find(set, name, &member);
}

static void add_members(struct command_call *call)
{
    struct parts set;
    size_t i = 2;
    if (!use_set(call, &set))
        return;
    while (i < call->word_count && !is_wanted(call, &set, call->words[i]))
        i++;
    int64_t added = i < call->word_count ? command_put_words(call, &set, 1) : 0;
    if (added > 0)
        command_notify(call, EVENT_SET, "sadd", call->words[1]);
    if (added >= 0)
        reply_number(call->reply, added);
}

static void remove_members(struct command_call *call)
{
    command_remove_words(call, RECORD_MEMBER, EVENT_SET, "srem");
}

/* The memory may be full: the set that the member leaves gives back as much. */
static void move_member(struct command_call *call)
{
    struct parts from, to;
    struct part member;
    struct bytes key = call->words[2], name = call->words[3];
    if (!use_set(call, &from))
        return;
    bool found = parts_find(&from, name, &member);
    if (from.root != NULL && !command_parts(call, key, RECORD_MEMBER, &to))
        return;
    if (!found || bytes_equal(call->words[1], key)) {
        reply_number(call->reply, found);
        return;
    }
    bool is_new = !parts_find(&to, name, &member);
    if ((is_new || is_wanted(call, &to, name)) &&
        !command_put_part(call, key, RECORD_MEMBER, name, bytes_of(NULL, 0)))
        return;
    if (!command_remove_part(call, call->words[1], RECORD_MEMBER, name))
        return;
    command_notify_removal(call, EVENT_SET, "srem", call->words[1]);
    if (is_new)
        command_notify(call, EVENT_SET, "sadd", key);
    reply_number(call->reply, 1);
}

/* --- SPOP ---------------------------------------------------------------------------------- */

/* Replies with random members and copies their names, or replies with an error. */
static bool choose_members(struct command_call *call, struct parts *set, uint64_t count,
                           struct buffer *names)
{
    struct drawing d;
    struct part member;
    struct reply_mark begin = reply_mark(call->reply);
    bool chosen = drawing_begin(&d, call, set, count);
    if (chosen)
        reply_set(call->reply, d.left);
    while (chosen && drawing_next(&d, &member)) {
        reply_member(call->reply, &member);
        copied_add(names, member.name);
        chosen = !command_refuse_long_reply(call, &begin);
    }
    drawing_end(&d, call);
    if (chosen && buffer_failed(names)) {
        reply_take_back(call->reply, &begin);
        reply_error(call->reply, "out of memory; nothing was removed");
    }
    return chosen && !buffer_failed(names);
}

/* Peers get the names, not the command. Members that other nodes add meanwhile stay. */
static void pop_members(struct command_call *call, struct parts *set, uint64_t count)
{
    struct buffer names;
    struct bytes name;
    struct reply_mark begin = reply_mark(call->reply);
    buffer_init(&names, call->replica->allocator);
    if (choose_members(call, set, count, &names)) {
        struct bytes rest = buffer_bytes(&names);
        bool removed = true;
        while (removed && copied_next(&rest, &name))
            removed = command_remove_part(call, call->words[1], RECORD_MEMBER, name);
        if (!removed) {
            reply_take_back(call->reply, &begin);
            reply_error(call->reply, "out of memory; not all members were removed");
        } else if (buffer_size(&names) > 0) {
            command_notify_removal(call, EVENT_SET, "spop", call->words[1]);
        }
    }
    buffer_close(&names);
}

static void pop_member(struct command_call *call)
{
    struct parts set;
    struct buffer name;
    if (!use_set(call, &set))
        return;
    if (parts_count(&set) == 0) {
        reply_missing(call->reply);
        return;
    }
    if (command_copy(call, command_random_part(call, &set).name, &name) &&
        command_remove_part(call, call->words[1], RECORD_MEMBER, buffer_bytes(&name))) {
        command_notify_removal(call, EVENT_SET, "spop", call->words[1]);
        reply_key(call->reply, buffer_bytes(&name));
    }
    buffer_close(&name);
}

static void pop(struct command_call *call)
{
    struct parts set;
    int64_t count;
    if (call->word_count == 2)
        pop_member(call);
    else if (call->word_count > 3)
        reply_error_syntax(call->reply);
    else if (!command_parse_integer(call->words[2], &count) || count < 0)
        reply_error(call->reply, "value is out of range, must be positive");
    else if (use_set(call, &set))
        pop_members(call, &set, (uint64_t)count);
}

const struct command commands_sets[] = {
    {"SADD", add_members, "set", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | GROWS | FAST | BY_NAME, .usage = "key member [member ...]",
     .summary = "add members; answers how many are new"},
    {"SREM", remove_members, "set", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | FAST | BY_NAME, .usage = "key member [member ...]",
     .summary = "remove members; answers how many there were"},
    {"SISMEMBER", has_member, "set", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key member",
     .summary = "1 if there is such a member, or 0"},
    {"SMISMEMBER", have_members, "set", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key member [member ...]",
     .summary = "the same for several members"},
    {"SCARD", count_members, "set", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key", .summary = "the number of members"},
    {"SMEMBERS", get_members, "set", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key", .summary = "all members"},
    {"SMOVE", move_member, "set", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW access delete"), KEY(2, "RW insert")}, .flags = WRITE | READS_FIRST | FAST,
     .usage = "key new-key member",
     .summary = "move a member to another set; 1, or 0 if there is none"},
    {"SPOP", pop, "set", ACCESS_WRITE, .arity = -2, .keys = {KEY(1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST | LONG, .usage = "key [count]",
     .summary = "remove random members, and answer them"},
    {"SRANDMEMBER", get_random_members, "set", ACCESS_READ, .arity = -2,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | SLOW | LONG, .usage = "key [count]",
     .summary = "random members; with a count below 0, some can repeat"},
    {"SSCAN", scan_members, "set", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key cursor [MATCH glob] [COUNT number]",
     .summary = "some members, and the cursor for the next ones; begins and ends with 0"},
    {0},
};
