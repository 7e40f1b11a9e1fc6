/* XINFO: describes a stream, its groups and their consumers. */
#include "kv/commands/table.h"
#include "streams.h"

#define FULL_COUNT_DEFAULT 10

/* Redis keeps so many entries under one key of its tree. Tools show the number of these keys. */
#define ENTRIES_PER_TREE_KEY 100u

static void field_number(struct reply *r, const char *name, uint64_t number)
{
    reply_value_text(r, name);
    reply_number(r, (int64_t)number);
}

static void field_id(struct reply *r, const char *name, struct xid id)
{
    reply_value_text(r, name);
    reply_xid(r, id);
}

static void field_name(struct reply *r, struct bytes name)
{
    reply_value_text(r, "name");
    reply_value(r, name);
}

static void field_if_known(struct reply *r, const char *name, bool known, int64_t number)
{
    reply_value_text(r, name);
    if (known)
        reply_number(r, number);
    else
        reply_missing(r);
}

static void fields_of_position(struct reply *r, const struct db_group *g)
{
    int64_t lag;
    bool known = db_group_lag(g, &lag);
    field_id(r, "last-delivered-id", g->position.delivered);
    field_if_known(r, "entries-read", g->position.read != -1, g->position.read);
    field_if_known(r, "lag", known, lag);
}

static bool open_existing_stream(struct db_elements *s, struct command_call *call)
{
    if (!db_elements_read(call, call->words[2], DB_STREAM, s))
        return false;
    if (!db_elements_exist(s))
        reply_error(call->reply, "no such key");
    return db_elements_exist(s);
}

/* --- CONSUMERS and GROUPS -------------------------------------------------------------------- */

static void cmd_xinfo_consumers(struct command_call *call)
{
    struct db_elements s;
    struct db_group g;
    struct db_walk w;
    struct bytes name;
    struct xconsumer times;
    if (!open_existing_stream(&s, call))
        return;
    if (!db_group_find(&g, &s, call->words[3])) {
        group_refuse_missing(&g);
        return;
    }
    w = db_consumer_walk(&g);
    reply_list(call->reply, w.left);
    while (db_consumer_next(&w, &name, &times)) {
        reply_map(call->reply, 4);
        field_name(call->reply, name);
        field_number(call->reply, "pending", db_pending_walk(&g, &name, XID_ZERO).left);
        field_number(call->reply, "idle", (uint64_t)xidle_ms(call, times.seen_ms));
        int64_t inactive_ms = times.active_ms < 0 ? -1 : xidle_ms(call, (uint64_t)times.active_ms);
        field_number(call->reply, "inactive", (uint64_t)inactive_ms);
    }
}

static void cmd_xinfo_groups(struct command_call *call)
{
    struct db_elements s;
    struct db_names names;
    struct db_group g;
    if (!open_existing_stream(&s, call))
        return;
    if (db_names_of_groups(&names, &s)) {
        reply_list(call->reply, names.count);
        for (size_t i = 0; i < names.count && db_group_find(&g, &s, names.sorted[i]); i++) {
            reply_map(call->reply, 6);
            field_name(call->reply, g.name);
            field_number(call->reply, "consumers", db_consumer_walk(&g).left);
            field_number(call->reply, "pending", db_pending_walk(&g, nullptr, XID_ZERO).left);
            fields_of_position(call->reply, &g);
        }
    }
    buffer_close(&names.memory);
}

/* --- STREAM ---------------------------------------------------------------------------------- */

static void fields_of_stream(struct reply *r, struct db_elements *s)
{
    struct xstate state = db_stream_state(s);
    uint64_t length = db_elements_count(s);
    struct db_element first;
    struct db_walk w = db_elements_walk(s, DB_ALL, DB_FORWARD);
    uint64_t tree_keys = (length + ENTRIES_PER_TREE_KEY - 1) / ENTRIES_PER_TREE_KEY;
    field_number(r, "length", length);
    field_number(r, "radix-tree-keys", tree_keys);
    field_number(r, "radix-tree-nodes", tree_keys + 1);
    field_id(r, "last-generated-id", state.last);
    field_id(r, "max-deleted-entry-id", state.deleted);
    field_number(r, "entries-added", state.removed + length);
    field_id(r, "recorded-first-entry-id",
             db_elements_next(&w, &first) ? db_entry_id(&first) : XID_ZERO);
}

static void field_entry(struct reply *r, const char *name, struct db_walk w)
{
    struct db_element entry;
    reply_value_text(r, name);
    if (db_elements_next(&w, &entry))
        reply_xentry(r, &entry);
    else
        reply_missing(r);
}

static void reply_stream(struct reply *r, struct db_elements *s)
{

    reply_map(r, 10);
    fields_of_stream(r, s);
    field_number(r, "groups", db_group_count(s));
    field_entry(r, "first-entry", db_elements_walk(s, DB_ALL, DB_FORWARD));
    field_entry(r, "last-entry", db_elements_walk(s, DB_ALL, DB_BACKWARD));
}

/* Describes the pending entries of a consumer, or of the group if it is NULL. Lists at most `most`. */
static void fields_of_pending(const struct db_group *g, const struct bytes *consumer, uint64_t most)
{
    struct reply *r = g->stream->call->reply;
    struct db_walk w = db_pending_walk(g, consumer, XID_ZERO);
    struct xpending pending;
    struct xid id;
    uint64_t left = w.left < most ? w.left : most;
    field_number(r, "pel-count", w.left);
    reply_value_text(r, "pending");
    reply_list(r, left);
    for (; left > 0 && db_pending_next(&w, &id, &pending); left--) {
        reply_list(r, consumer == nullptr ? 4 : 3);
        reply_xid(r, id);
        if (consumer == nullptr)
            reply_value(r, pending.consumer);
        reply_number(r, (int64_t)pending.delivered_ms);
        reply_number(r, (int64_t)pending.deliveries);
    }
}

static void reply_full_group(struct reply *r, const struct db_group *g, uint64_t most)
{
    struct db_walk w = db_consumer_walk(g);
    struct bytes name;
    struct xconsumer times;
    reply_map(r, 7);
    field_name(r, g->name);
    fields_of_position(r, g);
    fields_of_pending(g, nullptr, most);
    reply_value_text(r, "consumers");
    reply_list(r, w.left);
    while (db_consumer_next(&w, &name, &times)) {
        reply_map(r, 5);
        field_name(r, name);
        field_number(r, "seen-time", times.seen_ms);
        field_number(r, "active-time", (uint64_t)times.active_ms);
        fields_of_pending(g, &name, most);
    }
}

static void reply_full(struct db_elements *s, const struct db_names *names, uint64_t most)
{
    struct reply *r = s->call->reply;
    struct db_group g;
    reply_map(r, 9);
    fields_of_stream(r, s);
    reply_value_text(r, "entries");
    if (!reply_xentries(s->call, db_elements_walk(s, (struct db_range){0, most}, DB_FORWARD),
                        &s->begin))
        return;
    reply_value_text(r, "groups");
    reply_list(r, names->count);
    for (size_t i = 0; i < names->count && db_group_find(&g, s, names->sorted[i]); i++) {
        reply_full_group(r, &g, most);
        if (command_refuse_long_reply(s->call, &s->begin))
            return;
    }
}

static void cmd_xinfo_stream(struct command_call *call)
{
    struct db_elements s;
    struct db_names names;
    int64_t count = FULL_COUNT_DEFAULT;
    if (!open_existing_stream(&s, call))
        return;
    if (call->word_count == 3) {
        reply_stream(call->reply, &s);
        return;
    }
    bool counts = call->word_count == 6 && command_word_is(call, 4, "COUNT");
    if (!command_word_is(call, 3, "FULL") || (call->word_count > 4 && !counts)) {
        subcommand_refuse(call);
        return;
    }
    if (counts && !command_integer(call, 5, &count))
        return;
    if (count <= 0)
        count = count == 0 ? INT64_MAX : FULL_COUNT_DEFAULT;
    if (db_names_of_groups(&names, &s))
        reply_full(&s, &names, (uint64_t)count);
    buffer_close(&names.memory);
}

static void cmd_xinfo_help(struct command_call *call)
{
    static const char *const lines[] = {
        "CONSUMERS <key> <group>",
        "    List the consumers of a group.",
        "GROUPS <key>",
        "    List the groups of a stream.",
        "STREAM <key> [FULL [COUNT <number>]]",
        "    Describe a stream. FULL adds entries, groups and consumers.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_xinfo[] = {
    {"CONSUMERS", cmd_xinfo_consumers, .access = ACCESS_READ, .arity = 4,
     .keys = {KEY(2, "RO access")}},
    {"GROUPS", cmd_xinfo_groups, .access = ACCESS_READ, .arity = 3, .keys = {KEY(2, "RO access")}},
    {"HELP", cmd_xinfo_help, .access = ACCESS_MONITOR, .arity = 2},
    {"STREAM", cmd_xinfo_stream, .access = ACCESS_READ, .arity = -3, .keys = {KEY(2, "RO access")}},
    {},
};

const struct command commands_xinfo[] = {
    {"XINFO", subcommand_run, "stream", ACCESS_READ, .arity = -2, .flags = READONLY | SLOW | LONG,
     .usage = "subcommand [argument ...]",
     .summary = "Describes a stream, its groups or their consumers. See XINFO HELP.",
     .subcommands = subcommands_xinfo},
    {},
};
