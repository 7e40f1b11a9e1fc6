/* The gateway of a run with shards: the simulator does for it what server/gateway does. It is given the nodes of shard a. */
#include "sharded_internal.h"

#include "kv/base/hash.h"

#include <stdlib.h>

struct sharded_gateway {
    struct gateway_shards shards;
    bool runs;
    uint32_t starts;
    uint64_t due_ms; /* of its next turn, or of its start */
    struct buffer members_file;
    uint16_t last_ports[SIM_SHARDS]; /* of the listed shards when it was killed; 0 = none */
};

struct gateway_shards *sharded_gateway(const struct sim *s)
{
    struct sharded_gateway *g = s->sharded->gateway;
    return g != nullptr && g->runs ? &g->shards : nullptr;
}

/* Its clocks have nothing to do with those of the nodes. */
struct moment sharded_gateway_now(const struct sim *s)
{
    return (struct moment){.wall_ms = 7000 + s->now_ms, .mono_ms = 5000 + s->now_ms};
}

/* --- ports ----------------------------------------------------------------------------------- */

static struct gateway_shard *find_port(struct gateway_shards *shards, uint32_t port)
{
    for (uint32_t i = 0; shards != nullptr && port != 0 && i < shards->count; i++) {
        if (shards->list[i].port == port)
            return &shards->list[i];
    }
    return nullptr;
}

struct gateway_shard *sharded_gateway_port(const struct sim *s, uint32_t port)
{
    return find_port(sharded_gateway(s), port);
}

static uint16_t open_port(struct gateway_shards *shards, struct gateway_shard *, uint16_t wish)
{
    uint16_t port = GATEWAY_PORT;
    if (wish != 0)
        return find_port(shards, wish) == nullptr ? wish : 0;
    while (find_port(shards, port) != nullptr)
        port++;
    return port;
}

/* Returns 0 if the shard is not listed. */
static uint16_t port_of_shard(const struct gateway_shards *shards, uint32_t index)
{
    for (const struct gateway_shard *at = shards->list; at < shards->list + shards->count; at++) {
        if (at->is_listed && at->name[0] == (char)('a' + index))
            return at->port;
    }
    return 0;
}

/* The first core is never freed, but must fall silent. */
bool sharded_gateway_keeps(const struct sim *s, uint32_t shard)
{
    const struct gateway_shards *shards = sharded_gateway(s);
    for (const struct gateway_shard *at = shards->list; at < shards->list + shards->count; at++) {
        if (at == shards->list ? shard == 0 && !at->core->is_retired
                               : at->core != nullptr && at->name[0] == (char)('a' + shard))
            return true;
    }
    return false;
}

/* --- a turn ---------------------------------------------------------------------------------- */

static void dial(struct sim *s, struct gateway_carrier *carrier)
{
    struct sim_node *n = s->nodes;
    while (n < s->nodes + SHARDED_SIZE && strcmp(n->host, carrier->host) != 0)
        n++;
    struct line *l = n < s->nodes + SHARDED_SIZE ? line_dial(s, n) : nullptr;
    if (l == nullptr) {
        gateway_carrier_close(carrier, sharded_gateway_now(s), "connection refused");
        return;
    }
    l->carrier = carrier;
    carrier->owner = l;
    gateway_carrier_open(carrier, sharded_gateway_now(s));
}

static void send_carriers(struct sim *s, struct gateway *core)
{
    for (struct gateway_carrier *c = core->carriers; c < core->carriers + core->carrier_count;
         c++) {
        struct line *l = c->owner;
        if (l == nullptr)
            continue;
        line_send(s, l, gateway_carrier_output(c));
        if (gateway_carrier_is_finished(c)) {
            gateway_carrier_close(c, sharded_gateway_now(s), "");
            line_hang_up(l);
        }
    }
}

/* Returns in how many ms the core is due again. */
static uint64_t turn_shard(struct sim *s, struct gateway_shard *shard)
{
    const struct moment now = sharded_gateway_now(s);
    struct gateway *core = shard->core;
    struct notice notice;
    gateway_tick(core, now);
    gateway_turn(core, now);
    for (struct gateway_client *c; (c = gateway_next_client(core)) != nullptr;)
        sharded_client_serve(s, c);
    for (struct gateway_carrier *c; (c = gateway_next_dial(core, now)) != nullptr;)
        dial(s, c);
    send_carriers(s, core);
    while (gateway_shards_notice(sharded_gateway(s), shard, &notice))
        sim_tell(s, "the gateway says: %s", notice.text);
    const uint64_t due_ms = gateway_tick(core, now);
    return due_ms <= now.mono_ms || gateway_is_busy(core) ? 1 : due_ms - now.mono_ms;
}

void sharded_gateway_turn(struct sim *s)
{
    struct sharded_gateway *g = s->sharded->gateway;
    gateway_shards_step(&g->shards, sharded_gateway_now(s));
    g->due_ms = MOMENT_NEVER;
    for (struct gateway_shard *shard = g->shards.list; shard != nullptr;
         shard = gateway_shards_next(&g->shards, shard))
        g->due_ms = sooner(g->due_ms, s->now_ms + turn_shard(s, shard));
    s->sharded->is_stirred = true;
}

/* --- the beginning and the end --------------------------------------------------------------- */

static void recall(struct sim *s, struct sharded_gateway *g)
{
    if (buffer_size(&g->members_file) == 0)
        return;
    if (!gateway_shards_recall(&g->shards, sharded_gateway_now(s), buffer_bytes(&g->members_file)))
        sim_fail(s, 62, "the gateway ignores its members file");
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++) {
        if (g->last_ports[shard] != 0 && g->last_ports[shard] != port_of_shard(&g->shards, shard))
            sim_fail(s, 62, "after a restart, shard %c has lost its port", 'a' + shard);
    }
}

static void start(struct sim *s, struct sharded_gateway *g)
{
    struct gateway_config config = {.keeps_members = true};
    sim_tell(s, "the gateway starts, run %u", ++g->starts);
    for (uint32_t at = 0; at < sizeof config.secret; at += 8)
        put_u64(config.secret + at, hash_mix(s->plan.seed, g->starts << 8 | at));
    struct gateway *first = gateway_new(&config, &s->allocator.allocator, sharded_gateway_now(s));
    CHECK(first != nullptr);
    for (uint32_t i = 0; i < SHARD_SIZE; i++)
        CHECK(gateway_add_address(first, s->nodes[i].host, SIM_LEADER_PORT));
    gateway_shards_init(&g->shards, first, open_port);
    g->shards.list->port = GATEWAY_PORT;
    g->runs = true;
    recall(s, g);
}

static void stop(struct sim *s, struct sharded_gateway *g)
{
    for (struct line *l = s->sharded->lines; l < s->sharded->lines + LINES_MAX; l++) {
        if (l->carrier != nullptr)
            line_hang_up(l);
    }
    if (g->runs)
        gateway_shards_close(&g->shards);
    g->runs = false;
}

void sharded_gateway_kill(struct sim *s)
{
    struct sharded_gateway *g = s->sharded->gateway;
    if (!g->runs)
        return;
    sim_tell(s, "the gateway is killed");
    const struct bytes memory = gateway_shards_memory(&g->shards);
    if (memory.size > 0) {
        buffer_truncate(&g->members_file, 0);
        buffer_append(&g->members_file, memory);
    }
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++)
        g->last_ports[shard] = g->shards.count > 1 ? port_of_shard(&g->shards, shard) : 0;
    sharded_clients_lose_gateway(s);
    stop(s, g);
    g->due_ms = s->now_ms + sharded_draw(s, 1000);
}

void sharded_gateway_open(struct sim *s)
{
    struct sharded_gateway *g = s->sharded->gateway = calloc(1, sizeof *g);
    CHECK(g != nullptr);
    buffer_init(&g->members_file, &s->plain);
}

void sharded_gateway_close(struct sim *s)
{
    struct sharded_gateway *g = s->sharded->gateway;
    stop(s, g);
    buffer_close(&g->members_file);
    free(g);
    s->sharded->gateway = nullptr;
}

uint64_t sharded_gateway_step(struct sim *s)
{
    struct sharded_gateway *g = s->sharded->gateway;
    if (g == nullptr)
        return MOMENT_NEVER;
    if (g->due_ms <= s->now_ms && !g->runs)
        start(s, g);
    if (g->due_ms <= s->now_ms)
        sharded_gateway_turn(s);
    return g->due_ms;
}
