/* Tombstones that go though not everybody has confirmed them: by force, beyond a limit of memory; or
 * since no vector will ever cover them. And confirmations that a crash may take back. */
#include "comparing.h"
#include "unit.h"

#include "kv/peer/tombstone_gc.h"

#define CLOCK_DRIFT_MS  5000u /* of pair.c */
#define FORGET_AFTER_MS 20000u

static uint64_t tombstones(struct pair *p, uint32_t node)
{
    return store_tombstone_count(p->nodes[node].node->replica.store);
}

/* Two nodes that have met; the second is gone then. */
static void start_deserted(struct pair *p, uint64_t tombstone_memory, uint64_t forget_after_ms)
{
    p->nodes[0].config.tombstone_memory_bytes = tombstone_memory;
    p->nodes[0].config.forget_after_ms = forget_after_ms;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_stop(p, 1);
    pair_run(p, 500);
}

static void write_and_delete(struct pair *p, uint32_t keys)
{
    char line[64];
    for (uint32_t i = 0; i < keys; i++) {
        snprintf(line, sizeof line, "SET k%u v\nDEL k%u", i, i);
        pair_command(p, 0, line);
    }
}

PAIR_TEST(2, tombstone_gc_drops_by_force_beyond_the_limit_of_memory_only)
{
    struct pair *p = *state;
    uint64_t one = store_entry_bytes(2, 0, false);
    start_deserted(p, 5 * one, 0);
    struct node *n = p->nodes[0].node;
    write_and_delete(p, 5);
    assert_int_equal(pair_info(p, 0, "tombstone_bytes"), 5 * one);
    pair_run(p, 20000);
    assert_int_equal(tombstones(p, 0), 5); /* it is not beyond it */
    pair_command(p, 0, "SET k6 v\nDEL k6");
    pair_run(p, CLOCK_DRIFT_MS - 100);
    /* The older ones may go at once, and one of them is enough. */
    assert_int_equal(tombstones(p, 0), 5);
    assert_int_equal(n->replica.counters.tombstones_unconfirmed, 1);
    assert_int_equal(n->replica.counters.tombstones_dropped, 1);
    assert_true(n->replica.unconfirmed_stamp != 0);
    assert_true(
        vector_covers(&n->replica.dropped, n->replica.origin, n->replica.unconfirmed_stamp));
    assert_int_equal(pair_info(p, 0, "tombstones_dropped_unconfirmed"), 1);
    pair_run(p, 20000);
    assert_int_equal(tombstones(p, 0), 5);
}

PAIR_TEST(2, tombstone_gc_drops_nothing_by_force_that_is_younger_than_clocks_may_differ)
{
    struct pair *p = *state;
    start_deserted(p, 1, 0);
    write_and_delete(p, 3);
    pair_run(p, CLOCK_DRIFT_MS);
    assert_int_equal(tombstones(p, 0), 3);
    pair_run(p, 500);
    assert_int_equal(tombstones(p, 0), 0);
    assert_int_equal(p->nodes[0].node->replica.counters.tombstones_unconfirmed, 3);
}

PAIR_TEST(2, tombstone_gc_keeps_them_without_a_limit)
{
    struct pair *p = *state;
    start_deserted(p, 0, 0);
    write_and_delete(p, 100);
    pair_run(p, 20000);
    assert_int_equal(tombstones(p, 0), 100);
    assert_int_equal(p->nodes[0].node->replica.counters.tombstones_dropped, 0);
}

/* They are newer than the delta, whose receiver learns of them from the dropped vector. */
PAIR_TEST(2, tombstone_gc_drops_by_force_while_a_delta_is_served)
{
    struct pair *p = *state;
    struct peer x;
    start_deserted(p, 1, 0);
    struct node *n = p->nodes[0].node;
    peer_open(&x, n, p->now, LINK_SENDER);
    peer_hello(&x, nullptr, 0);
    peer_ask(&x, nullptr);
    assert_int_equal(n->mesh.deltas_out, 1);
    write_and_delete(p, 3);
    p->now.wall_ms += CLOCK_DRIFT_MS + 1000;
    tombstone_gc(&n->mesh, p->now);
    assert_int_equal(tombstones(p, 0), 0);
    peer_close(&x);
}

/* Something that they beat can come meanwhile, which the delta does not speak of: if its receiver has
 * that, too, only they take it away there. What is newer than the delta need not wait. */
PAIR_TEST(2, tombstone_gc_keeps_what_a_delta_promises_and_has_not_come_to)
{
    struct pair *p = *state;
    struct peer x;
    struct frame_reader payload;
    start_deserted(p, 1, 0);
    write_and_delete(p, 3);
    struct node *n = p->nodes[0].node;
    peer_open(&x, n, p->now, LINK_SENDER);
    peer_hello(&x, nullptr, 0);
    peer_ask(&x, nullptr);
    assert_int_equal(n->mesh.deltas_out, 1);
    pair_command(p, 0, "SET newer v\nDEL newer");
    p->now.wall_ms += CLOCK_DRIFT_MS + 1000;
    for (int round = 0; round < 2; round++) {
        tombstone_gc(&n->mesh, p->now);
        assert_int_equal(tombstones(p, 0), 3);
        assert_int_equal(n->replica.counters.tombstones_unconfirmed, 1);
    }
    assert_true(peer_take_until(&x, FRAME_DELTA_END, &payload));
    tombstone_gc(&n->mesh, p->now);
    assert_int_equal(tombstones(p, 0), 0);
    peer_close(&x);
}

/* Then it went without his consent: by force, as far as others are concerned. */
PAIR_TEST(2, tombstone_gc_notes_as_forced_what_somebody_forgotten_has_not_confirmed)
{
    struct pair *p = *state;
    for (int round = 0; round < 2; round++) {
        start_deserted(p, 0, 0);
        struct node *n = p->nodes[0].node;
        write_and_delete(p, 1);
        if (round == 0)
            pair_start(p, 1);
        else
            assert_string_equal(pair_command(p, 0, "FORGET b"), "OK");
        pair_run(p, 15000);
        assert_int_equal(tombstones(p, 0), 0);
        assert_int_equal(n->replica.counters.tombstones_unconfirmed, 0);
        assert_true(n->replica.unconfirmed_stamp == (round == 0 ? 0 : n->replica.last_write));
        pair_stop(p, 0);
        if (round == 0)
            pair_stop(p, 1);
    }
}

/* --- what no vector covers ----------------------------------------------------------------- */

PAIR_TEST(2, tombstone_gc_drops_what_no_vector_covers_after_the_time_to_forget)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    p->nodes[0].config.forget_after_ms = FORGET_AFTER_MS;
    pair_start(p, 0);
    struct node *n = p->nodes[0].node;
    struct record rec = {.key = bytes_text("k"),
                         .tombstone = true,
                         .stamp = stamp_of_wall(p->now.wall_ms),
                         .origin = UNKNOWN_ORIGIN};
    assert_int_equal(replica_receive(&n->replica, &rec), 0);
    pair_run(p, FORGET_AFTER_MS - 500);
    assert_int_equal(tombstones(p, 0), 1);
    pair_run(p, 1000);
    assert_int_equal(tombstones(p, 0), 0);
    assert_int_equal(n->replica.counters.tombstones_unconfirmed, 1);
    assert_true(n->replica.unconfirmed_stamp == rec.stamp);
    /* No vector can ever cover this origin. In the dropped vector, it would make every delta compare lists. */
    assert_int_equal(vector_get(&n->replica.dropped, UNKNOWN_ORIGIN), 0);
}

/* --- confirmed for good -------------------------------------------------------------------- */

static void confirm(struct peer *x, const struct node *n, bool durable)
{
    struct vector v;
    vector_init(&v, &x->allocator);
    assert_int_equal(vector_advance(&v, n->replica.origin, n->replica.last_write), 0);
    peer_heartbeat_durable(x, durable ? nullptr : &v, durable ? &v : nullptr);
    vector_close(&v);
}

PAIR_TEST(2, tombstone_gc_waits_for_the_disk_of_a_member_that_keeps_one)
{
    struct pair *p = *state;
    for (int keeps_disk = 0; keeps_disk < 2; keeps_disk++) {
        struct peer x;
        p->nodes[0].peers = 0;
        pair_start(p, 0);
        struct node *n = p->nodes[0].node;
        peer_open(&x, n, p->now, LINK_RECEIVER);
        x.keeps_disk = keeps_disk != 0;
        peer_hello(&x, nullptr, 0);
        write_and_delete(p, 1);
        p->now.wall_ms += 2 * CLOCK_DRIFT_MS;
        p->now.mono_ms += 2 * CLOCK_DRIFT_MS;
        x.now = p->now;
        peer_records(&x, 0, n->replica.last_write + 1, nullptr, 0);
        confirm(&x, n, false);
        tombstone_gc(&n->mesh, p->now);
        assert_int_equal(tombstones(p, 0), keeps_disk);
        confirm(&x, n, true);
        tombstone_gc(&n->mesh, p->now);
        assert_int_equal(tombstones(p, 0), 0);
        assert_int_equal(n->replica.counters.tombstones_unconfirmed, 0);
        peer_close(&x);
        pair_stop(p, 0);
    }
}

PAIR_TEST(2, tombstone_gc_waits_for_its_own_disk)
{
    struct pair *p = *state;
    struct vector v;
    p->nodes[0].peers = 0;
    p->nodes[0].config.keeps_disk = true;
    pair_start(p, 0);
    struct node *n = p->nodes[0].node;
    write_and_delete(p, 1);
    pair_run(p, 3 * CLOCK_DRIFT_MS);
    assert_int_equal(tombstones(p, 0), 1);
    vector_init(&v, &p->allocator.allocator);
    assert_int_equal(vector_copy(&v, &n->replica.vector), 0);
    assert_int_equal(replica_synced(&n->replica, &v), 0);
    vector_close(&v);
    pair_run(p, 200);
    assert_int_equal(tombstones(p, 0), 0);
}

/* A run that has ended takes its confirmations with it: the next one may have lost what it had. */
PAIR_TEST(2, tombstone_gc_counts_no_confirmation_of_an_ended_run)
{
    struct pair *p = *state;
    struct peer x;
    p->nodes[0].peers = 0;
    pair_start(p, 0);
    struct node *n = p->nodes[0].node;
    write_and_delete(p, 1);
    for (uint64_t run = 1; run <= 2; run++) {
        peer_open(&x, n, p->now, LINK_RECEIVER);
        x.origin += run;
        peer_hello(&x, nullptr, 0);
        if (run == 1)
            confirm(&x, n, false);
        p->now.wall_ms += CLOCK_DRIFT_MS + 1000;
        p->now.mono_ms += CLOCK_DRIFT_MS + 1000;
        x.now = p->now;
        if (run == 2) {
            peer_records(&x, 0, n->replica.last_write + 1, nullptr, 0);
            tombstone_gc(&n->mesh, p->now);
            assert_int_equal(tombstones(p, 0), 1);
            confirm(&x, n, false);
            tombstone_gc(&n->mesh, p->now);
            assert_int_equal(tombstones(p, 0), 0);
        }
        peer_close(&x);
    }
}
