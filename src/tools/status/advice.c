/* Says how a node gets a leader again after it has lost most of the voters. */
#include "../shared/info_text.h"
#include "overview.h"

#include "kv/options/escape.h"
#include "kv/peer/cluster_id.h"
#include "kv/peer/members.h"

/* What an overview shows of the other members of one shard. */
struct absentees {
    char names[MEMBERS_MAX][TOOL_NAME_BYTES]; /* of the voters that are down */
    size_t count;
    bool has_unlinked;
    bool has_other_data; /* an unlinked node is refused because of its data */
    bool may_have_leader; /* a member runs, and does not say that it has none */
};

/* `forget` refuses a name that two shards have. */
static void name_absentee(const struct overview *s, struct bytes m, char out[TOOL_NAME_BYTES])
{
    const struct bytes name = fields_text(m, "member"), address = fields_text(m, "address");
    escape_text(out, TOOL_NAME_BYTES, (const char *)name.data, name.size, ESCAPE_TEXT);
    if (overview_count(s, "member", out) > 1)
        escape_text(out, TOOL_NAME_BYTES, (const char *)address.data, address.size, ESCAPE_TEXT);
}

static bool is_refused_for_data(struct bytes m)
{
    struct bytes line;
    for (unsigned i = 0; (line = description_item(m, "problem", i)).size > 0; i++) {
        if (cluster_id_blames_data(line))
            return true;
    }
    return false;
}

static void find_absentees(const struct overview *s, struct bytes own, struct absentees *a)
{
    for (size_t i = 0; i < s->count && a->count < MEMBERS_MAX; i++) {
        const struct bytes m = overview_member(s, i), name = fields_text(m, "member");
        if (!bytes_equal(fields_text(m, "shard"), fields_text(own, "shard")))
            continue;
        const bool is_unlinked =
            fields_is(m, "state", "unlinked") || fields_is(m, "is_unlinked", "1");
        a->has_unlinked |= is_unlinked;
        a->has_other_data |= is_unlinked && is_refused_for_data(m);
        if (!fields_is(m, "state", "down"))
            a->may_have_leader |= !fields_is(m, "leader", "-");
        else if (info_text_lists(fields_text(own, "voters"), name))
            name_absentee(s, m, a->names[a->count++]);
    }
}

static void advise_to_forget(const struct tool *t, const struct absentees *a)
{
    char command[TOOL_COMMAND_BYTES];
    const char *words[MEMBERS_MAX + 3] = {"forget", "--force"};
    for (size_t i = 0; i < a->count; i++)
        words[i + 2] = a->names[i];
    tool_say(
        "To get a leader, start the missing nodes, or repair the network. If they are switched "
        "off for good, remove them, and then replace them. This command removes them, and loses "
        "the writes that only they have:");
    tool_say("  %s", tool_command(t, nullptr, words, command));
}

static bool lacks_voters(struct bytes m)
{
    return fields_is(m, "state", "up") && strcmp(description_role(m), "no leader") == 0 &&
           fields_number(m, "leader_nodes_reached") < fields_number(m, "leader_nodes_needed");
}

void overview_advise(const struct overview *s, const struct tool *t)
{
    struct absentees a = {};
    for (size_t i = 0; i < s->count; i++) {
        const struct bytes m = overview_member(s, i);
        if (fields_is(m, "is_default", "1") && lacks_voters(m))
            find_absentees(s, m, &a);
    }
    if (a.has_other_data)
        tool_say(
            "The nodes refuse each other, because they have data of different clusters. Either "
            "side may have the only copy. If they do not belong together, correct --peers. "
            "Otherwise, see docs/reference/networks.md#merge-two-clusters");
    else if (a.has_unlinked)
        tool_say(
            "The unlinked nodes still run, and may have newer writes. To get a leader, link them. "
            "Unless a line above names another cause, repair the network, or give all nodes the "
            "same --peers and --password-file.");
    else if (a.count > 0 && !a.may_have_leader) /* `forget` would make a second one */
        advise_to_forget(t, &a);
}
