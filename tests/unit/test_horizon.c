/* Each write that may still arrive holds the horizon back. */
#include "confirming.h"
#include "unit.h"

#include "kv/data/expiry.h"
#include "kv/peer/horizon.h"

/* Returns the horizon for a request of the leader port. */
static uint64_t horizon(struct confirming *t)
{
    struct record key = confirming_tombstone(t);
    t->replica->log.term = CONFIRMING_TERM;
    t->replica->request.logged = true;
    uint64_t stamp = horizon_of_key(t->mesh, t->time, &key);
    t->replica->request.logged = false;
    t->replica->log.term = 0;
    return stamp;
}

CONFIRMING_TEST(horizon_is_before_the_next_write_of_each_member)
{
    struct confirming *t = *state;
    assert_int_equal(horizon(t), t->now);
    confirming_limit(t->c, t->c->origin, t->past + 1);
    assert_int_equal(horizon(t), t->past);
    t->b->clock_ms -= 70000;
    assert_int_equal(horizon(t), stamp_of_wall(t->b->clock_ms));
}

CONFIRMING_TEST(horizon_is_before_the_nodes_own_clock_and_stamps)
{
    struct confirming *t = *state;
    t->time.wall_ms -= 1000;
    assert_int_equal(horizon(t), stamp_of_wall(t->time.wall_ms));
    t->replica->clock.stamps.last = t->past;
    assert_int_equal(horizon(t), t->past);
}

CONFIRMING_TEST(horizon_needs_all_that_a_member_has_confirmed)
{
    struct confirming *t = *state;
    confirming_limit(t->c, t->c->origin, t->past);
    assert_int_equal(horizon(t), t->past);
    confirming_set(&t->c->confirmed, t->c->origin, t->now + 2);
    assert_int_equal(horizon(t), t->past);
}

CONFIRMING_TEST(horizon_needs_each_linked_member_to_know_the_term)
{
    struct confirming *t = *state;
    confirming_limit(t->c, CONFIRMING_TERM, 0);
    assert_int_equal(horizon(t), 0);
    confirming_unlink(t->c);
    assert_int_equal(horizon(t), t->now);
}

CONFIRMING_TEST(horizon_needs_each_member_to_have_the_dropped_tombstones)
{
    struct confirming *t = *state;
    confirming_limit(t->c, CONFIRMING_WRITER, t->past);
    assert_int_equal(horizon(t), t->now);
    confirming_set(&t->replica->dropped, CONFIRMING_WRITER, t->now);
    assert_int_equal(horizon(t), 0);
}

CONFIRMING_TEST(horizon_needs_all_nodes_and_runs_to_be_known)
{
    struct confirming *t = *state;
    confirming_limit(t->c, t->b->origin, 0);
    assert_int_equal(horizon(t), 0);
    confirming_limit(t->c, t->b->origin, t->now);
    assert_int_equal(horizon(t), t->now);
    t->mesh->members.count = 0;
    assert_int_equal(horizon(t), 0);
    t->mesh->members.count = 2;
    mesh_add_peer(t->mesh, bytes_text("10.0.0.9"), 8080);
    assert_int_equal(horizon(t), 0);
}

CONFIRMING_TEST(horizon_of_a_lone_node_waits_for_peers_after_the_start)
{
    struct confirming *t = *state;
    t->replica->has_peers = false;
    assert_true(horizon(t) > t->now);
    t->replica->started = t->time;
    assert_int_equal(horizon(t), 0);
}

CONFIRMING_TEST(horizon_is_before_what_a_member_writes_under_an_expiry)
{
    struct confirming *t = *state;
    uint8_t value[EXPIRY_VALUE_BYTES];
    struct expiry x = {.expires_ms = t->time.wall_ms + 60000, .begun = t->past};
    struct record part = {.key = bytes_text("k"),
                          .value = expiry_write(&x, value),
                          .stamp = t->past,
                          .origin = CONFIRMING_WRITER,
                          .kind = RECORD_EXPIRY};
    confirming_hold(t, part);
    confirming_limit(t->c, CONFIRMING_WRITER, t->past - 2);
    assert_int_equal(horizon(t), 0);
    confirming_limit(t->c, CONFIRMING_WRITER, t->now);
    assert_int_equal(horizon(t), t->past - 2);
    part.tombstone = true;
    part.value = bytes_of(nullptr, 0);
    part.stamp += 2;
    confirming_hold(t, part);
    assert_int_equal(horizon(t), 0);
}

CONFIRMING_TEST(horizon_of_a_cache_is_before_each_eviction_in_flight)
{
    struct confirming *t = *state;
    struct record eviction = confirming_tombstone(t);
    confirming_limit(t->c, t->b->origin, t->past);
    assert_int_equal(horizon(t), t->now);
    t->replica->config.max_memory_bytes = 1U << 30;
    t->replica->config.eviction_policy = EVICTION_ALLKEYS_LRU;
    assert_int_equal(horizon(t), t->past);
    eviction.evicted = true;
    eviction.since = t->past - 2;
    confirming_hold(t, eviction);
    assert_int_equal(horizon(t), 0);
    confirming_limit(t->c, t->b->origin, t->now);
    assert_int_equal(horizon(t), t->now);
}

CONFIRMING_TEST(horizon_of_a_cluster_is_only_for_requests_of_the_log)
{
    struct confirming *t = *state;
    struct record key = confirming_tombstone(t);
    confirming_unlink(t->b);
    confirming_unlink(t->c);
    assert_int_equal(horizon(t), t->now);
    assert_int_equal(horizon_of_key(t->mesh, t->time, &key), 0);
}
