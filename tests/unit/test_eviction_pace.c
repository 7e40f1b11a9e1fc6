/* The pace of eviction: turns stay short, writers do not wait for it, and the memory stays bounded. */
#include "client.h"

#include "kv/data/headroom.h"

#define PIPELINE 100u

/* What the requests of a turn share, one sample, and their own budgets. */
#define PIPELINE_VISITS_MAX (7 * STORE_PARTITIONS + PIPELINE * 250)

static struct replica *first_replica(struct pair *p)
{
    return &p->nodes[0].node->replica;
}

static uint64_t data_bytes(struct pair *p, uint32_t node)
{
    return store_data_bytes(p->nodes[node].node->replica.store);
}

static void start(struct pair *p, enum eviction_policy policy)
{
    for (uint32_t i = 0; i < p->size; i++) {
        p->nodes[i].config.eviction_policy = policy;
        p->nodes[i].config.tombstone_memory_bytes = HEADROOM_AUTO;
        p->nodes[i].config.backlog_bytes = HEADROOM_AUTO;
    }
    pair_start_all(p);
    pair_run(p, 3000);
}

/* Writes in one turn. No write may wait or fail. format: has the number of the key. */
static void write_keys(struct pair *p, const char *format, unsigned count)
{
    char line[1000];
    for (unsigned i = 0; i < count; i++) {
        snprintf(line, sizeof line, format, (unsigned)first_replica(p)->counters.commands);
        assert_string_equal(pair_command(p, 0, line), "OK");
    }
}

static uint64_t set_limit(struct pair *p, uint64_t bytes)
{
    for (uint32_t i = 0; i < p->size; i++)
        p->nodes[i].node->replica.config.max_memory_bytes = bytes;
    return bytes;
}

/* --- the search ---------------------------------------------------------------------------- */

static void assert_short_turn(struct pair *p)
{
    uint64_t limit = set_limit(p, data_bytes(p, 0));
    pair_turn(p);
    uint64_t visits = first_replica(p)->eviction.visits;
    write_keys(p, "SETEX new%u 1000 v", PIPELINE);
    assert_in_range(first_replica(p)->eviction.visits - visits, 1, PIPELINE_VISITS_MAX);
    pair_run(p, 2000);
    assert_true(data_bytes(p, 0) <= limit);
}

PAIR_TEST(1, eviction_spreads_its_first_round_over_turns)
{
    struct pair *p = *state;
    start(p, EVICTION_ALLKEYS_LRU);
    write_keys(p, "SET old%u v", 60000);
    assert_short_turn(p);
}

PAIR_TEST(1, eviction_spreads_the_search_for_rare_expiries_over_turns)
{
    struct pair *p = *state;
    start(p, EVICTION_VOLATILE_TTL);
    write_keys(p, "SET old%u v", 10000);
    write_keys(p, "SETEX old%u 1000 v", 10);
    for (unsigned policy = EVICTION_VOLATILE_LRU; policy < EVICTION_POLICIES; policy++) {
        first_replica(p)->config.eviction_policy = (enum eviction_policy)policy;
        assert_short_turn(p);
    }
}

PAIR_TEST(1, eviction_lags_by_a_small_part_of_the_limit_at_most)
{
    struct pair *p = *state;
    start(p, EVICTION_VOLATILE_TTL);
    write_keys(p, "SET old%u v", 1000);
    write_keys(p, "SETEX old%u 1000 v", 10);
    uint64_t limit = set_limit(p, data_bytes(p, 0));
    pair_turn(p);
    for (unsigned i = 0; i < 500; i++) {
        write_keys(p, "SETEX new%u 1000 v", 1);
        assert_true(data_bytes(p, 0) < limit + limit / 10);
    }
}

/* --- a lowered limit ----------------------------------------------------------------------- */

/* With long names, few tombstones fill the headroom. */
#define SET_LONG_NAME "SET %0300u some-value-of-a-usual-size"

static void fill(struct pair *p)
{
    start(p, EVICTION_ALLKEYS_LRU);
    for (unsigned i = 0; i < 20; i++) {
        write_keys(p, SET_LONG_NAME, 1000);
        pair_run(p, PAIR_STEP_MS);
    }
}

static void shrink_beside_a_writer(struct pair *p)
{
    const struct replica *r = first_replica(p);
    uint64_t before = data_bytes(p, 0), limit = set_limit(p, before / 4);
    for (unsigned step = 0; data_bytes(p, 0) > limit; step++) {
        assert_true(step < 300);
        pair_run(p, PAIR_STEP_MS);
        write_keys(p, "SET new%u v", 20);
        assert_true(data_bytes(p, 0) <= before);
        assert_true(data_bytes(p, 0) + store_tombstone_bytes(r->store) <
                    before + headroom_waiting_bytes(&r->config));
    }
}

PAIR_TEST(2, eviction_for_a_lowered_limit_holds_no_writer_and_needs_no_delta)
{
    struct pair *p = *state;
    fill(p);
    const struct counters *peer = &p->nodes[1].node->replica.counters;
    uint64_t deltas = peer->deltas_received;
    shrink_beside_a_writer(p);
    pair_run(p, 500);
    assert_true(pair_is_equal(p));
    assert_int_equal(peer->deltas_received, deltas);
}

PAIR_TEST(2, eviction_for_a_lowered_limit_goes_on_while_a_peer_is_silent)
{
    struct pair *p = *state;
    fill(p);
    pair_cut(p, 0, 1);
    shrink_beside_a_writer(p);
}

PAIR_TEST(2, eviction_for_a_lowered_limit_waits_for_its_tombstones)
{
    struct pair *p = *state;
    fill(p);
    set_limit(p, data_bytes(p, 0) / 4);
    for (unsigned turn = 0; turn < 2000; turn++)
        pair_turn(p); /* no time passes, so no heartbeat confirms them */
    const struct replica *r = first_replica(p);
    uint64_t share = headroom_waiting_bytes(&r->config);
    assert_in_range(store_tombstone_bytes(r->store), share, share / 2 * 3);
}

PAIR_TEST(2, eviction_for_a_lowered_limit_waits_for_a_peer_that_lags)
{
    struct pair *p = *state;
    start(p, EVICTION_ALLKEYS_LRU);
    write_keys(p, SET_LONG_NAME, 1000);
    pair_run(p, 500);
    pair_cut(p, 0, 1);
    write_keys(p, "SET unconfirmed%u v", 1);
    pair_run(p, 200);
    set_limit(p, data_bytes(p, 0) / 4);
    pair_run(p, 500);
    uint64_t evicted = first_replica(p)->counters.evicted;
    for (unsigned turn = 0; turn < 100; turn++)
        pair_turn(p);
    assert_in_range(evicted, 1, 500);
    assert_int_equal(first_replica(p)->counters.evicted, evicted);
    pair_run(p, NODE_TICK_MS);
    assert_true(first_replica(p)->counters.evicted > evicted);
}
