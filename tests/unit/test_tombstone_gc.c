/* A node drops tombstones once no member needs them, and then drops all of them. */
#include "pair.h"
#include "peer.h"
#include "unit.h"

#include "kv/peer/tombstone_gc.h"

#define CLOCK_DRIFT_MS 5000u /* of pair.c */

static uint64_t tombstones(struct pair *p, uint32_t node)
{
    return store_tombstone_count(p->nodes[node].node->replica.store);
}

static void start_meshed(struct pair *p)
{
    pair_start_all(p);
    pair_run(p, 3000);
    assert_true(pair_is_meshed(p));
}

static void write_and_delete(struct pair *p, uint32_t writer, uint32_t deleter)
{
    assert_string_equal(pair_command(p, writer, "SET k v"), "OK");
    pair_settle(p);
    assert_string_equal(pair_command(p, deleter, "DEL k"), "1");
    pair_settle(p);
}

PAIR_TEST(3, tombstone_gc_drops_a_tombstone_once_it_is_old_and_all_have_it)
{
    struct pair *p = *state;
    start_meshed(p);
    write_and_delete(p, 0, 1);
    pair_run(p, CLOCK_DRIFT_MS - 200);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(tombstones(p, i), 1);
    pair_run(p, 3000);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(tombstones(p, i), 0);
}

PAIR_TEST(3, tombstone_gc_of_a_node_alone_waits_for_the_clocks_only)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    pair_start(p, 0);
    write_and_delete(p, 0, 0);
    pair_run(p, CLOCK_DRIFT_MS);
    assert_int_equal(tombstones(p, 0), 1);
    pair_run(p, 200);
    assert_int_equal(tombstones(p, 0), 0);
}

PAIR_TEST(3, tombstone_gc_keeps_what_a_member_that_is_away_has_not_confirmed)
{
    struct pair *p = *state;
    start_meshed(p);
    pair_command(p, 0, "SET k v");
    pair_settle(p);
    pair_cut(p, 0, 2);
    pair_cut(p, 1, 2);
    pair_command(p, 0, "DEL k");
    pair_run(p, 120000);
    assert_int_equal(tombstones(p, 0), 1);
    assert_int_equal(tombstones(p, 1), 1);
    assert_string_equal(pair_command(p, 2, "GET k"), "v");
    pair_heal(p, 0, 2);
    pair_heal(p, 1, 2);
    pair_run(p, 20000);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(tombstones(p, i), 0);
    assert_string_equal(pair_command(p, 2, "GET k"), "NOT_FOUND");
}

PAIR_TEST(3, tombstone_gc_waits_for_an_address_at_which_nobody_was_met)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_start(p, 1);
    pair_run(p, 3000);
    write_and_delete(p, 0, 1);
    pair_run(p, 30000);
    assert_int_equal(tombstones(p, 0), 1);
    pair_start(p, 2);
    pair_run(p, 20000);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(tombstones(p, i), 0);
}

PAIR_TEST(3, tombstone_gc_waits_for_a_member_known_by_hearsay)
{
    struct pair *p = *state;
    p->nodes[0].peers = 2;
    p->nodes[1].peers = 1 | 4;
    p->nodes[2].peers = 2;
    pair_cut(p, 0, 2);
    pair_start_all(p);
    pair_run(p, 3000);
    assert_int_equal(p->nodes[0].node->mesh.members.count, 2);
    write_and_delete(p, 0, 0);
    pair_run(p, 30000);
    assert_int_equal(tombstones(p, 0), 1);
}

/* One member, played by hand. It confirms the delete, or it does not; this node has all that it had written
 * until then, or something older may still come. Only both together allow the drop. */
PAIR_TEST(3, tombstone_gc_waits_for_confirmation_and_until_nothing_older_can_arrive)
{
    struct pair *p = *state;
    struct peer x;
    struct vector confirmed;
    p->nodes[0].peers = 0;
    for (int round = 0; round < 2; round++) {
        pair_start(p, 0);
        struct node *n = p->nodes[0].node;
        peer_open(&x, n, p->now, LINK_RECEIVER);
        peer_hello(&x, nullptr, 0);
        assert_int_equal(x.link.state, LINK_LIVE);
        write_and_delete(p, 0, 0);
        vector_init(&confirmed, &x.allocator);
        assert_int_equal(vector_advance(&confirmed, n->replica.origin, n->replica.last_write), 0);
        assert_int_equal(vector_advance(&confirmed, x.origin, n->replica.last_write + 1), 0);
        p->now.wall_ms += 2 * CLOCK_DRIFT_MS;
        if (round == 0)
            peer_heartbeat(&x, &confirmed);
        else
            peer_records(&x, 0, n->replica.last_write + 1, nullptr, 0);
        tombstone_gc(&n->mesh, p->now);
        assert_int_equal(tombstones(p, 0), 1);
        if (round == 1)
            peer_heartbeat(&x, &confirmed);
        else
            peer_records(&x, 0, n->replica.last_write + 1, nullptr, 0);
        tombstone_gc(&n->mesh, p->now);
        assert_int_equal(tombstones(p, 0), 0);
        vector_close(&confirmed);
        peer_close(&x);
        pair_stop(p, 0);
    }
}

/* It may have written what the delete beats before it had the delete. It goes on writing and confirming. */
PAIR_TEST(3, tombstone_gc_waits_for_what_a_member_had_written_when_it_confirmed)
{
    struct pair *p = *state;
    struct peer x;
    struct vector confirmed;
    p->nodes[0].peers = 0;
    pair_start(p, 0);
    struct node *n = p->nodes[0].node;
    peer_open(&x, n, p->now, LINK_RECEIVER);
    peer_hello(&x, nullptr, 0);
    write_and_delete(p, 0, 0);
    uint64_t stamp = n->replica.last_write;
    p->now.wall_ms += 2 * CLOCK_DRIFT_MS;
    vector_init(&confirmed, &x.allocator);
    assert_int_equal(vector_advance(&confirmed, n->replica.origin, stamp), 0);
    peer_records(&x, 0, stamp + 1, nullptr, 0);
    for (uint64_t written = 10; written <= 20; written += 10) {
        assert_int_equal(vector_advance(&confirmed, x.origin, stamp + written), 0);
        peer_heartbeat(&x, &confirmed);
        tombstone_gc(&n->mesh, p->now);
        assert_int_equal(tombstones(p, 0), 1);
    }
    peer_records(&x, stamp + 1, stamp + 10, nullptr, 0);
    tombstone_gc(&n->mesh, p->now);
    assert_int_equal(tombstones(p, 0), 0);
    vector_close(&confirmed);
    peer_close(&x);
}

PAIR_TEST(3, tombstone_gc_stops_while_a_delta_is_served_or_received)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    pair_start(p, 0);
    write_and_delete(p, 0, 0);
    struct node *n = p->nodes[0].node;
    struct link other = {};
    n->mesh.deltas_out = 1;
    pair_run(p, 10000);
    assert_int_equal(tombstones(p, 0), 1);
    n->mesh.deltas_out = 0;
    n->mesh.delta_source = &other;
    other.delta_in.begun = false;
    pair_run(p, 1000);
    assert_int_equal(tombstones(p, 0), 1);
    n->mesh.delta_source = nullptr;
    pair_run(p, 1000);
    assert_int_equal(tombstones(p, 0), 0);
}

/* Pushes and pops an item in each step of the pair. */
static void run_queue(struct pair *p, uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += PAIR_STEP_MS) {
        pair_command(p, 0, "LPUSH queue job");
        assert_string_equal(pair_command(p, 0, "RPOP queue"), "job");
        pair_run(p, PAIR_STEP_MS);
    }
}

PAIR_TEST(2, tombstone_gc_reads_each_tombstone_of_a_steady_queue_only_a_few_times)
{
    struct pair *p = *state;
    start_meshed(p);
    const struct store *s = p->nodes[1].node->replica.store;
    run_queue(p, 8000);
    uint64_t steps = store_steps(s);
    run_queue(p, 10000);
    assert_in_range(store_steps(s) - steps, 1, 4 * 10000 / PAIR_STEP_MS);
    pair_run(p, CLOCK_DRIFT_MS + 3000);
    assert_int_equal(tombstones(p, 1), 0);
}

PAIR_TEST(2, tombstone_gc_does_not_wait_for_a_round_near_the_limit_of_tombstones)
{
    struct pair *p = *state;
    start_meshed(p);
    struct replica *r = &p->nodes[1].node->replica;
    run_queue(p, CLOCK_DRIFT_MS);
    r->config.tombstone_memory_bytes = store_tombstone_bytes(r->store) * 5 / 4;
    run_queue(p, 2000);
    assert_in_range(tombstones(p, 1), 1, (CLOCK_DRIFT_MS + 200) / PAIR_STEP_MS);
}

PAIR_TEST(3, tombstone_gc_drops_what_expired_too)
{
    struct pair *p = *state;
    start_meshed(p);
    assert_string_equal(pair_command(p, 0, "SETEX k 8 v"), "OK");
    pair_run(p, 7000);
    assert_int_equal(pair_info(p, 1, "keys"), 1);
    pair_run(p, 2000 + CLOCK_DRIFT_MS +
                    1000); /* until then, an EXPIRE may arrive that was given in time */
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(pair_info(p, i, "keys"), 0);
        assert_int_equal(tombstones(p, i), 0);
    }
}

PAIR_TEST(3, tombstone_gc_drops_many_in_bounded_steps)
{
    unit_skip_in_valgrind();
    struct pair *p = *state;
    char line[32];
    p->nodes[0].peers = 0;
    pair_start(p, 0);
    uint64_t empty = store_memory_bytes(p->nodes[0].node->replica.store);
    for (uint32_t i = 0; i < 45000; i++) {
        snprintf(line, sizeof line, "SET k%u v\nDEL k%u", i, i);
        pair_command(p, 0, line);
    }
    p->now.wall_ms += CLOCK_DRIFT_MS + 1000;
    uint64_t before = tombstones(p, 0);
    assert_int_equal(before, 45000);
    uint32_t ticks = 0;
    while (tombstones(p, 0) > 0) {
        pair_run(p, NODE_SWEEP_MS);
        assert_true(before - tombstones(p, 0) <= 600);
        before = tombstones(p, 0);
        ticks++;
    }
    assert_in_range(ticks, 75, 78);
    assert_true(store_memory_bytes(p->nodes[0].node->replica.store) <= empty + 2048);
}

/* A node that comes back with a clock of the past, or after everybody dropped everything. */
PAIR_TEST(3, tombstone_gc_does_not_visit_the_fields_of_a_large_hash)
{
    unit_skip_in_valgrind();
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    pair_start(p, 0);
    for (uint32_t i = 0; i < 50000; i++) {
        char line[32];
        snprintf(line, sizeof line, "HSET h f%u v", i);
        pair_command(p, 0, line);
    }
    assert_string_equal(pair_command(p, 0, "HDEL h f1"), "1");
    pair_run(p, CLOCK_DRIFT_MS + 200);
    assert_int_equal(tombstones(p, 0), 0);
    assert_string_equal(pair_command(p, 0, "HLEN h"), "49999");
}

PAIR_TEST(3, tombstone_gc_lets_nothing_come_back_with_a_restarted_member)
{
    struct pair *p = *state;
    start_meshed(p);
    for (uint32_t round = 0; round < 5; round++) {
        write_and_delete(p, round % 3, (round + 1) % 3);
        pair_run(p, 1000 * round);
        pair_stop(p, 2);
        p->nodes[2].clock_ahead_ms = -3000;
        pair_run(p, 2000);
        pair_start(p, 2);
        pair_run(p, 15000);
        for (uint32_t i = 0; i < 3; i++)
            assert_string_equal(pair_command(p, i, "GET k"), "NOT_FOUND");
        assert_true(pair_is_equal(p));
        assert_int_equal(tombstones(p, 0) + tombstones(p, 1) + tombstones(p, 2), 0);
    }
}
