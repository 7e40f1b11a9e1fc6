/* The nodes of the shards: their files, their probes, and their faults. A shard has one fault at a time, and a killed leader stays
 * down until another one leads. So each connection can resume. */
#include "sharded_internal.h"

#include "kv/client/carriers.h"
#include "kv/peer/roles.h"
#include "kv/server/probe.h"
#include "kv/server/shards_file.h"

#define PROBE_PAUSE_MS 400u
#define SHUTDOWN_MS    3000u
#define CATCH_UP_MS    2000u /* after a fault is over */

static struct sim_node *nodes_of(struct sim *s, uint32_t shard)
{
    return &s->nodes[(size_t)shard * SHARD_SIZE];
}

static bool is_awake(const struct sim *s, const struct sim_node *n)
{
    return n->node != nullptr && n->paused_until_ms <= s->now_ms;
}

struct sim_node *sharded_leader(struct sim *s, uint32_t shard)
{
    for (struct sim_node *n = nodes_of(s, shard); n < nodes_of(s, shard + 1); n++) {
        if (is_awake(s, n) && election_is_leader(&n->node->mesh.election))
            return n;
    }
    return nullptr;
}

/* --- starts and stops ------------------------------------------------------------------------ */

void sharded_give_file(struct sim *s, struct sim_node *n)
{
    const char own[] = {(char)('a' + n->index / SHARD_SIZE), 0};
    char error[SHARDS_FILE_ERROR_BYTES];
    struct clients *clients = &n->node->clients;
    const bool is_first = clients->shards == nullptr;
    struct shard_map *map = allocator_zalloc(&s->allocator.allocator, sizeof *map);
    CHECK(map != nullptr &&
          shards_file_read(map, bytes_text(s->sharded->files[n->index]), own, error));
    migration_use_file(clients, map, sim_now(s, n));
    if (is_first)
        migration_await_probes(clients, sim_now(s, n));
}

void sharded_start_shard(struct sim *s, uint32_t shard)
{
    struct sim_shard *own = &s->sharded->shards[shard];
    own->runs = true;
    own->delay_ms = 3;
    own->calm_ms = s->now_ms + 4 * (uint64_t)s->sharded->timeout_ms + CATCH_UP_MS;
    for (struct sim_node *n = nodes_of(s, shard); n < nodes_of(s, shard + 1); n++) {
        n->peers = ((1u << SHARD_SIZE) - 1) << shard * SHARD_SIZE & ~(1u << n->index);
        n->keeps_disk = n->config.keeps_disk = n->config.is_shard = true;
        n->config.leader_port = SIM_LEADER_PORT;
        n->config.leader_timeout_ms = s->sharded->timeout_ms;
        n->config.bootstrap_expect = SHARD_SIZE;
        n->config.max_clients = 200;
        n->config.backlog_bytes = 16u << 20; /* for the receipts */
        n->disk.config.sync = (enum storage_sync)sharded_draw(s, 3);
        n->disk.memory.dials.latency_ms = 5;
        sim_start_node(s, n);
    }
}

void sharded_stop_shard(struct sim *s, uint32_t shard)
{
    struct sim_shard *own = &s->sharded->shards[shard];
    if (!own->runs)
        return;
    sim_tell(s, "operator: stops shard %c, and wipes its disks", 'a' + shard);
    own->runs = false;
    own->stopping = nullptr;
    for (struct sim_node *n = nodes_of(s, shard); n < nodes_of(s, shard + 1); n++) {
        if (n->node != nullptr)
            sim_stop_node(s, n, MEMORY_KILL);
        n->restart_ms = n->paused_until_ms = 0;
        disk_close(n);
        disk_open(s, n);
    }
}

/* --- probes ---------------------------------------------------------------------------------- */

/* An answer takes no time. That of a frozen node is missed at once, and not after a timeout. */
static void probe(struct sim *s, const struct shard_map *map, struct shard_node *probed)
{
    static struct loop loop; /* large */
    static const struct session session = {.of_leader_port = true};
    char answer[PROBE_ANSWER_BYTES];
    struct sim_node *n = s->nodes;
    while (strcmp(n->host, probed->host) != 0)
        n++;
    loop.node = n->node;
    loop.stopping = shard_of_node(s, n)->stopping == n;
    if (!is_awake(s, n) || !probe_take_answer(map, probed, probe_answer(&loop, &session, answer)))
        probed->health = SHARD_NODE_DOWN;
}

static void send_probes(struct sim *s, struct sim_node *n)
{
    struct clients *clients = &n->node->clients;
    struct shard_map *map = clients->shards;
    const uint64_t mono_ms = sim_now(s, n).mono_ms;
    for (struct shard_node *p = map->nodes; p < map->nodes + map->node_count; p++) {
        if (mono_ms < p->due_mono_ms && clients->migration.hold_mono_ms == 0)
            continue;
        probe(s, map, p);
        p->due_mono_ms = mono_ms + PROBE_PAUSE_MS;
        migration_judge_probes(clients);
    }
}

/* --- faults ---------------------------------------------------------------------------------- */

static void set_cut(struct sim *s, uint32_t shard, const struct sim_node *alone)
{
    for (struct sim_node *a = nodes_of(s, shard); a < nodes_of(s, shard + 1); a++) {
        for (struct sim_node *b = nodes_of(s, shard); b < nodes_of(s, shard + 1); b++)
            s->blocked[a->index][b->index] = a != b && (a == alone || b == alone);
    }
}

static uint32_t draw_downtime_ms(struct sim *s)
{
    return 3 * s->sharded->timeout_ms + sharded_draw(s, 1000);
}

static void kill_node(struct sim *s, struct sim_node *n)
{
    sim_stop_node(s, n, MEMORY_KILL);
    n->restart_ms = s->now_ms + draw_downtime_ms(s);
    shard_of_node(s, n)->calm_ms = n->restart_ms + CATCH_UP_MS;
}

static void begin_stop(struct sim *s, struct sim_node *n)
{
    sim_tell(s, "%s: begins to stop", n->name);
    shard_of_node(s, n)->stopping = n;
    node_begin_stop(n->node, sim_now(s, n));
    for (struct line *l = s->sharded->lines; l < s->sharded->lines + LINES_MAX; l++) {
        if (l->node == n && l->has_session && !session_is_carrier(&l->session))
            session_stop_waiting(&l->session);
    }
    sim_turn(s, n);
}

static bool may_strike(struct sim *s, uint32_t shard)
{
    const struct sim_shard *own = &s->sharded->shards[shard];
    for (struct sim_node *n = nodes_of(s, shard); n < nodes_of(s, shard + 1); n++) {
        if (!is_awake(s, n) || n->node->replica.joining)
            return false;
    }
    return !s->healing && !own->is_spared && own->calm_ms <= s->now_ms &&
           own->stopping == nullptr && sharded_leader(s, shard) != nullptr;
}

void sharded_strike(struct sim *s, uint32_t shard)
{
    struct sim_shard *own = &s->sharded->shards[shard];
    if (!may_strike(s, shard))
        return;
    struct sim_node *n = sharded_leader(s, shard);
    const uint32_t way = sharded_draw(s, 6), ms = 1 + sharded_draw(s, 4 * s->sharded->timeout_ms);
    if (way < 2 && plan_has(&s->plan, FAULT_CRASH)) {
        kill_node(s, n);
    } else if (way == 2 && plan_has(&s->plan, FAULT_CRASH)) {
        begin_stop(s, n);
    } else if (way == 3 && plan_has(&s->plan, FAULT_PAUSE)) {
        sim_tell(s, "%s: freezes for %u ms", n->name, ms);
        n->paused_until_ms = s->now_ms + ms;
        own->calm_ms = n->paused_until_ms + CATCH_UP_MS;
    } else if (way == 4 && plan_has(&s->plan, FAULT_PARTITION)) {
        sim_tell(s, "%s: is cut off from its peers for %u ms", n->name, ms);
        set_cut(s, shard, n);
        own->cut_until_ms = s->now_ms + ms;
        own->calm_ms = own->cut_until_ms + CATCH_UP_MS;
    } else if (way == 5 && plan_has(&s->plan, FAULT_RESET)) {
        sim_tell(s, "%s: the connections to its leader port break", n->name);
        lines_break(s, n);
        own->calm_ms = s->now_ms + CATCH_UP_MS;
    } else {
        return;
    }
    own->struck_ms = s->now_ms;
    s->sharded->is_stirred = true;
}

static void strike_by_chance(struct sim *s)
{
    const uint32_t shard = sharded_draw(s, SIM_SHARDS), way = sharded_draw(s, 16);
    if (way == 0 && plan_has(&s->plan, FAULT_CRASH))
        sharded_gateway_kill(s);
    else if (way < 4 && plan_has(&s->plan, FAULT_DELAY))
        s->sharded->shards[shard].delay_ms = 1u << sharded_draw(s, 6);
    else
        sharded_strike(s, shard);
    s->sharded->strike_ms = s->now_ms + sharded_draw(s, 2000);
}

/* --- time ------------------------------------------------------------------------------------ */

static void end_faults(struct sim *s, uint32_t shard)
{
    struct sim_shard *own = &s->sharded->shards[shard];
    struct sim_node *n = own->stopping;
    if (own->cut_until_ms != 0 && own->cut_until_ms <= s->now_ms) {
        set_cut(s, shard, nullptr);
        own->cut_until_ms = 0;
    }
    if (n != nullptr && (n->node == nullptr || s->now_ms >= own->struck_ms + SHUTDOWN_MS ||
                         (node_has_handed_over(n->node, sim_now(s, n)) &&
                          list_is_empty(&n->node->clients.carriers)))) {
        own->stopping = nullptr;
        if (n->node != nullptr)
            kill_node(s, n);
    }
}

uint64_t sharded_nodes_step(struct sim *s)
{
    struct sharded_run *r = s->sharded;
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++)
        end_faults(s, shard);
    if (r->strike_ms <= s->now_ms && !s->healing)
        strike_by_chance(s);
    if (r->probe_ms <= s->now_ms) {
        r->probe_ms = s->now_ms + SIM_TICK_MS;
        for (struct sim_node *n = s->nodes; n < s->nodes + SHARDED_SIZE; n++) {
            if (is_awake(s, n))
                send_probes(s, n);
        }
    }
    return sooner(r->probe_ms, s->healing ? MOMENT_NEVER : r->strike_ms);
}
