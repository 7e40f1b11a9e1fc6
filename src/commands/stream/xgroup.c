/* XGROUP: creates and removes consumer groups and their consumers. */
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/stream.h"

/* Reads the options of CREATE or SETID, or replies with an error. makes: NULL = MKSTREAM is no option. */
static bool read_options(struct command_call *call, int64_t *read, bool *makes)
{
    *read = -1;
    for (size_t i = 5; i < call->word_count; i++) {
        if (makes != NULL && command_word_is(call, i, "MKSTREAM")) {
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

static bool open_stream(struct xstream *s, struct command_call *call, bool may_be_missing)
{
    if (!xstream_open(s, call, call->words[2]))
        return false;
    if (may_be_missing || xstream_exists(s))
        return true;
    reply_error(call->reply,
                "The XGROUP subcommand requires the key to exist. Note that for CREATE you may "
                "want to use the MKSTREAM option to create an empty stream automatically.");
    return false;
}

static bool open_group(struct group *g, struct xstream *s, struct command_call *call)
{
    if (!open_stream(s, call, false))
        return false;
    if (group_find(g, s, call->words[3]))
        return true;
    group_refuse_missing(g);
    return false;
}

/* Removes the consumers and pending entries of a group, or replies with an error. */
static bool clear_group(const struct group *g)
{
    struct group_walk w;
    struct buffer names;
    struct part part;
    if (group_clear_pending(g, NULL) < 0 || !xstream_refresh(g->stream))
        return false;
    buffer_init(&names, g->stream->call->replica->allocator);
    for (group_walk_consumers(&w, g); w.left > 0 && parts_next(&w.walk, &part); w.left--)
        copied_add(&names, part.name);
    return xstream_remove_all(g->stream, RECORD_XCONSUMER, &names);
}

/* Writes the state of a stream without entries, so that it has a part that outlasts its groups. */
static bool keep_stream(struct xstream *s)
{
    struct xstate state = parts_xstate(&s->entries);
    return parts_count(&s->entries) > 0 || (xstream_put_state(s, &state) && xstream_refresh(s));
}

static void create(struct command_call *call)
{
    struct xstream s;
    struct group g;
    struct xgroup position;
    struct bytes name = call->words[3];
    bool makes = false;
    if (!read_options(call, &position.read, &makes) || !open_stream(&s, call, makes))
        return;
    if (call->word_count > 8) {
        subcommand_refuse(call);
        return;
    }
    if (command_word_is(call, 4, "$"))
        position.delivered = parts_xstate(&s.entries).last;
    else if (!xid_of_word(call, call->words[4], &position.delivered))
        return;
    if (group_find(&g, &s, name)) {
        reply_coded_error(call->reply, "BUSYGROUP", "Consumer Group name already exists");
        return;
    }
    g.position = position;
    /* Another node may have used an earlier group of this name while this node destroyed it. */
    if (!command_admits_part(call, name, bytes_text("")) ||
        !command_admits_parts(call, s.key, PARTS_HEAD_BYTES + name.size + XGROUP_BYTES) ||
        !keep_stream(&s) || !clear_group(&g) || !group_put(&g))
        return;
    command_notify(call, EVENT_STREAM, "xgroup-create", s.key);
    reply_ok(call->reply);
}

static void set_id(struct command_call *call)
{
    struct xstream s;
    struct group g;
    int64_t read;
    if (!read_options(call, &read, NULL) || !open_group(&g, &s, call))
        return;
    if (call->word_count > 7) {
        subcommand_refuse(call);
        return;
    }
    g.position.read = read;
    if (command_word_is(call, 4, "$"))
        g.position.delivered = parts_xstate(&s.entries).last;
    else if (!xid_of_bound(call, call->words[4], &g.position.delivered))
        return;
    if (!group_put(&g))
        return;
    command_notify(call, EVENT_STREAM, "xgroup-setid", s.key);
    reply_ok(call->reply);
}

static void destroy(struct command_call *call)
{
    struct xstream s;
    struct group g;
    if (!open_stream(&s, call, false))
        return;
    bool found = group_find(&g, &s, call->words[3]);
    if (found) {
        if (!keep_stream(&s) || !clear_group(&g) || !xstream_remove(&s, RECORD_XGROUP, g.name))
            return;
        command_notify(call, EVENT_STREAM, "xgroup-destroy", s.key);
    }
    reply_number(call->reply, found);
}

static void create_consumer(struct command_call *call)
{
    struct xstream s;
    struct group g;
    struct bytes name = call->words[4];
    uint64_t bytes = PARTS_HEAD_BYTES + XGROUP_KEY_BYTES + name.size + XCONSUMER_BYTES;
    if (!open_group(&g, &s, call) || !consumer_is_valid(call, name))
        return;
    bool is_new = !consumer_exists(&g, name);
    if (!is_new || (command_admits_parts(call, s.key, bytes) && consumer_touch(&g, name)))
        reply_number(call->reply, is_new);
}

static void delete_consumer(struct command_call *call)
{
    struct xstream s;
    struct group g;
    struct bytes name = call->words[4];
    if (!open_group(&g, &s, call) || !consumer_is_valid(call, name))
        return;
    /* An entry that another node delivered at the same time can be pending without its consumer. */
    bool found = consumer_exists(&g, name);
    int64_t pending = group_clear_pending(&g, &name);
    if (pending < 0 || (found && !consumer_remove(&g, name)))
        return;
    if (found)
        command_notify(call, EVENT_STREAM, "xgroup-delconsumer", s.key);
    reply_number(call->reply, pending);
}

static void help(struct command_call *call)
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
        "    Let a group go on after <id>.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_xgroup[] = {
    {"CREATE", create, .access = ACCESS_WRITE, .arity = -5, .keys = {KEY(2, "RW insert")},
     .info = "+denyoom"},
    {"CREATECONSUMER", create_consumer, .access = ACCESS_WRITE, .arity = 5,
     .keys = {KEY(2, "RW insert")}, .info = "+denyoom"},
    {"DELCONSUMER", delete_consumer, .access = ACCESS_WRITE, .arity = 5,
     .keys = {KEY(2, "RW delete")}},
    {"DESTROY", destroy, .access = ACCESS_WRITE, .arity = 4, .keys = {KEY(2, "RW delete")}},
    {"HELP", help, .access = ACCESS_MONITOR, .arity = 2},
    {"SETID", set_id, .access = ACCESS_WRITE, .arity = -5, .keys = {KEY(2, "RW update")}},
    {0},
};

const struct command commands_xgroup[] = {
    {"XGROUP", subcommand_run, "stream", ACCESS_WRITE, .arity = -2, .flags = WRITE | SLOW,
     .usage = "subcommand [argument ...]",
     .summary = "create and remove consumer groups and consumers; XGROUP HELP",
     .subcommands = subcommands_xgroup},
    {0},
};
