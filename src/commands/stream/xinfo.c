/* XINFO: describes a stream, its groups and their consumers. */
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/stream.h"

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

static void fields_of_position(struct reply *r, const struct group *g)
{
    struct xcounts counts = xcounts_of(g->stream);
    int64_t lag;
    bool known = xcounts_lag(&counts, &g->position, &lag);
    if (g->stream->call->replica->has_peers) /* merges can leave the counters wrong */
        lag = (int64_t)(counts.length - xstream_up_to(g->stream, g->position.delivered));
    field_id(r, "last-delivered-id", g->position.delivered);
    field_if_known(r, "entries-read", g->position.read != -1, g->position.read);
    field_if_known(r, "lag", known, lag);
}

static bool open_stream(struct xstream *s, struct command_call *call)
{
    if (!xstream_read(s, call, call->words[2]))
        return false;
    if (!xstream_exists(s))
        reply_error(call->reply, "no such key");
    return xstream_exists(s);
}

/* --- CONSUMERS and GROUPS -------------------------------------------------------------------- */

static void consumers(struct command_call *call)
{
    struct xstream s;
    struct group g;
    struct xnames owners;
    struct group_walk w;
    struct bytes name;
    uint64_t seen_ms;
    if (!open_stream(&s, call))
        return;
    if (!group_find(&g, &s, call->words[3])) {
        group_refuse_missing(&g);
        return;
    }
    if (xnames_of_owners(&owners, &g)) {
        group_walk_consumers(&w, &g);
        reply_list(call->reply, w.left);
        while (group_next_consumer(&w, &name, &seen_ms)) {
            reply_map(call->reply, 3);
            field_name(call->reply, name);
            field_number(call->reply, "pending", xnames_count(&owners, name));
            field_number(call->reply, "idle", (uint64_t)xidle_ms(call, seen_ms));
        }
    }
    buffer_close(&owners.memory);
}

static void groups(struct command_call *call)
{
    struct xstream s;
    struct xnames names;
    struct group g;
    struct group_walk w;
    if (!open_stream(&s, call))
        return;
    if (xnames_of_groups(&names, &s)) {
        reply_list(call->reply, names.count);
        for (size_t i = 0; i < names.count && group_find(&g, &s, names.sorted[i]); i++) {
            reply_map(call->reply, 6);
            field_name(call->reply, g.name);
            group_walk_consumers(&w, &g);
            field_number(call->reply, "consumers", w.left);
            group_walk_pending(&w, &g, XID_ZERO);
            field_number(call->reply, "pending", w.left);
            fields_of_position(call->reply, &g);
        }
    }
    buffer_close(&names.memory);
}

/* --- STREAM ---------------------------------------------------------------------------------- */

static void fields_of_stream(struct reply *r, struct xstream *s)
{
    struct xcounts c = xcounts_of(s);
    uint64_t tree_keys = (c.length + ENTRIES_PER_TREE_KEY - 1) / ENTRIES_PER_TREE_KEY;
    field_number(r, "length", c.length);
    field_number(r, "radix-tree-keys", tree_keys);
    field_number(r, "radix-tree-nodes", tree_keys + 1);
    field_id(r, "last-generated-id", c.state.last);
    field_id(r, "max-deleted-entry-id", c.state.deleted);
    field_number(r, "entries-added", c.state.removed + c.length);
    field_id(r, "recorded-first-entry-id", c.first);
}

static void field_entry(struct reply *r, const char *name, struct parts_walk w)
{
    struct part entry;
    reply_value_text(r, name);
    if (parts_next(&w, &entry))
        reply_xentry(r, &entry);
    else
        reply_missing(r);
}

static void reply_stream(struct reply *r, struct xstream *s)
{
    struct parts all_groups = parts_beside(&s->entries, RECORD_XGROUP);
    reply_map(r, 10);
    fields_of_stream(r, s);
    field_number(r, "groups", parts_count(&all_groups));
    field_entry(r, "first-entry", parts_walk(&s->entries, 0));
    field_entry(r, "last-entry", parts_walk_back(&s->entries, parts_count(&s->entries)));
}

/* Describes the `count` pending entries of a consumer, or of the group if it is NULL. Lists at most `most`. */
static void fields_of_pending(const struct group *g, const struct bytes *consumer, uint64_t count,
                              uint64_t most)
{
    struct reply *r = g->stream->call->reply;
    struct group_walk w;
    struct xpending pending;
    struct xid id;
    uint64_t left = count < most ? count : most;
    field_number(r, "pel-count", count);
    reply_value_text(r, "pending");
    reply_list(r, left);
    for (group_walk_pending(&w, g, XID_ZERO); left > 0 && group_next_pending(&w, &id, &pending);) {
        if (consumer != NULL && !bytes_equal(pending.consumer, *consumer))
            continue;
        reply_list(r, consumer == NULL ? 4 : 3);
        reply_xid(r, id);
        if (consumer == NULL)
            reply_value(r, pending.consumer);
        reply_number(r, (int64_t)pending.delivered_ms);
        reply_number(r, (int64_t)pending.deliveries);
        left--;
    }
}

/* False if out of memory. */
static bool reply_full_group(struct reply *r, const struct group *g, uint64_t most)
{
    struct xnames owners;
    struct group_walk w;
    struct bytes name;
    uint64_t seen_ms;
    bool sorted = xnames_of_owners(&owners, g);
    if (sorted) {
        reply_map(r, 7);
        field_name(r, g->name);
        fields_of_position(r, g);
        fields_of_pending(g, NULL, owners.count, most);
        reply_value_text(r, "consumers");
        group_walk_consumers(&w, g);
        reply_list(r, w.left);
        while (group_next_consumer(&w, &name, &seen_ms)) {
            reply_map(r, 4);
            field_name(r, name);
            field_number(r, "seen-time", seen_ms);
            fields_of_pending(g, &name, xnames_count(&owners, name), most);
        }
    }
    buffer_close(&owners.memory);
    return sorted;
}

static void reply_full(struct xstream *s, const struct xnames *names, uint64_t most)
{
    struct reply *r = s->call->reply;
    struct reply_mark begin = reply_mark(r);
    uint64_t length = parts_count(&s->entries);
    struct group g;
    reply_map(r, 9);
    fields_of_stream(r, s);
    reply_value_text(r, "entries");
    if (!reply_xentries(s->call, parts_walk(&s->entries, 0), length < most ? length : most, &begin))
        return;
    reply_value_text(r, "groups");
    reply_list(r, names->count);
    for (size_t i = 0; i < names->count && group_find(&g, s, names->sorted[i]); i++) {
        if (!reply_full_group(r, &g, most)) {
            reply_take_back(r, &begin);
            reply_error(r, "out of memory");
            return;
        }
        if (command_refuse_long_reply(s->call, &begin))
            return;
    }
}

static void stream(struct command_call *call)
{
    struct xstream s;
    struct xnames names;
    int64_t count = FULL_COUNT_DEFAULT;
    if (!open_stream(&s, call))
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
    if (xnames_of_groups(&names, &s))
        reply_full(&s, &names, (uint64_t)count);
    buffer_close(&names.memory);
}

static void help(struct command_call *call)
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
    {"CONSUMERS", consumers, .access = ACCESS_READ, .arity = 4, .keys = {KEY(2, "RO access")}},
    {"GROUPS", groups, .access = ACCESS_READ, .arity = 3, .keys = {KEY(2, "RO access")}},
    {"HELP", help, .access = ACCESS_MONITOR, .arity = 2},
    {"STREAM", stream, .access = ACCESS_READ, .arity = -3, .keys = {KEY(2, "RO access")}},
    {0},
};

const struct command commands_xinfo[] = {
    {"XINFO", subcommand_run, "stream", ACCESS_READ, .arity = -2, .flags = READONLY | SLOW | LONG,
     .usage = "subcommand [argument ...]",
     .summary = "describe a stream, its groups or their consumers; XINFO HELP",
     .subcommands = subcommands_xinfo},
    {0},
};
