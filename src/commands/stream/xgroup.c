/* XGROUP: creates and removes consumer groups and their consumers. */
#include "kv/commands/table.h"
#include "streams.h"

/* Reads the options of CREATE or SETID, or replies with an error. makes: NULL = MKSTREAM is no option. */
static bool read_group_options(struct command_call *call, int64_t *read, bool *makes)
{
    *read = -1;
    for (size_t i = 5; i < call->word_count; i++) {
        if (makes != nullptr && command_word_is(call, i, "MKSTREAM")) {
            *makes = true;
        } else if (i + 1 == call->word_count || !command_word_is(call, i, "ENTRIESREAD")) {
            subcommand_refuse(call);
            return false;
        } else if (!command_integer(call, ++i, read)) {
            return false;
        } else if (*read < -1) {
            reply_error(call->reply, "value for ENTRIESREAD must be positive or -1");
            return false;
        }
    }
    return true;
}

/* As in Redis 8.8, a group cannot have read more entries than the stream ever had. */
static int64_t xgroup_cap_read(struct db_elements *s, int64_t read)
{
    int64_t added = (int64_t)(db_stream_state(s).removed + db_elements_count(s));
    return read < added ? read : added;
}

static bool open_stream(struct db_elements *s, struct command_call *call, bool may_be_missing)
{
    if (!db_elements_open(call, call->words[2], DB_STREAM, s))
        return false;
    if (may_be_missing || db_elements_exist(s))
        return true;
    reply_error(call->reply,
                "The XGROUP subcommand requires the key to exist. Note that for CREATE you may "
                "want to use the MKSTREAM option to create an empty stream automatically.");
    return false;
}

static bool open_group(struct db_group *g, struct db_elements *s, struct command_call *call)
{
    if (!open_stream(s, call, false))
        return false;
    if (db_group_find(g, s, call->words[3]))
        return true;
    group_refuse_missing(g);
    return false;
}

static void cmd_xgroup_create(struct command_call *call)
{
    struct db_elements s;
    struct db_group g;
    struct xgroup position;
    struct bytes name = call->words[3];
    bool makes = false;
    if (!read_group_options(call, &position.read, &makes) || !open_stream(&s, call, makes))
        return;
    if (call->word_count > 8) {
        subcommand_refuse(call);
        return;
    }
    if (command_word_is(call, 4, "$"))
        position.delivered = db_stream_state(&s).last;
    else if (!xid_of_word(call, call->words[4], &position.delivered))
        return;
    if (db_group_find(&g, &s, name)) {
        reply_coded_error(call->reply, "BUSYGROUP", "Consumer Group name already exists");
        return;
    }
    g.position = position;
    g.position.read = xgroup_cap_read(&s, position.read);
    if (!db_group_create(&g))
        return;
    command_notify(call, EVENT_STREAM, "xgroup-create", s.key);
    reply_ok(call->reply);
}

static void cmd_xgroup_setid(struct command_call *call)
{
    struct db_elements s;
    struct db_group g;
    int64_t read;
    if (!read_group_options(call, &read, nullptr) || !open_group(&g, &s, call))
        return;
    if (call->word_count > 7) {
        subcommand_refuse(call);
        return;
    }
    g.position.read = xgroup_cap_read(&s, read);
    if (command_word_is(call, 4, "$"))
        g.position.delivered = db_stream_state(&s).last;
    else if (!xid_of_bound(call, call->words[4], &g.position.delivered))
        return;
    if (!db_group_put(&g))
        return;
    command_notify(call, EVENT_STREAM, "xgroup-setid", s.key);
    reply_ok(call->reply);
}

static void cmd_xgroup_destroy(struct command_call *call)
{
    struct db_elements s;
    struct db_group g;
    if (!open_stream(&s, call, false))
        return;
    bool found = db_group_find(&g, &s, call->words[3]);
    if (found) {
        if (!db_group_destroy(&g))
            return;
        command_notify(call, EVENT_STREAM, "xgroup-destroy", s.key);
    }
    reply_number(call->reply, found);
}

static void cmd_xgroup_createconsumer(struct command_call *call)
{
    struct db_elements s;
    struct db_group g;
    struct bytes name = call->words[4];
    if (!open_group(&g, &s, call) || !db_consumer_is_valid(call, name))
        return;
    bool is_new = !db_consumer_exists(&g, name);
    if (!is_new || db_consumer_create(&g, name))
        reply_number(call->reply, is_new);
}

static void cmd_xgroup_delconsumer(struct command_call *call)
{
    struct db_elements s;
    struct db_group g;
    struct bytes name = call->words[4];
    if (!open_group(&g, &s, call) || !db_consumer_is_valid(call, name))
        return;
    bool found = db_consumer_exists(&g, name);
    int64_t pending = db_consumer_remove(&g, name);
    if (pending < 0)
        return;
    if (found)
        command_notify(call, EVENT_STREAM, "xgroup-delconsumer", s.key);
    reply_number(call->reply, pending);
}

static void cmd_xgroup_help(struct command_call *call)
{
    static const char *const lines[] = {
        "CREATE <key> <group> <id|$> [MKSTREAM] [ENTRIESREAD <number>]",
        "    Create a group that reads the entries after <id>. MKSTREAM creates a missing stream.",
        "CREATECONSUMER <key> <group> <consumer>",
        "    Add a consumer to a group.",
        "DELCONSUMER <key> <group> <consumer>",
        "    Remove a consumer and its pending entries.",
        "DESTROY <key> <group>",
        "    Remove a group, its consumers and its pending entries.",
        "SETID <key> <group> <id|$> [ENTRIESREAD <number>]",
        "    Make a group continue with the entries after <id>.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_xgroup[] = {
    {"CREATE", cmd_xgroup_create, .access = ACCESS_WRITE, .arity = -5,
     .keys = {KEY(2, "RW insert")}, .info = "+denyoom"},
    {"CREATECONSUMER", cmd_xgroup_createconsumer, .access = ACCESS_WRITE, .arity = 5,
     .keys = {KEY(2, "RW insert")}, .info = "+denyoom"},
    {"DELCONSUMER", cmd_xgroup_delconsumer, .access = ACCESS_WRITE, .arity = 5,
     .keys = {KEY(2, "RW delete")}},
    {"DESTROY", cmd_xgroup_destroy, .access = ACCESS_WRITE, .arity = 4,
     .keys = {KEY(2, "RW delete")}},
    {"HELP", cmd_xgroup_help, .access = ACCESS_MONITOR, .arity = 2},
    {"SETID", cmd_xgroup_setid, .access = ACCESS_WRITE, .arity = -5, .keys = {KEY(2, "RW update")}},
    {},
};

const struct command commands_xgroup[] = {
    {"XGROUP", subcommand_run, "stream", ACCESS_WRITE, .arity = -2, .flags = WRITE | SLOW,
     .usage = "subcommand [argument ...]",
     .summary = "Manages consumer groups and their consumers. See XGROUP HELP.",
     .subcommands = subcommands_xgroup},
    {},
};
