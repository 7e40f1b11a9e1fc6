/* What is wrong, in plain words, and what to do about it. */
#include "page_internal.h"

#include "../os/ignored.h"
#include "kv/client/shard_map.h"
#include "kv/data/replica.h"
#include "kv/leader/election.h"
#include "kv/server/credentials.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

/* Problems that are shown. All are counted. */
#define SHOWN_MAX 20u

/* Of --max-memory and --max-clients. */
#define FULL_PERCENT 90u

/* A clock that differs by this much is reported. From --max-clock-drift on, nodes refuse each other. */
#define CLOCK_DRIFT_MS 1000u

#define DAY_S            86400u
#define CERTIFICATE_DAYS 14u

/* Stands for the backticks of an advice, because names and paths may contain backticks, too. */
#define CODE_MARK "\x1f"

/* Prints a text in which code is marked. */
static void print_marked(struct buffer *out, const char *text)
{
    for (bool code = false;; code = !code) {
        size_t size = strcspn(text, CODE_MARK);
        html_printf(out, "%.*s", (int)size, text);
        if (text[size] == 0) {
            buffer_append_text(out, code ? "</code>" : "");
            return;
        }
        buffer_append_text(out, code ? "</code>" : "<code>");
        text += size + 1;
    }
}

/* Adds a problem. advice: what it means, and what to do, with commands and options as `code`.
 * serious: clients get errors now. */
__attribute__((format(printf, 4, 5))) static void report(struct page *p, bool serious,
                                                         const char *what, const char *advice, ...)
{
    char format[HTML_TEXT_BYTES], text[HTML_TEXT_BYTES];
    snprintf(format, sizeof format, "%s", advice);
    for (char *c = strchr(format, '`'); c != NULL; c = strchr(c, '`'))
        *c = CODE_MARK[0];
    va_list arguments;
    va_start(arguments, advice);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    p->problem_count++;
    p->serious = p->serious || serious;
    if (p->problem_count > SHOWN_MAX)
        return;
    buffer_append_text(&p->problems,
                       serious ? "<li class=\"bad\"><h3>" : "<li class=\"warn\"><h3>");
    html_text(&p->problems, what);
    buffer_append_text(&p->problems, "</h3><p>");
    print_marked(&p->problems, text);
    buffer_append_text(&p->problems, "</p></li>");
}

/* --- other nodes ---------------------------------------------------------------------------- */

#define WHAT_BYTES (ADDRESS_TEXT_BYTES + 64)

/* For a node that this node cannot connect to. */
struct lost {
    char address[ADDRESS_TEXT_BYTES];
    const char *reason;
};

/* At this address, no node was identified yet. */
static void report_unmet(struct page *p, const struct lost *lost)
{
    char what[WHAT_BYTES];
    snprintf(what, sizeof what, "There is no node at %s", lost->address);
    report(
        p, true, what,
        "This node expects one there, but connecting fails: %s. Start it, or correct `--peers`. If "
        "no node belongs there, send `FORGET %s` to each node.",
        lost->reason, lost->address);
}

static void report_apart(struct page *p, const struct view_node *n, const struct lost *lost,
                         const struct view_node *witness)
{
    char what[WHAT_BYTES];
    snprintf(what, sizeof what, "This node and %s cannot reach each other", n->name);
    report(p, false, what,
           "Connecting to %s fails: %s. But %s still gets its writes, so %s is running. Check the "
           "network and the firewalls between the two machines. Until then, they exchange their "
           "data through other nodes.",
           lost->address, lost->reason, witness->name, n->name);
}

static void report_clocks(struct page *p, const struct view_node *n, const struct lost *lost)
{
    char what[WHAT_BYTES];
    /* check_state() says so once, instead of for each node. */
    if (p->loop->node->mesh.clock_disagrees)
        return;
    snprintf(what, sizeof what, "This node and %s have different clocks",
             n->name != NULL ? n->name : lost->address);
    report(p, true, what,
           "Connecting to %s fails: %s. Set the wrong clock right, best with NTP on both machines. "
           "The node whose clock differs from most others refuses writes until then.",
           lost->address, lost->reason);
}

static void report_refused(struct page *p, const struct view_node *n, const struct lost *lost)
{
    char what[WHAT_BYTES];
    snprintf(what, sizeof what, "%s does not accept this node",
             n->name != NULL ? n->name : lost->address);
    report(
        p, true, what,
        "Both run, but their settings do not fit together: %s. All nodes need the same version, "
        "`--cluster` and `--password-file`, and each its own `--name`. Until then, the two do not "
        "get each other's writes.",
        lost->reason);
}

static void report_stranger(struct page *p, const struct lost *lost)
{
    char what[WHAT_BYTES];
    snprintf(what, sizeof what, "An unknown node answers at %s", lost->address);
    report(p, true, what,
           "This node exchanges no data with it: %s. If it belongs to another cluster, leave it "
           "alone, and start the missing member at another address.",
           lost->reason);
}

static void report_lost(struct page *p, const struct view_node *n)
{
    const struct view_node *witness = view_witness(&p->view, n);
    char what[WHAT_BYTES];
    struct lost lost = {.reason = "no answer yet"};
    page_address(n, lost.address);
    if (n->address != NULL && n->address->reason[0] != 0)
        lost.reason = n->address->reason;
    if (n->address != NULL && n->address->refusal == REFUSED_CLOCK) {
        report_clocks(p, n, &lost);
        return;
    }
    if (n->address != NULL && n->address->refusal == REFUSED_STRANGER) {
        report_stranger(p, &lost);
        return;
    }
    if (n->address != NULL && address_is_refused(n->address)) {
        report_refused(p, n, &lost);
        return;
    }
    if (n->name == NULL) {
        report_unmet(p, &lost);
        return;
    }
    if (witness != NULL) {
        report_apart(p, n, &lost, witness);
        return;
    }
    snprintf(what, sizeof what, "%s is not reachable", n->name);
    report(
        p, true, what,
        "Connecting to %s fails: %s. If the node does not run, start it. If it runs but does not "
        "answer, restart it. Otherwise check the network. It then fetches what it has missed. If "
        "it is gone for good, send `FORGET %s` to each running node, so that no node waits for it.",
        lost.address, lost.reason, n->name);
}

static void report_one_way(struct page *p, const struct view_node *n)
{
    char address[ADDRESS_TEXT_BYTES], what[WHAT_BYTES];
    page_address(n, address);
    snprintf(what, sizeof what,
             n->links_to ? "%s cannot connect to this node" : "This node cannot connect to %s",
             n->name);
    if (n->links_to)
        report(
            p, false, what,
            "Only the other direction works. Check `--advertise` of this node, and the firewall of "
            "this machine.");
    else
        report(
            p, false, what,
            "Only the other direction works. This node uses the address %s. Check `--advertise` of "
            "%s, and the firewall of its machine.",
            address, n->name);
}

static void report_behind(struct page *p, const struct view_node *n, const struct view_node *whom,
                          uint64_t behind_ms)
{
    char what[WHAT_BYTES];
    snprintf(what, sizeof what, "%s is %" PRIu64 " s behind", n->name, behind_ms / 1000);
    report(
        p, false, what,
        "It does not have the latest writes of %s yet, so its clients can read old values. If it "
        "has just started, it is catching up. Otherwise check the network between the two, and "
        "the processor of both machines.",
        whom->name);
}

/* Of two nodes, only the first one reports it. */
static void report_late(struct page *p, const struct view_node *a, const struct view_node *b)
{
    char what[WHAT_BYTES];
    if (!view_is_late(&p->view, a, b) && !view_is_late(&p->view, b, a))
        return;
    snprintf(what, sizeof what, "Writes take seconds between %s and %s", a->name, b->name);
    report(p, false, what,
           "Perhaps the two cannot connect to each other, and get their data through other nodes. "
           "Then the status pages of the two say why. Otherwise the network between them is slow, "
           "or one of the machines is overloaded.");
}

static void check_delay(struct page *p, uint32_t i)
{
    const struct view_node *n = &p->view.nodes[i], *whom = NULL;
    uint64_t behind_ms = view_behind(&p->view, n, &whom);
    if (behind_ms >= VIEW_BEHIND_MS)
        report_behind(p, n, whom, behind_ms);
    for (uint32_t j = i + 1; j < p->view.count; j++) {
        if (view_is_linked(&p->view.nodes[j]))
            report_late(p, n, &p->view.nodes[j]);
    }
}

/* This node reports its own reasons in check_state() and check_limits(). */
static void report_refusals(struct page *p, const struct view_node *n)
{
    char what[WHAT_BYTES];
    snprintf(what, sizeof what, "%s refuses writes because of its disk", n->name);
    if (n->refusals & REPLICA_DISK_FAILS)
        report(p, true, what,
               "Its clients can still read. Make room on the file system of its data directory, or "
               "repair the disk. Its own status page shows what the disk says.");
    snprintf(what, sizeof what, "%s refuses writes because its memory is full", n->name);
    if (n->refusals & REPLICA_MEMORY_FULL)
        report(p, true, what, "Raise `--max-memory` on all nodes, or delete keys.");
}

static void check_nodes(struct page *p)
{
    unsigned own = replica_refusals(&p->loop->node->replica, p->now);
    for (uint32_t i = 0; i < p->view.count; i++) {
        const struct view_node *n = &p->view.nodes[i];
        bool linked = view_is_linked(n), one_way = !linked && (n->links_to || n->links_from);
        if (!n->self && (linked || one_way))
            report_refusals(p, n);
        if (linked)
            check_delay(p, i);
        else if (!one_way)
            report_lost(p, n);
        else if (((n->refusals | own) & REPLICA_DISK_FAILS) == 0)
            report_one_way(p, n); /* a node whose disk fails takes only so many records */
    }
}

/* --- shards --------------------------------------------------------------------------------- */

static void report_disagreement(struct page *p, const struct shard_map *map,
                                const struct shard_node *n)
{
    char address[ADDRESS_TEXT_BYTES], what[WHAT_BYTES + SHARD_NAME_BYTES];
    address_text(n->host, n->port, address);
    if (n->health == SHARD_NODE_WRONG) {
        snprintf(what, sizeof what, "%s is no leader port of shard %s", address,
                 map->shards[n->shard].name);
        report(p, true, what,
               "The file of `--shards` says so, but that node does not. Correct the file, or "
               "`--shards` and `--shard` of that node.");
        return;
    }
    snprintf(what, sizeof what, "%s has another map of the shards", address);
    report(p, true, what,
           "Clients may write a key to one shard, and look for it in another. Give all nodes the "
           "same file for `--shards`. A node reads it within 10 seconds, or logs why it cannot.");
}

/* check_leader() reports this node's own shard. */
static void check_shard_map(struct page *p)
{
    const struct shard_map *map = p->loop->node->clients.shards;
    char what[WHAT_BYTES];
    if (map == NULL)
        return;
    for (uint32_t i = 0; i < map->node_count; i++) {
        if (shard_node_disagrees(map, &map->nodes[i]))
            report_disagreement(p, map, &map->nodes[i]);
    }
    for (uint32_t i = 0; i < map->shard_count; i++) {
        snprintf(what, sizeof what, "No node of shard %s serves clients", map->shards[i].name);
        if (i != map->own && shard_is_down(map, i))
            report(p, map->shards[i].slot_count > 0, what,
                   "The keys of the other shards are not affected. Start its nodes, and check that "
                   "this node can reach their addresses in the file of `--shards`.");
    }
}

/* --- this node ------------------------------------------------------------------------------ */

static void check_state(struct page *p)
{
    const struct clients *clients = &p->loop->node->clients;
    char awaited[JOIN_TEXT_BYTES];
    join_describe(clients->mesh, awaited);
    if (p->loop->stopping)
        report(p, true, "This node is stopping",
               "It ends as soon as its peers have all its writes.");
    else if (clients->mesh->clock_disagrees)
        report(p, true, "This node refuses writes because of its clock",
               "The clock differs from most peers' by more than `--max-clock-drift` (%" PRIu64
               " ms). Set the clock of this machine right, best with NTP.",
               clients->replica->config.max_clock_drift_ms);
    else if (clients->replica->joining)
        report(p, false, "This node is joining the cluster",
               "It answers clients as soon as it has what the other nodes have. Now: %s.", awaited);
    else if (clients_disk_error(clients) != NULL)
        report(p, true, "This node refuses writes because of its disk",
               "The disk says: %s. If it is full, make room on the file system of %s; if it is "
               "broken, repair it. The node "
               "tries again every second, and clients can still read.",
               clients_disk_error(clients), p->loop->options->data_dir);
}

/* An election is no problem while clients only wait for it. check_state() reports a start and a stop. */
static void check_leader(struct page *p)
{
    const struct mesh *mesh = &p->loop->node->mesh;
    const struct election *e = &mesh->election;
    char reason[ELECTION_TEXT_BYTES];
    if (e->self.leader_port == 0 || e->leader != NULL || mesh->replica->joining ||
        p->loop->stopping || !election_is_hopeless(mesh, p->now, e->leaderless_mono_ms))
        return;
    election_describe(mesh, p->now, true, reason);
    report(
        p, true, "There is no leader",
        "The leader port (%u) refuses clients: %s. The local port is not affected. Start the "
        "missing nodes, or repair the network. If a node is gone for good, send `FORGET NAME` to "
        "each running node.",
        (unsigned)e->self.leader_port, reason);
}

static void check_script(struct page *p)
{
    if (p->loop->node->clients.script_is_late)
        report(p, true, "This node refuses clients because of a script",
               "The script runs for longer than `--script-timeout`; the log names its client. "
               "`SCRIPT KILL` ends it if it has written nothing. Otherwise wait, or restart the "
               "node.");
}

/* A peer whose clock is wrong differs from all others. So its own page reports it, too. */
static void check_clocks(struct page *p)
{
    for (uint32_t i = 0; i < p->view.count; i++) {
        const struct view_node *n = &p->view.nodes[i];
        char what[WHAT_BYTES];
        if (n->self || !view_is_linked(n))
            continue;
        uint64_t drift_ms = (uint64_t)llabs(n->member->clock_difference_ms);
        if (drift_ms < CLOCK_DRIFT_MS)
            continue;
        snprintf(what, sizeof what, "The clocks of this node and %s differ by %" PRIu64 " ms",
                 n->name, drift_ms);
        report(p, false, what,
               "At `--max-clock-drift` (%" PRIu64 " ms), the two refuse each other. Set the wrong "
               "clock right, best with NTP on both machines.",
               p->loop->node->replica.config.max_clock_drift_ms);
    }
}

static void check_confirmations(struct page *p)
{
    uint32_t wanted = p->loop->node->replica.config.min_acks,
             linked = mesh_linked_count(&p->loop->node->mesh);
    if (wanted > linked)
        report(p, true, "Clients get an error for each write",
               "%" PRIu32 " peers must confirm a write (`--min-acks`), but only %" PRIu32
               " are connected. Bring the others back, or restart this node with a lower number.",
               wanted, linked);
}

static void check_look_ups(struct page *p)
{
    if (p->loop->node->mesh.look_ups_failing > 0)
        report(p, p->view.count == 1, "This node cannot look up its peers",
               "DNS or etcd does not answer, or not as expected; the log of this node says why. It "
               "stays connected to the peers that it knows, but finds no others.");
}

static void check_limits(struct page *p)
{
    const struct node *n = p->loop->node;
    uint64_t used = eviction_counted_bytes(&n->replica), limit = n->replica.config.max_memory_bytes;
    if (replica_refusals(&n->replica, p->now) & REPLICA_MEMORY_FULL)
        report(p, true, "This node refuses writes because its memory is full",
               "Raise `--max-memory` on all nodes, or delete keys.");
    else if (limit != 0 && used >= limit / 100 * FULL_PERCENT &&
             !eviction_can_make_room(&n->replica, 0))
        report(p, false, "The memory is almost full",
               "At the limit, the node refuses writes. Raise `--max-memory` on all nodes, let keys "
               "expire, or set `--max-memory-policy` if this is a cache.");
    if (n->clients.session_count >= n->replica.config.max_clients)
        report(p, true, "This node refuses clients, because there are too many",
               "Raise `--max-clients`, or check whether the clients close their connections.");
    else if (n->clients.session_count >=
             (uint64_t)n->replica.config.max_clients * FULL_PERCENT / 100)
        report(
            p, false, "There are almost too many clients",
            "At the limit, the node refuses new ones. Raise `--max-clients`, or check whether the "
            "clients close their connections.");
}

static void check_data(struct page *p)
{
    const struct replica *r = &p->loop->node->replica;
    if (r->counters.divergence_repaired > 0)
        report(p, false, "Data differed, and was repaired",
               "%" PRIu64 " records were not the same on all nodes, for no known reason. Check the "
               "memory and the disks of all machines.",
               r->counters.divergence_repaired);
    if (r->lacks_own_dump)
        report(
            p, false, "The data of Redis is not loaded",
            "Clients had changed data before this node brought its dump, which could have undone "
            "their writes. The file in %s is unchanged. To write its keys over the data of the "
            "cluster, use `./kv-cli.sh import`. A restart of this node clears this message.",
            p->loop->options->data_dir);
}

/* Only the log names the key: users of the class `monitor` see the page, and must see no keys. */
static void check_wrong_port(struct page *p)
{
    const struct replica *r = &p->loop->node->replica;
    if (wrong_port_is_recent(r))
        report(p, false, "Two nodes took the same item from a queue, or a group missed an entry",
               "A job may have run twice, or not at all. Connect all clients of the queue to the "
               "leader port "
               "(`--leader-port`). The log of this node names the key: search it for `a job "
               "may`. Cases since this node started: %" PRIu64 ".",
               r->counters.wrong_port_uses);
}

static void check_backups(struct page *p)
{
    const struct node_periodic *backups = &p->loop->node->clients.periodic;
    const struct options *o = p->loop->options;
    uint64_t since_ms =
        backups->last_ms != 0 ? backups->last_ms : p->loop->node->replica.started.wall_ms;
    if (!backups->wanted)
        return;
    if (backups->error[0] != 0)
        report(p, false, "The last backup failed",
               "%s. Check %s, and whether it has enough room. The node tries again by itself.",
               backups->error, o->backup_dir);
    else if (p->now.wall_ms > since_ms + o->backup_interval_ms * 3 / 2 &&
             store_live_count(p->loop->node->replica.store) > 0) /* otherwise, it makes none */
        report(p, false, "The last backup is too old",
               "The next one is overdue (`--backup-interval`). The log of this node says why.");
}

static void check_certificate(struct page *p)
{
    uint64_t now_s = p->now.wall_ms / 1000, expires_s = tls_expiry_s(p->loop->tls.clients);
    const char *file = p->loop->options->tls_cert;
    if (tls_is_early(p->loop->tls.clients, now_s))
        report(p, true, "The certificate is not valid yet",
               "Clients refuse to connect with TLS. Check the clock of this machine, and the dates "
               "in the file %s.",
               file);
    if (expires_s == 0 || expires_s >= now_s + CERTIFICATE_DAYS * DAY_S)
        return;
    if (expires_s <= now_s)
        report(p, true, "The certificate has expired",
               "Clients refuse to connect with TLS. Replace the file %s; the node then reads it.",
               file);
    else
        report(p, false, "The certificate expires soon",
               "Days left: %" PRIu64 ". Then clients refuse to connect with TLS. Replace the file "
               "%s; the node then reads it.",
               (expires_s - now_s) / DAY_S, file);
}

static void check_access(struct page *p)
{
    if (p->loop->credentials_invalid)
        report(p, false, "A changed file cannot be used",
               "It is one of those with passwords, users, certificates or shards; the log of this "
               "node says "
               "which, and what is wrong. The node keeps its old content. Correct the file before "
               "you restart the node, or it will not start.");
    if (credentials_are_open(p->loop))
        report(p, false, "Everybody can read and change all data",
               "Other machines can reach this node, and it needs no password. Create one with "
               "`./kv-cli.sh secret FILE`, and give it to all nodes with `--password-file FILE`.");
}

static void check_settings(struct page *p)
{
    char text[HTML_TEXT_BYTES / 2];
    ignored_settings(p->loop, text, sizeof text);
    if (text[0] != 0)
        report(p, false, "A setting has no effect",
               "%s. Correct or remove the setting, and restart the node.", text);
}

void page_find_problems(struct page *p)
{
    check_state(p);
    check_script(p);
    check_leader(p);
    check_nodes(p);
    check_shard_map(p);
    check_clocks(p);
    check_confirmations(p);
    check_look_ups(p);
    check_limits(p);
    check_data(p);
    check_wrong_port(p);
    check_backups(p);
    check_certificate(p);
    check_access(p);
    check_settings(p);
}
