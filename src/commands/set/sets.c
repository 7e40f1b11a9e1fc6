/* Commands on one set. */
#include "../shared/collections.h"
#include "kv/commands/table.h"

static const struct element_form MEMBERS = {reply_element_name, 1};

/* --- reading ------------------------------------------------------------------------------- */

static bool read_set(struct command_call *call, struct db_elements *set)
{
    return db_elements_read(call, call->words[1], DB_SET, set);
}

static void cmd_sismember(struct command_call *call)
{
    struct db_elements set;
    struct db_element member;
    if (read_set(call, &set))
        reply_number(call->reply, db_elements_get(&set, call->words[2], &member));
}

static void cmd_smismember(struct command_call *call)
{
    struct db_elements set;
    struct db_element member;
    if (!read_set(call, &set))
        return;
    reply_list(call->reply, call->word_count - 2);
    for (size_t i = 2; i < call->word_count; i++)
        reply_number(call->reply, db_elements_get(&set, call->words[i], &member));
}

static void cmd_scard(struct command_call *call)
{
    struct db_elements set;
    if (read_set(call, &set))
        reply_number(call->reply, (int64_t)db_elements_count(&set));
}

static void cmd_smembers(struct command_call *call)
{
    struct listing room;
    struct db_elements set;
    if (!read_set(call, &set))
        return;
    reply_set(call->reply, db_elements_count(&set));
    command_reply_texts(&set, db_elements_list(&set, DB_ALL, &room), DB_NAMES);
}

static void cmd_sscan(struct command_call *call)
{
    command_scan_elements(call, DB_SET, &MEMBERS);
}

static void cmd_srandmember(struct command_call *call)
{
    if (call->word_count > 3)
        reply_error_syntax(call->reply);
    else
        command_random(call, DB_SET, &(struct random_forms){.option = nullptr});
}

/* --- writing ------------------------------------------------------------------------------- */

static bool open_set(struct command_call *call, struct db_elements *set)
{
    return db_elements_open(call, call->words[1], DB_SET, set);
}

static void cmd_sadd(struct command_call *call)
{
    struct db_elements set;
    if (!open_set(call, &set))
        return;
    int64_t added = db_elements_put_words(&set, 2);
    if (added > 0)
        command_notify(call, EVENT_SET, "sadd", set.key);
    if (added >= 0)
        reply_number(call->reply, added);
}

static void cmd_srem(struct command_call *call)
{
    command_remove_words(call, DB_SET, EVENT_SET, "srem");
}

static void cmd_smove(struct command_call *call)
{
    struct db_elements from, to;
    struct db_element member, other;
    if (!open_set(call, &from) ||
        (db_elements_exist(&from) && !db_elements_open(call, call->words[2], DB_SET, &to)))
        return;
    bool found = db_elements_get(&from, call->words[3], &member);
    if (!found || bytes_equal(from.key, call->words[2])) {
        reply_number(call->reply, found);
        return;
    }
    bool is_new = !db_elements_get(&to, call->words[3], &other);
    if (!db_elements_move(&from, &member, &to, DB_RIGHT))
        return;
    command_notify_removal(call, EVENT_SET, "srem", from.key);
    if (is_new)
        command_notify(call, EVENT_SET, "sadd", to.key);
    reply_number(call->reply, 1);
}

static void pop_members(struct command_call *call, struct db_elements *set, uint64_t count)
{
    struct buffer copies;
    buffer_init(&copies, db_allocator(call));
    bool drawn = command_reply_drawn(set, count, &MEMBERS, &copies), any = buffer_size(&copies) > 0;
    if (drawn && db_elements_admit_removal_of_copies(set, &copies) &&
        db_elements_remove_copies(set, &copies) && any)
        command_notify_removal(call, EVENT_SET, "spop", set->key);
    buffer_close(&copies);
}

static void pop_member(struct command_call *call, struct db_elements *set)
{
    if (db_elements_count(set) == 0) {
        reply_missing(call->reply);
        return;
    }
    struct db_element member = db_elements_random(set);
    reply_key(call->reply, member.name);
    if (db_elements_remove(set, &member))
        command_notify_removal(call, EVENT_SET, "spop", set->key);
}

static void cmd_spop(struct command_call *call)
{
    struct db_elements set;
    int64_t count = -1;
    if (call->word_count > 3)
        reply_error_syntax(call->reply);
    else if (call->word_count == 3 && (!command_parse_integer(call->words[2], &count) || count < 0))
        reply_error(call->reply, "value is out of range, must be positive");
    else if (!open_set(call, &set))
        return;
    else if (count < 0)
        pop_member(call, &set);
    else
        pop_members(call, &set, (uint64_t)count);
}

const struct command commands_sets[] = {
    {"SADD", cmd_sadd, "set", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW insert")},
     .flags = WRITE | GROWS | FAST | BY_NAME, .usage = "key member [member ...]",
     .summary = "Adds members to a set, and returns how many are new."},
    {"SREM", cmd_srem, "set", ACCESS_WRITE, .arity = -3, .keys = {KEY(1, "RW delete")},
     .flags = WRITE | FAST | BY_NAME, .usage = "key member [member ...]",
     .summary = "Removes members from a set, and returns how many existed."},
    {"SISMEMBER", cmd_sismember, "set", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key member",
     .summary = "Returns 1 if a set has the member, otherwise 0."},
    {"SMISMEMBER", cmd_smismember, "set", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST | BY_NAME, .usage = "key member [member ...]",
     .summary = "Returns 1 or 0 for each member: whether the set has it."},
    {"SCARD", cmd_scard, "set", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO")},
     .flags = READONLY | FAST, .usage = "key", .summary = "Counts the members of a set."},
    {"SMEMBERS", cmd_smembers, "set", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key", .summary = "Returns all members of a set."},
    {"SMOVE", cmd_smove, "set", ACCESS_WRITE, .arity = 4,
     .keys = {KEY(1, "RW access delete"), KEY(2, "RW insert")}, .flags = WRITE | READS_FIRST | FAST,
     .usage = "key new-key member", .summary = "Moves a member to another set.",
     .claims = claims_always},
    {"SPOP", cmd_spop, "set", ACCESS_WRITE, .arity = -2, .keys = {KEY(1, "RW access delete")},
     .flags = WRITE | READS_FIRST | FAST | LONG, .usage = "key [count]",
     .summary = "Removes random members from a set, and returns them.", .claims = claims_always},
    {"SRANDMEMBER", cmd_srandmember, "set", ACCESS_READ, .arity = -2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key [count]",
     .summary = "Returns random members of a set. A negative count allows repeats."},
    {"SSCAN", cmd_sscan, "set", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW | LONG, .usage = "key cursor [MATCH glob] [COUNT number]",
     .summary = "Iterates over a set. The first and the last cursor are 0."},
    {},
};
