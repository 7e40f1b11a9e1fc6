/* Makes outsiders, lets them meet production, and checks whose keys each node has. */
#include "clusters.h"

#include "parts.h"
#include "port_client.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

#define CLUSTERS_INVARIANT 65
#define CLUSTERS_MEMBERS   3U /* the first nodes are production, and two groups as large follow */
#define CLUSTERS_NODES     (3 * CLUSTERS_MEMBERS)
#define CLUSTERS_FIRST     ((1U << CLUSTERS_MEMBERS) - 1)
#define CLUSTERS_STEPS     6U
#define CLUSTERS_WAIT_MS   60000U
#define CLUSTERS_NOTED_MS  2000U /* until a node's disk has its id */

/* The data of a cluster is a *side*. Its keys are "SIDE:NUMBER". */
enum { SIDE_NONE, SIDE_PRODUCTION, SIDES_MAX = CLUSTERS_STEPS + 2 };

struct clusters_run {
    struct random random;
    bool has_leader_ports;
    uint32_t sides, names;
    uint32_t written[SIDES_MAX];
    uint32_t copied[SIDES_MAX]; /* it has begun with so many keys of production */
    uint32_t side_of[CLUSTERS_NODES]; /* SIDE_NONE = the node may join any side */
    uint64_t digests[CLUSTERS_NODES]; /* of the last look */
};

typedef bool clusters_condition(struct sim *s, uint32_t nodes);

static uint32_t clusters_draw(struct sim *s, uint32_t bound)
{
    return (uint32_t)random_below(&s->clusters->random, bound);
}

static bool clusters_has(uint32_t nodes, uint32_t index)
{
    return (nodes >> index & 1U) != 0;
}

static struct sim_node *clusters_draw_node(struct sim *s, uint32_t nodes)
{
    uint32_t index = clusters_draw(s, CLUSTERS_NODES);
    while (!clusters_has(nodes, index))
        index = clusters_draw(s, CLUSTERS_NODES);
    return &s->nodes[index];
}

static void clusters_pass(struct sim *s, uint32_t ms)
{
    const uint64_t end_ms = s->now_ms + ms;
    while (s->failed_invariant == 0 && sim_step(s, end_ms)) {
    }
}

static bool clusters_await(struct sim *s, clusters_condition *holds, uint32_t nodes)
{
    const uint64_t end_ms = s->now_ms + CLUSTERS_WAIT_MS;
    while (!holds(s, nodes) && s->now_ms < end_ms && s->failed_invariant == 0)
        clusters_pass(s, 100);
    return holds(s, nodes);
}

static void clusters_need(struct sim *s, clusters_condition *holds, uint32_t nodes,
                          const char *otherwise)
{
    if (!clusters_await(s, holds, nodes))
        sim_fail(s, CLUSTERS_INVARIANT, "%s (nodes %x)", otherwise, nodes);
}

/* --- the checks ------------------------------------------------------------------------------ */

struct clusters_keys {
    uint32_t count[SIDES_MAX], last[SIDES_MAX];
};

static struct clusters_keys clusters_keys_of(const struct sim_node *n)
{
    struct clusters_keys keys = {};
    struct store_cursor c;
    struct record rec;
    uint32_t work = 0;
    store_pass_begin(&c, n->node->replica.store, STORE_RECORDS, 0, STORE_PARTITIONS);
    while (store_pass_next(&c, &work, UINT32_MAX, &rec)) {
        uint64_t side = 0;
        uint64_t number = 0;
        if (rec.kind != RECORD_KEY || rec.tombstone ||
            !bytes_parse_u64(bytes_take_until(&rec.key, ':'), &side))
            continue;
        CHECK(side < SIDES_MAX && bytes_parse_u64(rec.key, &number));
        keys.count[side]++;
        keys.last[side] = number > keys.last[side] ? (uint32_t)number : keys.last[side];
    }
    store_cursor_close(&c);
    return keys;
}

static bool clusters_fits(const struct clusters_run *r, const struct clusters_keys *keys,
                          uint32_t side)
{
    for (uint32_t other = SIDE_PRODUCTION; other <= r->sides; other++) {
        if (other != side && keys->last[other] > (other == SIDE_PRODUCTION ? r->copied[side] : 0))
            return false;
    }
    return true;
}

static void clusters_check_keys(struct sim *s, const struct sim_node *n)
{
    const struct clusters_run *r = s->clusters;
    const struct clusters_keys keys = clusters_keys_of(n);
    const uint32_t own = r->side_of[n->index];
    bool fits = r->sides == SIDE_NONE;
    for (uint32_t side = SIDE_PRODUCTION; side <= r->sides; side++)
        fits = fits || ((own == SIDE_NONE || own == side) && clusters_fits(r, &keys, side));
    if (!fits)
        sim_fail(s, CLUSTERS_INVARIANT, "%s has keys of another cluster", n->name);
}

static bool clusters_serve(struct sim *s, uint32_t nodes)
{
    for (uint32_t i = 0; i < CLUSTERS_NODES; i++) {
        const struct node *n = s->nodes[i].node;
        if (clusters_has(nodes, i) && (n == nullptr || n->replica.joining))
            return false;
    }
    return true;
}

static bool clusters_are_linked(struct sim *s, uint32_t nodes)
{
    for (uint32_t pair = 0; pair < CLUSTERS_NODES * CLUSTERS_NODES; pair++) {
        struct sim_node *a = &s->nodes[pair / CLUSTERS_NODES];
        const struct sim_node *b = &s->nodes[pair % CLUSTERS_NODES];
        if (a == b || !clusters_has(nodes, a->index) || !clusters_has(nodes, b->index))
            continue;
        if (a->node == nullptr || b->node == nullptr)
            return false;
        const struct member *m = members_find(&a->node->mesh.members, bytes_text(b->name));
        if (m == nullptr || !mesh_is_linked(m) || m->origin != b->config.origin)
            return false;
    }
    return clusters_serve(s, nodes);
}

static bool clusters_have_production(struct sim *s, uint32_t nodes)
{
    bool has = clusters_are_linked(s, nodes);
    for (uint32_t i = 0; i < CLUSTERS_NODES && has; i++)
        has = !clusters_has(nodes, i) || clusters_keys_of(&s->nodes[i]).count[SIDE_PRODUCTION] ==
                                             s->clusters->written[SIDE_PRODUCTION];
    return has;
}

/* --- machines -------------------------------------------------------------------------------- */

static void clusters_stop(struct sim *s, struct sim_node *n, enum memory_crash how)
{
    if (n->node != nullptr)
        sim_stop_node(s, n, how);
    n->restart_ms = 0;
}

static void clusters_wipe(struct sim *s, struct sim_node *n)
{
    clusters_stop(s, n, MEMORY_KILL);
    disk_close(n);
    disk_open(s, n);
    n->disk.config.sync = STORAGE_SYNC_ALWAYS;
    n->disk.memory.dials.latency_ms = 5;
    s->clusters->side_of[n->index] = SIDE_NONE;
}

static void clusters_start(struct sim *s, struct sim_node *n, uint32_t peers)
{
    clusters_stop(s, n, MEMORY_KILL);
    n->peers = peers & ~(1U << n->index);
    n->keeps_disk = n->config.keeps_disk = true;
    n->config.leader_port = s->clusters->has_leader_ports ? SIM_LEADER_PORT : 0;
    n->config.leader_timeout_ms = 1000;
    CHECK(sim_start_node(s, n));
    n->disk.config.is_copy = false;
}

static void clusters_cut_off(struct sim *s, uint32_t nodes)
{
    for (uint32_t i = 0; i < CLUSTERS_NODES; i++) {
        for (uint32_t k = 0; k < CLUSTERS_NODES; k++)
            s->blocked[i][k] = clusters_has(nodes, i) != clusters_has(nodes, k);
    }
}

void clusters_look(struct sim *s, struct sim_node *n)
{
    const struct replica *r = &n->node->replica;
    const uint64_t digest = hash_mix(r->origin, r->counters.records_received);
    if (digest != s->clusters->digests[n->index])
        clusters_check_keys(s, n);
    s->clusters->digests[n->index] = digest;
    if (!n->node->mesh.cluster.sets_aside)
        return;
    sim_tell(s, "%s: sets its data aside", n->name);
    if (s->clusters->side_of[n->index] == SIDE_PRODUCTION)
        sim_fail(s, CLUSTERS_INVARIANT, "%s sets the keys of production aside", n->name);
    clusters_wipe(s, n);
    n->peers = CLUSTERS_FIRST & ~(1U << n->index);
    n->restart_ms = s->now_ms + 1;
}

/* --- clients --------------------------------------------------------------------------------- */

static void clusters_send(struct sim *s, struct sim_node *n, const char *command)
{
    if (s->failed_invariant != 0)
        return;
    sim_tell(s, "%s: gets %s", n->name, command);
    (void)port_client_run(&(struct port_client){.sim = s, .node = n}, command);
    sim_turn(s, n);
}

static void clusters_write(struct sim *s, struct sim_node *n, uint32_t side)
{
    char command[32];
    (void)snprintf(command, sizeof command, "SET %u:%u v", side, ++s->clusters->written[side]);
    clusters_send(s, n, command);
}

/* The nodes become a side of their own. Some have only a flush. */
static void clusters_use(struct sim *s, uint32_t nodes, bool is_copy)
{
    struct clusters_run *r = s->clusters;
    const uint32_t side = ++r->sides;
    const uint32_t way = clusters_draw(s, 3);
    r->copied[side] = is_copy ? r->written[SIDE_PRODUCTION] : 0;
    clusters_need(s, clusters_are_linked, nodes, "new nodes do not find together");
    for (uint32_t i = 0; i < CLUSTERS_NODES; i++)
        r->side_of[i] = clusters_has(nodes, i) ? side : r->side_of[i];
    if (way != 0)
        clusters_send(s, clusters_draw_node(s, nodes), "FLUSHALL");
    if (way != 1)
        clusters_write(s, clusters_draw_node(s, nodes), side);
    clusters_pass(s, 2 * CLUSTERS_NOTED_MS);
}

/* Mends the network. Production must then be whole, and gets another key. */
static void clusters_calm(struct sim *s)
{
    network_heal(s);
    clusters_need(s, clusters_have_production, CLUSTERS_FIRST, "production lacks keys or members");
    for (uint32_t i = 0; i < CLUSTERS_MEMBERS; i++)
        s->clusters->side_of[i] = SIDE_PRODUCTION;
    clusters_write(s, clusters_draw_node(s, CLUSTERS_FIRST), SIDE_PRODUCTION);
    clusters_need(s, clusters_have_production, CLUSTERS_FIRST, "production lacks its last key");
    clusters_pass(s, CLUSTERS_NOTED_MS);
}

/* --- the operator ---------------------------------------------------------------------------- */

/* Empties a group, and gives its nodes new names. Returns the first `count` of them. */
static uint32_t clusters_new_group(struct sim *s, uint32_t count)
{
    const uint32_t first = CLUSTERS_MEMBERS * (1 + clusters_draw(s, 2));
    for (struct sim_node *n = &s->nodes[first]; n < &s->nodes[first + CLUSTERS_MEMBERS]; n++) {
        clusters_wipe(s, n);
        (void)snprintf(n->name, sizeof n->name, "other%u", ++s->clusters->names);
    }
    return ((1U << count) - 1) << first;
}

static void clusters_copy_disk(struct sim *s, struct sim_node *n, const struct sim_node *of)
{
    sim_tell(s, "%s: gets a copy of the disk of %s", n->name, of->name);
    memory_disk_copy(&n->disk.memory, &of->disk.memory);
    memory_disk_crash(&n->disk.memory, MEMORY_KILL);
}

/* A stranger starts empty. Staging starts from copies of production, under its own names. */
static void clusters_add_cluster(struct sim *s)
{
    const uint32_t nodes = clusters_new_group(s, clusters_draw(s, 2) == 0 ? 1 : CLUSTERS_MEMBERS);
    const bool is_copy = clusters_draw(s, 2) == 0;
    clusters_cut_off(s, nodes);
    for (struct sim_node *n = s->nodes; n < s->nodes + CLUSTERS_NODES; n++) {
        if (!clusters_has(nodes, n->index))
            continue;
        if (is_copy)
            clusters_copy_disk(s, n, &s->nodes[n->index % CLUSTERS_MEMBERS]);
        n->disk.config.is_copy = is_copy;
        clusters_start(s, n, nodes);
    }
    clusters_use(s, nodes, is_copy);
}

/* The member no longer hears the original, and may be the only one that the clone can reach. */
static void clusters_hide_original(struct sim *s, const struct sim_node *original,
                                   const struct sim_node *member, const struct sim_node *clone)
{
    if (clusters_draw(s, 2) == 0)
        clusters_cut_off(s, 1U << clone->index);
    s->blocked[clone->index][member->index] = s->blocked[member->index][clone->index] = false;
    s->blocked[original->index][member->index] = s->blocked[member->index][original->index] = true;
    clusters_pass(s, clusters_draw(s, 2 * LINK_SILENCE_MS));
}

/* Nothing on the clone's disk shows that it is one. The original then reboots. */
static void clusters_add_clone(struct sim *s)
{
    const uint32_t nodes = clusters_new_group(s, 1);
    struct sim_node *n = clusters_draw_node(s, nodes);
    struct sim_node *original = clusters_draw_node(s, CLUSTERS_FIRST);
    const struct sim_node *member = clusters_draw_node(s, CLUSTERS_FIRST);
    memcpy(n->name, original->name, sizeof n->name);
    if (member != original)
        clusters_hide_original(s, original, member, n);
    clusters_copy_disk(s, n, original);
    clusters_start(s, n, CLUSTERS_FIRST);
    clusters_pass(s, 3 * DIAL_BACKOFF_MAX_MS);
    clusters_use(s, nodes, true);
    clusters_stop(s, original, MEMORY_KILL);
    clusters_pass(s, clusters_draw(s, 3 * DIAL_BACKOFF_MAX_MS));
    clusters_start(s, original, original->peers);
}

static uint32_t clusters_running(const struct sim *s)
{
    uint32_t nodes = 0;
    for (uint32_t i = 0; i < CLUSTERS_NODES; i++)
        nodes |= s->nodes[i].node != nullptr ? 1U << i : 0;
    return nodes;
}

/* Two empty nodes list each other, and any other node each. */
static void clusters_add_bridge(struct sim *s)
{
    const uint32_t nodes = clusters_new_group(s, 2);
    const uint32_t others = clusters_running(s);
    for (struct sim_node *n = s->nodes; n < s->nodes + CLUSTERS_NODES; n++) {
        if (clusters_has(nodes, n->index))
            clusters_start(s, n, nodes | 1U << clusters_draw_node(s, others)->index);
    }
}

/* The member serves alone. Production must then take it back without the operator, so no outsider may reach it. */
static void clusters_wipe_member(struct sim *s)
{
    struct sim_node *n = clusters_draw_node(s, CLUSTERS_FIRST);
    clusters_wipe(s, n);
    clusters_cut_off(s, 1U << n->index);
    clusters_start(s, n, 0);
    clusters_use(s, 1U << n->index, false);
    clusters_cut_off(s, CLUSTERS_FIRST);
    clusters_need(s, clusters_have_production, CLUSTERS_FIRST, "a wiped member does not return");
}

/* A restart, often with a wrong address in --peers. */
static void clusters_restart(struct sim *s)
{
    const uint32_t running = clusters_running(s);
    struct sim_node *n = clusters_draw_node(s, running);
    const uint32_t wrong =
        clusters_draw(s, 3) == 0 ? 0 : 1U << clusters_draw_node(s, running)->index;
    clusters_stop(s, n, clusters_draw(s, 2) == 0 ? MEMORY_KILL : MEMORY_POWER_CUT);
    clusters_pass(s, clusters_draw(s, 3000));
    clusters_start(s, n, n->peers | wrong);
}

static void clusters_stir(struct sim *s)
{
    for (uint32_t i = 0; i < CLUSTERS_NODES * CLUSTERS_NODES; i++) {
        s->blocked[i / CLUSTERS_NODES][i % CLUSTERS_NODES] = clusters_draw(s, 8) == 0;
        s->delay_ms[i / CLUSTERS_NODES][i % CLUSTERS_NODES] = clusters_draw(s, 50);
    }
    for (uint32_t restarts = clusters_draw(s, 4); restarts > 0; restarts--) {
        clusters_pass(s, clusters_draw(s, 1U << clusters_draw(s, 13)));
        clusters_restart(s);
    }
    clusters_pass(s, clusters_draw(s, 2 * DIAL_BACKOFF_MAX_MS));
}

void clusters_limit_plan(struct sim_plan *plan)
{
    if (plan->parts != PARTS_CLUSTERS)
        return;
    plan->nodes = CLUSTERS_NODES;
    plan->min_acks = plan->faults = 0;
    plan->features &= 1U << FEATURE_COMPACTION | 1U << FEATURE_COMPRESSION;
}

void clusters_run(struct sim *s)
{
    static void (*const steps[])(struct sim *) = {clusters_add_cluster, clusters_add_cluster,
                                                  clusters_add_clone,   clusters_add_bridge,
                                                  clusters_add_bridge,  clusters_wipe_member};
    struct clusters_run run = {.sides = SIDE_PRODUCTION};
    s->clusters = &run;
    random_init(&run.random, hash_mix(s->plan.seed, 14));
    run.has_leader_ports = clusters_draw(s, 2) == 0;
    for (struct sim_node *n = s->nodes; n < s->nodes + CLUSTERS_MEMBERS; n++) {
        clusters_wipe(s, n);
        clusters_start(s, n, CLUSTERS_FIRST);
    }
    clusters_calm(s);
    for (uint32_t i = 0; i < CLUSTERS_STEPS && s->failed_invariant == 0; i++) {
        steps[clusters_draw(s, sizeof steps / sizeof *steps)](s);
        clusters_stir(s);
        clusters_calm(s);
    }
    for (struct sim_node *n = s->nodes; n < s->nodes + CLUSTERS_NODES; n++)
        clusters_stop(s, n, MEMORY_KILL);
    s->clusters = nullptr;
}
