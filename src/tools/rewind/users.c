/* A backup has no stored users, but a history has. A recovery with --from brings them into a cluster that is fresh
 * (first_users.h). Any other cluster may have deleted a user on purpose, so there the plan only names those that differ. */
#include "../restore/first_users.h"
#include "../shared/info_text.h"
#include "rewinding.h"

#include <inttypes.h>

#define USER_NAMES_BYTES 400u

/* Returns the user's line; empty if there is none. */
static struct bytes find_user(struct bytes list, struct bytes name)
{
    while (list.size > 0) {
        struct bytes line = bytes_take_until(&list, '\n'), rest = line;
        if (bytes_equal(bytes_take_until(&rest, ' '), name))
            return line;
    }
    return list;
}

enum user_difference { USER_IS_ABSENT, USER_HAS_OTHER_RULES };

/* Writes the names in `list` that differ so in `other`, each after a space. False if there are none. */
static bool name_users(struct bytes list, struct bytes other, enum user_difference difference,
                       char names[USER_NAMES_BYTES])
{
    names[0] = '\0';
    while (list.size > 0) {
        struct bytes line = bytes_take_until(&list, '\n'), rest = line;
        struct bytes name = bytes_take_until(&rest, ' '), theirs = find_user(other, name);
        size_t used = strlen(names);
        if (!bytes_equal(line, theirs) && (theirs.size == 0) == (difference == USER_IS_ABSENT))
            snprintf(names + used, USER_NAMES_BYTES - used, " %.*s", (int)name.size, name.data);
    }
    return names[0] != '\0';
}

static void tell_staying_users(struct bytes then, struct bytes now, const char *shard)
{
    const char *of = shard[0] != '\0' ? " of shard " : "";
    char names[USER_NAMES_BYTES];
    if (name_users(now, then, USER_IS_ABSENT, names))
        tool_say(
            "Stored users%s%s that did not exist then, and stay:%s\n  ACL DELUSER removes them.",
            of, shard, names);
    if (name_users(now, then, USER_HAS_OTHER_RULES, names))
        tool_say("Stored users%s%s that had other passwords or rights then, and stay as they "
                 "are:%s\n  ACL SETUSER changes them.",
                 of, shard, names);
}

/* Only a leader port changes the users of a cluster. In a container, it may be published under another number. */
static void find_door(const struct remote *looked, struct tool_node *door)
{
    uint64_t port = remote_number(looked, "leader_port"),
             published = remote_number(looked, "leader_port_published");
    char *colon = strrchr(door->address, ':');
    if (published != 0 && !remote_field_is(looked, "tcp_port", colon + 1))
        port = published;
    if (port != 0)
        snprintf(colon, sizeof door->address - (size_t)(colon - door->address), ":%" PRIu64, port);
}

/* True if `run` is the run_id of the node or of a peer. PEERS has only its first digits. */
static bool is_in_cluster(struct remote *node, struct bytes run)
{
    if (bytes_equal(run, fields_text(remote_try(node, "INFO server").text, "run_id")))
        return true;
    for (struct bytes peers = remote_try(node, "PEERS").text; peers.size > 0;) {
        struct bytes id = info_text_word(bytes_take_until(&peers, '\n'), "run_id");
        if (id.size > 0 && id.size <= run.size && bytes_equal(id, bytes_of(run.data, id.size)))
            return true;
    }
    return false;
}

/* The leader answers there. But behind a forwarded port, the same number can lead to another cluster. */
static void try_door(struct tool *t, struct remote *node, struct returning_users *u)
{
    struct remote door;
    find_door(node, &u->door);
    tool_connect(t, &u->door, &door);
    struct bytes run = fields_text(remote_try(&door, "INFO server").text, "run_id");
    if (!is_in_cluster(node, run))
        remote_fail(&door, STATUS_FAILED, "it is not the leader port of this node");
    first_users_store(&door, bytes_text(""));
    if (door.status != 0)
        remote_fail(node, door.status, "%s: %s", u->door.address, door.io.reason);
    remote_close(&door);
}

/* A shard that did not exist then gets the users of another one, as in a reshard. */
static struct bytes users_of_shard(const struct recall *r, const char *shard)
{
    const struct recall_shard *best = NULL;
    for (const struct recall_shard *s = r->shards; s < r->shards + r->shard_count; s++) {
        if (s->fate == RECALL_REWOUND && (best == NULL || strcmp(s->name, shard) == 0))
            best = s;
    }
    return best != NULL ? buffer_bytes(&best->users) : bytes_text("");
}

static void tell_missing_users(const struct tool_node *node, const char *shard, const char *names,
                               const char *reason)
{
    tool_say("Stored users%s%s that are missing, and cannot log in:%s\n  They do not come back "
             "(%s: %s). Add them with ACL SETUSER.",
             shard[0] != '\0' ? " of shard " : "", shard, names, node->name, reason);
}

static void plan_users_of(struct rewinding *w, const struct tool_node *node, const char *shard)
{
    struct returning_users u = {.door = *node, .list = users_of_shard(&w->recall, shard)};
    const char *of = shard[0] != '\0' ? " of shard " : "";
    char names[USER_NAMES_BYTES];
    struct first_users f;
    struct remote r;
    tool_look(w->tool, node, &r);
    first_users_read(&f, &r, u.list);
    struct bytes now = buffer_bytes(&f.now.stored), merged = buffer_bytes(&f.merged);
    if (name_users(u.list, merged, USER_IS_ABSENT, names))
        tell_missing_users(node, shard, names, first_users_refusal(&f));
    bool are_missing = name_users(merged, now, USER_IS_ABSENT, names);
    if (are_missing && r.status == 0)
        try_door(w->tool, &r, &u);
    if (are_missing && r.status != 0) {
        tell_missing_users(node, shard, names, r.io.reason);
    } else if (are_missing && w->users_count < SHARDS_MAX) {
        tool_say("Stored users%s%s that come back, and stay after an undo:%s", of, shard, names);
        w->users[w->users_count++] = u;
    }
    tell_staying_users(u.list, now, shard);
    first_users_close(&f);
    remote_close(&r);
}

void users_plan(struct rewinding *w)
{
    uint32_t shards = 0;
    if (w->request.from_count == 0 || changes_are_partial(&w->request.filter))
        return;
    if (!w->is_for_all_shards) {
        plan_users_of(w, w->tool->node, w->shard.name);
        return;
    }
    for (const struct place *p = w->nodes.all; p < w->nodes.all + w->nodes.count; p++) {
        if (p == places_first_answering(&w->nodes, p->shard)) {
            plan_users_of(w, p->node, p->shard);
            shards++;
        }
    }
    if (shards < w->shard.count && users_of_shard(&w->recall, "").size > 0)
        tool_say("Stored users do not come back in the shards that have no node in KV_NODES.");
}

int users_bring_back(struct rewinding *w)
{
    int status = 0;
    for (const struct returning_users *u = w->users; u < w->users + w->users_count && status == 0;
         u++) {
        struct remote door;
        tool_connect(w->tool, &u->door, &door);
        first_users_store(&door, u->list);
        status = door.status == 0 ? 0 : tool_complain(w->tool, &u->door, &door);
        remote_close(&door);
    }
    return status;
}
