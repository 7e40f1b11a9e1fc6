/* The story of a run with shards: what the operator does, and how the time passes. */
#include "sharded_internal.h"

#include "parts.h"

#include "kv/base/hash.h"

#include <stdlib.h>

#define SHARDED_EVENTS 40000u
#define STORM_EVENTS   1000000u /* far more than the end of a run takes */
#define START_MS       30000u
#define FORGET_MS      30000u /* the connections to a stopped shard wait for an election first */

struct layout {
    uint32_t listed; /* a bit for each shard in the files */
    uint8_t owners[RANGES];
};

void sharded_limit_plan(struct sim_plan *plan)
{
    if (plan->parts != PARTS_SHARDS)
        return;
    plan->nodes = SHARDED_SIZE;
    plan->min_acks = 0;
    plan->faults &= 1u << FAULT_CRASH | 1u << FAULT_PAUSE | 1u << FAULT_PARTITION |
                    1u << FAULT_RESET | 1u << FAULT_DELAY;
    plan->features &= 1u << FEATURE_COMPACTION | 1u << FEATURE_COMPRESSION | 1u << FEATURE_SPLITS;
}

void sharded_draw_plan(struct sim_plan *plan)
{
    if (plan->parts != PARTS_SHARDS)
        return;
    plan->events = SHARDED_EVENTS;
    plan->faults |= hash_mix(plan->seed, 12) % 4 != 0 ? 1u << FAULT_CRASH : 0;
}

bool sharded_await(struct sim *s, bool (*done)(struct sim *, const void *), const void *context,
                   uint64_t ms)
{
    const uint64_t end_ms = s->now_ms + ms;
    while (s->failed_invariant == 0) {
        if (done != nullptr && done(s, context))
            return true;
        if (s->now_ms >= end_ms)
            break;
        if (s->events > s->plan.events + STORM_EVENTS)
            sim_fail(s, 61, "the run does not come to its end");
        s->sharded->is_stirred = false;
        uint64_t next_ms = sooner(end_ms, sharded_nodes_step(s));
        next_ms = sooner(next_ms, lines_step(s));
        next_ms = sooner(next_ms, sharded_gateway_step(s));
        next_ms = sooner(next_ms, sharded_clients_step(s));
        sim_step(s, s->sharded->is_stirred ? s->now_ms : next_ms);
    }
    return false;
}

static void pass_up_to(struct sim *s, uint32_t ms)
{
    sharded_await(s, nullptr, nullptr, sharded_draw(s, ms));
}

/* --- the operator ---------------------------------------------------------------------------- */

static uint32_t draw_shard(struct sim *s, uint32_t bits)
{
    uint32_t shard = sharded_draw(s, SIM_SHARDS);
    while ((bits & 1u << shard) == 0)
        shard = (shard + 1) % SIM_SHARDS;
    return shard;
}

/* One node after the other, so the files differ for a while. A removed shard keeps its old file. */
static void spread_file(struct sim *s, const struct layout *l)
{
    const uint32_t first = sharded_draw(s, SHARDED_SIZE), pause_ms = 1u << sharded_draw(s, 9);
    for (uint32_t i = 0; i < SHARDED_SIZE; i++) {
        struct sim_node *n = &s->nodes[(first + i) % SHARDED_SIZE];
        if ((l->listed & 1u << n->index / SHARD_SIZE) == 0)
            continue;
        sharded_write_file(l->listed, l->owners, s->sharded->files[n->index]);
        if (n->node != nullptr)
            sharded_give_file(s, n);
        pass_up_to(s, pause_ms);
    }
}

static void start_shard(struct sim *s, const struct layout *l, uint32_t shard)
{
    for (uint32_t i = 0; i < SHARD_SIZE; i++)
        sharded_write_file(l->listed, l->owners, s->sharded->files[shard * SHARD_SIZE + i]);
    sharded_start_shard(s, shard);
}

static void add_shard(struct sim *s, struct layout *l)
{
    const uint32_t shard = draw_shard(s, ~l->listed);
    const bool starts_first = sharded_draw(s, 2) == 0;
    sim_tell(s, "operator: adds shard %c", 'a' + shard);
    l->listed |= 1u << shard;
    if (starts_first && !s->sharded->shards[shard].runs)
        start_shard(s, l, shard);
    spread_file(s, l);
    if (!s->sharded->shards[shard].runs)
        start_shard(s, l, shard);
}

/* to: the shards that may get slots. A range of another shard always moves. */
static void draw_owners(struct sim *s, struct layout *l, uint32_t to)
{
    for (uint32_t range = 0; range < RANGES; range++) {
        if ((to & 1u << l->owners[range]) == 0 || sharded_draw(s, 3) == 0)
            l->owners[range] = (uint8_t)draw_shard(s, to);
    }
}

static void move_slots(struct sim *s, struct layout *l, uint32_t to)
{
    draw_owners(s, l, to);
    sharded_reshard(s, l->listed, l->owners);
}

static bool is_forgotten(struct sim *s, const void *shard)
{
    return sharded_gateway(s) != nullptr && !sharded_gateway_keeps(s, *(const uint32_t *)shard);
}

static void await_forgotten(struct sim *s, uint32_t shard)
{
    if (!sharded_await(s, is_forgotten, &shard, FORGET_MS))
        sim_fail(s, 63, "the gateway keeps the core of shard %c, which is gone", 'a' + shard);
}

/* The files may list the shard for good, as the chart's does. Some shards run on, and return later with their data. */
static void remove_shard(struct sim *s, struct layout *l, uint32_t shard)
{
    sim_tell(s, "operator: removes shard %c", 'a' + shard);
    draw_owners(s, l, l->listed & ~(1u << shard));
    sharded_remove(s, l->listed, l->owners, shard);
    l->listed &= ~(1u << shard);
    await_forgotten(s, shard);
    if (sharded_draw(s, 4) != 0)
        sharded_stop_shard(s, shard);
    if (sharded_draw(s, 2) == 0)
        spread_file(s, l);
}

static void operate(struct sim *s, struct layout *l)
{
    const uint32_t count = (uint32_t)__builtin_popcount(l->listed), way = sharded_draw(s, 6);
    if (count == 1 || (count < SIM_SHARDS && way < 2)) {
        add_shard(s, l);
        move_slots(s, l, l->listed);
    } else if (way < 3) {
        move_slots(s, l, l->listed);
    } else if (way == 3) {
        move_slots(s, l, l->listed & ~(1u << draw_shard(s, l->listed)));
    } else {
        remove_shard(s, l, draw_shard(s, l->listed));
    }
    pass_up_to(s, 1500);
}

/* --- the beginning and the end --------------------------------------------------------------- */

static bool maps_are_stored(struct sim *s, const void *)
{
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++) {
        const struct sim_node *n = sharded_leader(s, shard);
        if (s->sharded->shards[shard].runs &&
            (n == nullptr || n->node->clients.migration.committed.epoch == 0))
            return false;
    }
    return true;
}

static void find_tags(struct sharded_run *r)
{
    for (uint32_t range = 0, number = 0; range < RANGES; number++) {
        snprintf(r->tags[range], sizeof r->tags[range], "{%u}", number % 10000);
        range += shard_slot_of(bytes_text(r->tags[range])) / RANGE_SLOTS == range;
    }
}

static void begin(struct sim *s, struct layout *l)
{
    struct sharded_run *r = s->sharded;
    random_init(&r->random, hash_mix(s->plan.seed, 13));
    r->timeout_ms = 500u << sharded_draw(s, 2);
    r->strike_ms = MOMENT_NEVER;
    find_tags(r);
    network_heal(s);
    l->listed = 1 | sharded_draw(s, 1u << SIM_SHARDS);
    for (uint32_t range = 0; range < RANGES; range++)
        l->owners[range] = (uint8_t)draw_shard(s, l->listed);
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++) {
        if ((l->listed & 1u << shard) != 0)
            start_shard(s, l, shard);
    }
    if (!sharded_await(s, maps_are_stored, nullptr, START_MS))
        sim_fail(s, 61, "the shards do not store their first map");
    sharded_gateway_open(s);
    sharded_clients_open(s);
    r->strike_ms = s->now_ms + 1000;
}

static void end(struct sim *s, const struct layout *l)
{
    s->healing = true;
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++) {
        if ((l->listed & 1u << shard) != 0)
            continue;
        sharded_stop_shard(s, shard);
        await_forgotten(s, shard);
    }
    sharded_clients_audit(s);
    sharded_clients_close(s);
    sharded_gateway_close(s);
    for (uint32_t shard = 0; shard < SIM_SHARDS; shard++)
        sharded_stop_shard(s, shard);
}

void sharded_run(struct sim *s)
{
    struct layout layout;
    s->sharded = calloc(1, sizeof *s->sharded);
    CHECK(s->sharded != nullptr);
    begin(s, &layout);
    while (s->events < s->plan.events && s->failed_invariant == 0)
        operate(s, &layout);
    spread_file(s, &layout); /* only the data knows of a removal */
    if (__builtin_popcount(layout.listed) > 1 && s->failed_invariant == 0)
        sharded_lose_shard(s, layout.owners[sharded_draw(s, RANGES)], layout.listed, layout.owners);
    end(s, &layout);
    free(s->sharded);
    s->sharded = nullptr;
}
