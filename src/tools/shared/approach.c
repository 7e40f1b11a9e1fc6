#include "approach.h"

#include "current.h"
#include "download.h"
#include "info_text.h"
#include "kv/client/shard_text.h"
#include "kv/peer/members.h"
#include "leader_port.h"

/* --- one address ------------------------------------------------------------------------------ */

int approach_prepared(struct remote *r, enum approach_login login, const char *question)
{
    if (login == APPROACH_WITHOUT_LOGIN) {
        r->address.user[0] = '\0';
        r->address.password = "";
    }
    remote_connect(r);
    if (question != nullptr)
        remote_query(r, question);
    return r->status;
}

int approach_ask(struct tool *t, const struct tool_node *node, const char *question,
                 struct remote *r)
{
    tool_connect(t, node, r);
    if (question != nullptr)
        remote_query(r, question);
    return r->status;
}

int approach_member(struct tool *t, const struct tool_node *node, const char *question,
                    const struct hallmarks *expected, struct remote *r)
{
    if (approach_ask(t, node, question, r) == 0 &&
        !hallmarks_match(expected, buffer_bytes(&r->info)))
        remote_fail(r, STATUS_CONNECT, "another node answers there");
    return r->status;
}

int approach_complain(const struct approach *a)
{
    return tool_complain(a->tool, &a->node, &a->remote);
}

int approach_address(struct approach *a, const char *host, uint16_t port)
{
    char address[UPSTREAM_TEXT_BYTES];
    address_text(host, port, address);
    remote_close(&a->remote);
    memcpy(a->node.address, address, sizeof address);
    return tool_connect(a->tool, &a->node, &a->remote);
}

/* --- any node --------------------------------------------------------------------------------- */

/* Returns 0 if the node has answered, even with a refusal. Otherwise says why not, and returns the exit status. */
static int ask_listed_node(struct approach *a, const struct tool_node *node)
{
    struct tool *t = a->tool;
    remote_close(&a->remote);
    approach_ask(t, node, a->question, &a->remote);
    if (a->remote.status == STATUS_CONNECT || remote_is_busy(&a->remote))
        return tool_complain(t, node, &a->remote);
    a->listed = node;
    a->node = *node;
    a->node.is_unnamed = false;
    snprintf(a->node.name, sizeof a->node.name, "%s", tool_name_in_error(t, node));
    return 0;
}

/* KV_NODES can also list nodes that have nothing in common. A write must not go to the wrong one. */
static bool approach_is_unrelated(const struct approach *a)
{
    if (!remote_field_is(&a->remote, "peers_expected", "0") ||
        remote_field(&a->remote, "shard").size > 0)
        return false;
    tool_say("%s has no peers, so it may have other data. To use it, add -n %s", a->node.address,
             a->node.address);
    return true;
}

/* Whether the node that has answered is known to be of the shard of t->node. A stopped node has listed only its peers. */
static bool approach_keeps_shard(struct approach *a)
{
    const struct remote *r = &a->remote;
    char shard[SHARD_NAME_BYTES + 1] = "";
    if (a->takes_any_shard || local_node_is_stopped(&a->tool->local))
        return true;
    return r->status == 0 &&
           (remote_field(r, "shard").size == 0 ||
            (current_ask_others_for_shard(a->tool, shard) && remote_field_is(r, "shard", shard)));
}

/* Returns false if no other node can stand in for t->node. */
static bool approach_stand_in(struct approach *a)
{
    const struct tool *t = a->tool;
    const struct tool_node *other = nullptr;
    for (const struct tool_node *node = t->nodes; node < t->nodes + t->node_count; node++) {
        if (node == t->node || ask_listed_node(a, node) != 0 || approach_is_unrelated(a))
            continue;
        if (approach_keeps_shard(a))
            return true;
        other = other != nullptr ? other : node;
    }
    a->may_be_other_shard = true;
    return other != nullptr && ask_listed_node(a, other) == 0;
}

int approach_any_node(struct approach *a)
{
    const int status = ask_listed_node(a, a->tool->node);
    return status == 0 || (a->tool->named == nullptr && approach_stand_in(a)) ? 0 : status;
}

int approach_choose_node(struct tool *t)
{
    struct approach a = {.tool = t, .question = "INFO default", .takes_any_shard = true};
    if (t->named != nullptr || t->node_count == 1)
        return 0;
    const int status = approach_any_node(&a);
    remote_close(&a.remote);
    if (status == 0 && a.listed != t->node) {
        tool_say("Using the node at %s instead.", a.listed->address);
        t->node = a.listed;
    }
    return status;
}

int approach_own_shard(struct approach *a)
{
    const int status = approach_any_node(a);
    if (status != 0 || a->remote.status != 0)
        return status != 0 ? status : approach_complain(a);
    return a->may_be_other_shard ? approach_refuse_other_shard(a) : 0;
}

int approach_refuse_other_shard(const struct approach *a)
{
    return tool_fail(a->tool, STATUS_CONNECT,
                     "%s does not answer, and no other node is known to be of its shard. Put a "
                     "node of the shard that you want first in KV_NODES, or name it with -n NODE",
                     a->tool->node->address);
}

/* --- its leader port -------------------------------------------------------------------------- */

/* Behind a forwarded port, the number of the leader port can belong to another cluster. */
enum approach_port approach_leader_port(struct approach *a)
{
    struct remote *r = &a->remote;
    const uint16_t port = remote_number(r, "leader_port") != 0 ? leader_port_find_reachable(r) : 0;
    if (port == 0)
        return APPROACH_PORT_UNREACHABLE;
    struct hallmarks node = hallmarks_of_cluster(buffer_bytes(&r->info));
    info_text_copy(remote_field(r, "entrance"), node.entrance, sizeof node.entrance);
    node.needs_equal_realm = true;
    approach_address(a, r->address.host, port);
    remote_query(r, a->question);
    return r->status == 0 && !hallmarks_match(&node, buffer_bytes(&r->info))
               ? APPROACH_PORT_OF_STRANGER
               : APPROACH_PORT_ASKED;
}

/* --- the nodes of a map ----------------------------------------------------------------------- */

static void approach_open(struct approach_shards *s, struct remote *n, const char *name,
                          const char *address)
{
    remote_close(n);
    remote_init(n, name, s->allocator);
    if (upstream_parse_node_address(&n->io, address, &n->address, s->password) != 0)
        n->status = STATUS_USAGE;
    else if (s->is_given)
        tool_complete_given(s->tool, &n->address);
    else
        tool_complete(s->tool, s->tool->node, &n->address);
    remote_connect(n);
}

void approach_shard_node(struct approach_shards *s, const struct shard_node *node, struct remote *n)
{
    char address[ADDRESS_TEXT_BYTES];
    address_text(node->host, node->port, address);
    approach_open(s, n, s->map->shards[node->shard].name, address);
}

/* Two installations can have the same password and the same names of shards. A user without the right to INFO gets no check. */
static void require_kin(const struct approach_shards *s, struct remote *n)
{
    if (s->kin.realm[0] == '\0')
        return;
    const struct bytes info = remote_try(n, "INFO simple-kv").text;
    if (!hallmarks_match(&s->kin, info))
        remote_fail(n, STATUS_CONNECT, "it is of realm %s, not of %s",
                    hallmarks_of_cluster(info).realm, s->kin.realm);
}

void approach_read_map(struct approach_shards *s, const char *address, struct remote *n)
{
    approach_open(s, n, address, address);
    download_map(n);
    struct bytes text = buffer_bytes(&n->info);
    if (!shard_text_take_map(&text, s->map))
        remote_fail(n, STATUS_SERVER, "its answer to RESHARD MAP is no map");
    /* Each shard has its own name of the cluster, and its own id. */
    info_text_copy(fields_text(remote_try(n, "INFO simple-kv").text, "realm"), s->kin.realm,
                   sizeof s->kin.realm);
    remote_query(n, "INFO cluster");
    s->map->own = (uint8_t)shard_map_index(s->map, remote_field(n, "shard"));
}

void approach_shard_leader(struct approach_shards *s, uint32_t shard, struct remote *n)
{
    const struct shard own = s->map->shards[shard];
    char address[ADDRESS_TEXT_BYTES], reason[sizeof n->io.reason] = "";
    snprintf(s->labels[shard], sizeof s->labels[shard], "shard %s", own.name);
    for (uint32_t i = own.first_node; i < own.first_node + own.node_count; i++) {
        address_text(s->map->nodes[i].host, s->map->nodes[i].port, address);
        approach_open(s, n, s->labels[shard], address);
        remote_query(n, "INFO cluster");
        if (s->takes_busy && remote_refused_with(n, "BUSY")) {
            n->status = 0;
            return;
        }
        if (!remote_field_is(n, "shard", own.name) || !remote_field_is(n, "cluster_enabled", "1"))
            remote_fail(n, STATUS_USAGE, "it is no leader port of this shard");
        require_kin(s, n);
        remote_try(n, "EXISTS -"); /* waits while a shard that has just started asks the others */
        if (n->status == 0)
            return;
        /* An answer says more than a dead node. */
        if (reason[0] == '\0' || n->status != STATUS_CONNECT)
            snprintf(reason, sizeof reason, "%s: %.1500s", address, n->io.reason);
    }
    upstream_fail(&n->io, "%s", reason);
}
