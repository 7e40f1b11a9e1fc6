#include "targets.h"

#include "../shared/info_text.h"

#include "kv/client/plain_clients.h"
#include "kv/peer/members.h"

/* Reads [host, port, id, details]. Returns true if the map has that address. */
static bool targets_read_node(struct call_targets *ts, struct remote *r,
                              char address[UPSTREAM_TEXT_BYTES])
{
    char host[ADDRESS_HOST_BYTES + 1];
    int64_t left = remote_read(r, '*').number - 2;
    info_text_copy(remote_read(r, '$').text, host, sizeof host);
    const uint16_t port = (uint16_t)remote_read(r, ':').number;
    for (; left > 0 && r->status == 0; left--) {
        const struct upstream_reply a = remote_read_any(r);
        left += a.kind == '*' && a.number > 0 && a.number <= SHARD_SLOTS ? a.number : 0;
    }
    address_text(host, port, address);
    return shard_map_find(&ts->map, host, port) != nullptr;
}

static void targets_add(struct call_targets *ts, const struct remote *source, const char *address)
{
    for (size_t i = 0; i < ts->count; i++) {
        if (strcmp(ts->all[i].node.address, address) == 0)
            return;
    }
    if (ts->count == SHARDS_MAX || source->status != 0)
        return;
    struct tool_node *node = &ts->all[ts->count++].node;
    snprintf(node->name, sizeof node->name, "the shard at %.200s", address);
    snprintf(node->address, sizeof node->address, "%s", address);
    memcpy(node->source_host, source->address.host, sizeof node->source_host);
}

/* Returns false if the reply has only the ports of a gateway. */
static bool targets_read_slots(struct call_targets *ts, struct remote *r)
{
    char address[UPSTREAM_TEXT_BYTES];
    bool has_nodes = false;
    remote_try(r, "HELLO 2 SETNAME " PLAIN_CLIENTS_TOOL); /* unlike CLIENT, it needs no right */
    remote_ask(r, "CLUSTER SLOTS", 0, nullptr);
    for (int64_t ranges = remote_read(r, '*').number; ranges > 0 && r->status == 0; ranges--) {
        const int64_t nodes = remote_read(r, '*').number - 2;
        remote_read(r, ':');
        remote_read(r, ':');
        for (int64_t i = 0; i < nodes && r->status == 0; i++) {
            has_nodes |= targets_read_node(ts, r, address);
            if (i == 0)
                targets_add(ts, r, address);
        }
    }
    return has_nodes;
}

static bool targets_read_map(struct call_targets *ts, const struct approach *entrance)
{
    struct remote r = {};
    ts->shards.tool = entrance->tool;
    ts->shards.allocator = &entrance->tool->allocator;
    ts->shards.map = &ts->map;
    approach_read_map(&ts->shards, entrance->node.address, &r);
    remote_close(&r);
    return r.status == 0;
}

/* A gateway's URL may be the port of a shard that has no slots, or is gone. A port that has keys is the right one. */
static int targets_go_to_only_one(const struct call_targets *ts, struct approach *entrance)
{
    const struct upstream_reply keys = remote_try(&entrance->remote, "DBSIZE");
    if (keys.kind == ':' && keys.number > 0)
        return 0;
    remote_close(&entrance->remote);
    entrance->node = ts->all->node;
    return tool_connect(entrance->tool, &entrance->node, &entrance->remote) != 0
               ? approach_complain(entrance)
               : 0;
}

int call_targets_find(struct call_targets *ts, struct approach *entrance)
{
    struct remote *r = &entrance->remote;
    const struct local_node *local = &entrance->tool->local;
    const bool has_info = remote_field(r, "cluster_enabled").size > 0;
    const bool has_shards =
        has_info ? remote_field_is(r, "cluster_enabled", "1") : local->has_shards;
    if (!has_shards && (has_info || local->is_found))
        return 0;
    const bool has_map = targets_read_map(ts, entrance);
    const bool has_nodes = targets_read_slots(ts, r), is_refused = remote_refused_with(r, "");
    /* Without a map, SCRIPT KILL goes to the shard that is too busy to show one. */
    const bool goes_on = has_map || !has_shards || (ts->shards.takes_busy && remote_is_busy(r));
    if (is_refused && goes_on)
        r->status = 0;
    if (r->status != 0)
        return tool_fail(
            entrance->tool, r->status,
            "cannot find the shards, so none got the command; -n NODE sends it to one. "
            "%s (%s): %s",
            entrance->node.name, entrance->node.address, r->io.reason);
    ts->are_in_map = has_map && (has_nodes || is_refused);
    ts->count = ts->are_in_map ? ts->map.shard_count : ts->count;
    /* With --cluster-enabled, no shard has a name, and the listed address may be out of reach. */
    if (ts->count == 1 && !ts->are_in_map && remote_field(r, "shard").size > 0)
        return targets_go_to_only_one(ts, entrance);
    return 0;
}

/* At the port of a dead shard, another leader would answer PING or INFO. */
static void targets_connect_by_address(struct call_target *one, struct tool *t)
{
    tool_connect(t, &one->node, &one->remote);
    struct upstream_reply reply = remote_try(&one->remote, "DBSIZE");
    struct bytes text = reply.text;
    if (reply.kind == '-' && bytes_equal(bytes_take_word(&text), bytes_text("CLUSTERDOWN")))
        remote_check(&one->remote, reply);
}

void call_targets_connect(struct call_targets *ts, struct tool *t)
{
    for (uint32_t i = 0; i < ts->count; i++) {
        struct call_target *one = &ts->all[i];
        if (!ts->are_in_map) {
            targets_connect_by_address(one, t);
            continue;
        }
        one->is_own = i == ts->map.own;
        one->lacks_slots = memchr(ts->map.owners, (int)i, SHARD_SLOTS) == nullptr;
        approach_shard_leader(&ts->shards, i, &one->remote);
    }
}

void call_targets_close(struct call_targets *ts)
{
    for (size_t i = 0; i < ts->count; i++)
        remote_close(&ts->all[i].remote);
}
