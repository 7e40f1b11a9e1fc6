/* Fills the cache again and again, adds kept keys, and looks for them on each node. */
#include "kept_keys.h"

#include "parts.h"
#include "port_client.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/peer/roles.h"

#define KEPT_INVARIANT    66
#define KEPT_NODES        3U
#define KEPT_LIMIT_BYTES  (512U << 10U)
#define KEPT_ROUNDS       4U
#define KEPT_ROUND_WRITES 150U /* of about 4 KB, so each round replaces the cache */
#define KEPT_KEYS_MAX     128U
#define KEPT_WAIT_MS      60000U
#define KEPT_SETTING      "db1,cache:*,!cache:lock:*"

struct kept_kind {
    const char *command, *prefix, *rest;
};

/* All have a reason to stay, although a policy would take them. */
static const struct kept_kind KEPT_KINDS[] = {
    {"SET", "session:", "v EX 9000"}, {"HSET", "job:", "data v"},
    {"RPUSH", "queue:", "v"},         {"SET", "cache:lock:", "v EX 9000"},
    {"SADD", "cache:tag:", "v"},      {"ZADD", "cache:index:", "1 v"}};

static const char *const KEPT_POLICIES[] = {"noeviction",  "noeviction",   "allkeys-lru",
                                            "allkeys-lfu", "volatile-lru", "volatile-ttl"};

struct kept_key {
    char name[32];
    uint64_t origin, stamp;
};

struct kept_run {
    struct sim *sim;
    struct random random;
    bool has_leader_ports;
    uint32_t count, pages;
    uint32_t sets; /* with an expiry. All but the last have got a PERSIST */
    uint64_t evictions;
    struct kept_key keys[KEPT_KEYS_MAX];
};

static uint32_t kept_draw(struct kept_run *r, uint32_t bound)
{
    return (uint32_t)random_below(&r->random, bound);
}

/* --- the checks ------------------------------------------------------------------------------ */

/* is_calm: the node has finished its catch-ups, so it must have each key that its vector covers. */
static void kept_check_node(struct kept_run *r, const struct sim_node *n, bool is_calm)
{
    struct replica *replica = &n->node->replica;
    for (const struct kept_key *k = r->keys; k < r->keys + r->count; k++) {
        struct record rec;
        const bool is_found = store_find_in(replica->store, 0, bytes_text(k->name), &rec);
        const bool is_live =
            store_get_in(replica->store, 0, bytes_text(k->name), 0, &(struct record){});
        if (!is_live && vector_covers(&replica->vector, k->origin, k->stamp) &&
            (is_calm || (is_found && rec.evicted)))
            sim_fail(r->sim, KEPT_INVARIANT, "%s has lost %s", n->name, k->name);
    }
}

static void kept_pass(struct kept_run *r, uint32_t ms)
{
    struct sim *s = r->sim;
    const uint64_t end_ms = s->now_ms + ms;
    while (s->failed_invariant == 0 && sim_step(s, end_ms)) {
    }
}

static struct sim_node *kept_leader(struct sim *s)
{
    for (struct sim_node *n = s->nodes; n < s->nodes + KEPT_NODES; n++) {
        if (n->node != nullptr && election_is_leader(&n->node->mesh.election))
            return n;
    }
    return nullptr;
}

static bool kept_is_calm(const struct kept_run *r)
{
    for (const struct sim_node *n = r->sim->nodes; n < r->sim->nodes + KEPT_NODES; n++) {
        if (n->node->replica.joining || mesh_linked_count(&n->node->mesh) != KEPT_NODES - 1 ||
            (r->has_leader_ports && n->node->mesh.election.leader == nullptr))
            return false;
    }
    return true;
}

/* --- machines -------------------------------------------------------------------------------- */

static void kept_start(struct kept_run *r, struct sim_node *n)
{
    n->peers = ((1U << KEPT_NODES) - 1) & ~(1U << n->index);
    n->keeps_disk = n->config.keeps_disk = true;
    n->config.leader_port = r->has_leader_ports ? SIM_LEADER_PORT : 0;
    n->config.leader_timeout_ms = 1000;
    n->config.max_memory_bytes = KEPT_LIMIT_BYTES;
    n->disk.config.sync = STORAGE_SYNC_ALWAYS;
    n->disk.memory.dials.latency_ms = 2;
    CHECK(sim_start_node(r->sim, n));
}

static void kept_stop(struct kept_run *r, struct sim_node *n, enum memory_crash how)
{
    r->evictions += n->node->replica.counters.evicted;
    sim_stop_node(r->sim, n, how);
    n->restart_ms = 0;
}

/* Restarts a node, cuts one off, or mends the network. The leader is hit most often. */
static void kept_stir(struct kept_run *r)
{
    struct sim *s = r->sim;
    struct sim_node *n = kept_leader(s);
    const uint32_t choice = kept_draw(r, 4);
    if (n == nullptr || kept_draw(r, 2) == 0)
        n = &s->nodes[kept_draw(r, KEPT_NODES)];
    if (choice < 2) {
        kept_stop(r, n, choice == 0 ? MEMORY_KILL : MEMORY_POWER_CUT);
        kept_start(r, n);
    } else if (choice == 2) {
        sim_tell(s, "%s: is cut off", n->name);
        for (uint32_t i = 0; i < KEPT_NODES; i++)
            s->blocked[i][n->index] = s->blocked[n->index][i] = i != n->index;
    } else {
        network_heal(s);
    }
    kept_pass(r, kept_draw(r, 3000));
}

/* --- clients --------------------------------------------------------------------------------- */

static struct port_client kept_client(struct kept_run *r)
{
    struct sim_node *leader = r->has_leader_ports ? kept_leader(r->sim) : nullptr;
    const bool of_leader = leader != nullptr && kept_draw(r, 3) != 0;
    return (struct port_client){.sim = r->sim,
                                .node =
                                    of_leader ? leader : &r->sim->nodes[kept_draw(r, KEPT_NODES)],
                                .of_leader = of_leader};
}

static void kept_send(struct port_client *c, const char *command)
{
    sim_tell(c->sim, "%s: gets %s", c->node->name, command);
    (void)port_client_run(c, command);
    sim_turn(c->sim, c->node);
}

static void kept_add_key(struct kept_run *r)
{
    const struct kept_kind *kind =
        &KEPT_KINDS[kept_draw(r, sizeof KEPT_KINDS / sizeof *KEPT_KINDS)];
    struct port_client c = kept_client(r);
    struct kept_key *k = &r->keys[r->count];
    char command[64];
    (void)snprintf(k->name, sizeof k->name, "%s%u", kind->prefix, ++r->pages);
    (void)snprintf(command, sizeof command, "%s %s %s", kind->command, k->name, kind->rest);
    kept_send(&c, command);
    k->origin = c.origin;
    k->stamp = c.stamp;
    r->count += c.stamp != 0;
}

/* A set of the cache becomes a kept key, and the next one enters the cache. */
static void kept_persist_set(struct kept_run *r)
{
    struct port_client c = {.sim = r->sim, .node = kept_leader(r->sim), .of_leader = true};
    struct kept_key *k = &r->keys[r->count];
    struct record set;
    char command[128];
    if (c.node == nullptr)
        return;
    (void)snprintf(k->name, sizeof k->name, "cache:set:%u", r->sets);
    (void)snprintf(command, sizeof command, "PERSIST %s", k->name);
    (void)port_client_run(&c, command);
    k->origin = c.origin;
    k->stamp = c.stamp;
    r->count += c.stamp != 0 &&
                store_get_in(c.node->node->replica.store, 0, bytes_text(k->name), 0, &set) &&
                set.expires_ms == 0;
    (void)snprintf(
        command, sizeof command,
        "EVAL redis.call('SADD',KEYS[1],'v')redis.call('EXPIRE',KEYS[1],9000) 1 cache:set:%u",
        ++r->sets);
    kept_send(&c, command);
}

/* Returns true if the node has written the page. */
static bool kept_add_page(struct kept_run *r)
{
    static const char *const scripts[] = {
        "redis.call('SET',KEYS[1],string.rep('v',4000),'EX',9000)",
        "redis.call('SELECT',1)redis.call('SET',KEYS[1]:sub(7),string.rep('v',4000),'EX',9000)",
        ("redis.call('HSET',KEYS[1],'a',string.rep('v',2000),'b',string.rep('v',2000))"
         "redis.call('EXPIRE',KEYS[1],9000)")};
    struct port_client c = kept_client(r);
    char command[192];
    (void)snprintf(command, sizeof command, "EVAL %s 1 cache:page:%u", scripts[kept_draw(r, 3)],
                   ++r->pages);
    kept_send(&c, command);
    kept_pass(r, kept_draw(r, 20));
    return c.stamp != 0;
}

static void kept_calm(struct kept_run *r)
{
    struct sim *s = r->sim;
    network_heal(s);
    for (uint32_t ms = 0; !kept_is_calm(r) && ms < KEPT_WAIT_MS; ms += 100)
        kept_pass(r, 100);
    kept_pass(r, 3000);
    for (struct sim_node *n = s->nodes; n < s->nodes + KEPT_NODES; n++)
        kept_check_node(r, n, true);
}

/* The policy comes with the keys, so a node that took it alone would evict any key. */
static void kept_configure(struct kept_run *r)
{
    char command[128];
    (void)snprintf(command, sizeof command,
                   "CONFIG SET maxmemory-policy %s cache-keys " KEPT_SETTING,
                   KEPT_POLICIES[kept_draw(r, sizeof KEPT_POLICIES / sizeof *KEPT_POLICIES)]);
    kept_send(
        &(struct port_client){.sim = r->sim, .node = &r->sim->nodes[kept_draw(r, KEPT_NODES)]},
        command);
}

static void kept_play_round(struct kept_run *r)
{
    struct sim *s = r->sim;
    for (uint32_t i = 0; i < KEPT_ROUND_WRITES && s->failed_invariant == 0; i++) {
        if (kept_draw(r, 8) == 0 && r->count < KEPT_KEYS_MAX)
            kept_add_key(r);
        if (kept_draw(r, 16) == 0 && r->count < KEPT_KEYS_MAX)
            kept_persist_set(r);
        if (kept_draw(r, 40) == 0)
            kept_stir(r);
        if (kept_draw(r, 200) == 0)
            kept_configure(r);
        (void)kept_add_page(r);
    }
    for (struct sim_node *n = s->nodes; n < s->nodes + KEPT_NODES; n++)
        kept_check_node(r, n, false);
    kept_calm(r);
    if (s->failed_invariant == 0 && !kept_add_page(r))
        sim_fail(s, KEPT_INVARIANT, "a calm cluster refuses a write");
}

void kept_keys_limit_plan(struct sim_plan *plan)
{
    if (plan->parts != PARTS_CACHE_KEYS)
        return;
    plan->nodes = KEPT_NODES;
    plan->min_acks = plan->faults = 0;
    plan->features &= 1U << FEATURE_COMPACTION | 1U << FEATURE_COMPRESSION;
}

void kept_keys_run(struct sim *s)
{
    struct kept_run r = {.sim = s};
    random_init(&r.random, hash_mix(s->plan.seed, 15));
    r.has_leader_ports = kept_draw(&r, 4) != 0;
    for (struct sim_node *n = s->nodes; n < s->nodes + KEPT_NODES; n++)
        kept_start(&r, n);
    kept_calm(&r);
    kept_configure(&r);
    kept_calm(&r);
    for (uint32_t i = 0; i < KEPT_ROUNDS && s->failed_invariant == 0; i++)
        kept_play_round(&r);
    for (struct sim_node *n = s->nodes; n < s->nodes + KEPT_NODES; n++)
        kept_stop(&r, n, MEMORY_KILL);
    if (s->failed_invariant == 0 && r.evictions == 0)
        sim_fail(s, KEPT_INVARIANT, "no node has evicted a key");
}
