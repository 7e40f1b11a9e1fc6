/* Each condition for dropping a tombstone keeps it by itself. */
#include "confirming.h"
#include "unit.h"

#include "../../src/peer/sync/verdict.h"
#include "kv/data/expiry.h"
#include "kv/peer/expiry.h"
#include "kv/peer/tombstone_gc.h"

static enum verdict judge(struct confirming *t, struct record rec)
{
    struct collection c = verdict_plan(t->mesh, t->time);
    return verdict_of(t->mesh, &rec, &c);
}

static enum verdict judge_delete(struct confirming *t)
{
    return judge(t, confirming_tombstone(t));
}

/* Returns a key that has expired at t->past. */
static struct record expired(const struct confirming *t)
{
    struct record rec = confirming_tombstone(t);
    rec.stamp -= stamp_span(10000);
    rec.expires_ms = stamp_wall_ms(t->past);
    return rec;
}

static void exceed_limit(struct confirming *t, uint64_t max_memory_bytes)
{
    struct record other = confirming_tombstone(t);
    other.key = bytes_text("other");
    confirming_hold(t, other);
    t->replica->config.tombstone_memory_bytes = 1;
    t->replica->config.max_memory_bytes = max_memory_bytes;
}

static void serve_delta(struct confirming *t)
{
    t->to_b.delta_out = (struct delta_out){.active = true, .promised = t->replica->vector};
    list_push_back(&t->mesh->links, &t->to_b.all);
    t->mesh->deltas_out = 1;
}

static void expect_unknown_node(struct confirming *t)
{
    assert_non_null(mesh_add_peer(t->mesh, bytes_text("10.0.0.9"), 8080));
}

CONFIRMING_TEST(verdict_waits_for_what_only_a_member_has_of_a_crashed_run)
{
    struct confirming *t = *state;
    confirming_limit(t->c, 99, t->past);
    assert_int_equal(judge_delete(t), STAYS);
    confirming_set(&t->replica->vector, 99, t->past);
    assert_int_equal(judge_delete(t), GOES);
}

CONFIRMING_TEST(verdict_waits_for_the_tail_of_each_member)
{
    struct confirming *t = *state;
    confirming_limit(t->c, t->c->origin, t->past - 2);
    assert_int_equal(judge_delete(t), GOES);
    t->replica->log.now.promised = CONFIRMING_TERM;
    assert_int_equal(judge_delete(t), STAYS);
    confirming_limit(t->c, t->c->origin, t->past);
    assert_int_equal(judge_delete(t), GOES);
}

CONFIRMING_TEST(verdict_waits_for_an_older_tail_of_its_own)
{
    struct confirming *t = *state;
    confirming_add_tail(t, t->past - 2);
    assert_int_equal(judge_delete(t), STAYS);
}

CONFIRMING_TEST(verdict_keeps_an_expired_key_that_its_own_tail_may_renew)
{
    struct confirming *t = *state;
    confirming_add_tail(t, t->past + stamp_span(t->replica->config.max_clock_drift_ms));
    assert_int_equal(judge_delete(t), GOES);
    assert_int_equal(judge(t, expired(t)), STAYS);
}

CONFIRMING_TEST(verdict_keeps_an_expired_key_until_each_member_is_heard_after_the_expiry)
{
    struct confirming *t = *state;
    confirming_limit(t->c, t->c->origin, t->past - 2);
    assert_int_equal(judge(t, expired(t)), STAYS);
    confirming_limit(t->c, t->c->origin, t->past);
    assert_int_equal(judge(t, expired(t)), GOES);
    t->replica->log.now.promised = CONFIRMING_TERM; /* a leader's stamps can lead its clock */
    assert_int_equal(judge(t, expired(t)), STAYS);
}

CONFIRMING_TEST(verdict_keeps_an_expired_key_that_a_member_lacks)
{
    struct confirming *t = *state;
    confirming_limit(t->c, CONFIRMING_WRITER, 0);
    assert_int_equal(judge(t, expired(t)), STAYS);
}

CONFIRMING_TEST(verdict_keeps_an_expired_key_until_the_members_know_each_others_runs)
{
    struct confirming *t = *state;
    confirming_limit(t->c, t->b->origin, 0);
    assert_int_equal(judge(t, expired(t)), STAYS);
    assert_int_equal(judge_delete(t), GOES);
    t->b->membership.state = MEMBERSHIP_REMOVED;
    assert_int_equal(judge(t, expired(t)), GOES);
}

CONFIRMING_TEST(verdict_forces_no_key_out_that_lives_by_a_slower_clock)
{
    struct confirming *t = *state;
    struct record rec = expired(t);
    rec.expires_ms = t->time.wall_ms - 1000;
    t->b->membership.state = t->c->membership.state = MEMBERSHIP_REMOVED;
    exceed_limit(t, 0);
    assert_int_equal(judge(t, rec), STAYS);
}

CONFIRMING_TEST(verdict_drops_a_young_tombstone_only_if_the_linked_members_have_it)
{
    struct confirming *t = *state;
    t->past = t->now;
    exceed_limit(t, 0);
    assert_int_equal(judge_delete(t), STAYS);
    exceed_limit(t, 1U << 30);
    assert_int_equal(judge_delete(t), GOES);
    confirming_limit(t->c, CONFIRMING_WRITER, 0);
    assert_int_equal(judge_delete(t), STAYS);
    confirming_unlink(t->c);
    assert_int_equal(judge_delete(t), GOES_UNCONFIRMED);
    confirming_set(&t->replica->vector, CONFIRMING_WRITER, 0);
    assert_int_equal(judge_delete(t), STAYS);
}

CONFIRMING_TEST(verdict_drops_no_young_tombstone_below_the_limit)
{
    struct confirming *t = *state;
    t->past = t->now;
    t->replica->config.max_memory_bytes = 1U << 30;
    assert_int_equal(judge_delete(t), STAYS);
}

CONFIRMING_TEST(verdict_drops_no_young_tombstone_that_a_delta_has_promised)
{
    struct confirming *t = *state;
    t->past = t->now;
    exceed_limit(t, 1U << 30);
    serve_delta(t);
    assert_int_equal(judge_delete(t), STAYS);
    t->to_b.delta_out.partition = t->mesh->pass.partition + 1;
    assert_int_equal(judge_delete(t), GOES_UNCONFIRMED);
}

CONFIRMING_TEST(verdict_takes_for_stranded_only_what_no_vector_or_delta_covers)
{
    struct confirming *t = *state;
    t->replica->config.forget_after_ms = 30000;
    confirming_limit(t->c, CONFIRMING_WRITER, 0);
    assert_int_equal(judge_delete(t), STAYS);
    confirming_set(&t->replica->vector, CONFIRMING_WRITER, 0);
    assert_int_equal(judge_delete(t), GOES_STRANDED);
    t->mesh->delta_source = &t->to_b;
    assert_int_equal(judge_delete(t), STAYS);
    t->mesh->delta_source = nullptr;
    t->replica->config.forget_after_ms = 90000;
    assert_int_equal(judge_delete(t), STAYS);
    t->replica->config.forget_after_ms = 0;
    assert_int_equal(judge_delete(t), STAYS);
}

CONFIRMING_TEST(verdict_takes_no_forgotten_member_for_an_unknown_node)
{
    struct confirming *t = *state;
    t->c->membership.state = MEMBERSHIP_TIMED_OUT;
    assert_int_equal(judge_delete(t), GOES);
    expect_unknown_node(t);
    assert_int_equal(judge_delete(t), STAYS);
}

static struct record element(const struct confirming *t, uint64_t stamp)
{
    return (struct record){.key = bytes_text("k"),
                           .part = bytes_text("m"),
                           .stamp = stamp,
                           .origin = t->b->origin,
                           .kind = RECORD_MEMBER};
}

/* Leaves an expired key in the store that the silent member c may have renewed. */
static void hold_renewable(struct confirming *t)
{
    confirming_hold(t, expired(t));
    confirming_hold(t, element(t, t->past - 2));
    while (store_expire(t->replica->store, t->time.wall_ms, 1000)) {
    }
    confirming_set(&t->replica->vector, t->c->origin, t->past);
    confirming_limit(t->b, t->c->origin, t->past);
    confirming_limit(t->c, t->c->origin, t->past);
}

CONFIRMING_TEST(verdict_gives_up_a_renewable_key_only_for_room_and_not_to_a_delta)
{
    struct confirming *t = *state;
    hold_renewable(t);
    exceed_limit(t, 1U << 30);
    assert_int_equal(judge(t, expired(t)), STAYS);
    t->replica->config.tombstone_memory_bytes = 1U << 30;
    t->replica->config.max_memory_bytes = 1;
    assert_int_equal(judge(t, expired(t)), STAYS);
    exceed_limit(t, 1);
    assert_int_equal(judge(t, expired(t)), GOES_FOR_ROOM);
    serve_delta(t);
    assert_int_equal(judge(t, expired(t)), STAYS);
}

CONFIRMING_TEST(verdict_gives_up_what_a_leader_may_have_renewed_only_in_a_cache)
{
    struct confirming *t = *state;
    hold_renewable(t);
    confirming_add_tail(t, t->past);
    exceed_limit(t, 1);
    t->replica->requested_bytes = 1U << 20;
    assert_int_equal(judge(t, expired(t)), STAYS_AS_DATA);
    tombstone_gc(t->mesh, t->time);
    assert_int_not_equal(store_expired_bytes(t->replica->store), 0);
    assert_true(t->replica->counts_expired);
    t->replica->config.eviction_policy = EVICTION_ALLKEYS_LRU;
    assert_int_equal(judge(t, expired(t)), GOES_FOR_ROOM);
}

CONFIRMING_TEST(verdict_lets_no_unconfirmed_expiry_hide_a_later_life)
{
    struct confirming *t = *state;
    confirming_limit(t->c, CONFIRMING_WRITER, 0);
    confirming_hold(t, element(t, t->now));
    assert_int_equal(judge(t, expired(t)), GOES_UNCONFIRMED);
    t->past = t->now - stamp_span(6000); /* a linked member may still confirm it */
    assert_int_equal(judge(t, expired(t)), STAYS);
}

static bool drops_compared(struct confirming *t, struct record rec)
{
    return verdict_drops_compared(t->mesh, &rec);
}

CONFIRMING_TEST(verdict_drops_a_compared_tombstone_only_if_the_vector_does_its_work)
{
    struct confirming *t = *state;
    struct record rec = confirming_tombstone(t), uncovered = rec;
    uncovered.stamp = t->now + 2;
    t->replica->config.max_memory_bytes = 1U << 30;
    assert_false(drops_compared(t, rec));
    exceed_limit(t, 0);
    assert_false(drops_compared(t, rec));
    exceed_limit(t, 1U << 30);
    assert_true(drops_compared(t, rec));
    assert_false(drops_compared(t, uncovered));
    assert_false(drops_compared(t, expired(t)));
    confirming_hold(t, element(t, t->now));
    assert_false(drops_compared(t, rec));
    rec.key = bytes_text("string");
    assert_true(drops_compared(t, rec));
    serve_delta(t);
    assert_false(drops_compared(t, rec));
}

/* The key became empty at t->past, and has this expiry. */
static bool clears(struct confirming *t, uint64_t in_ms)
{
    uint8_t value[EXPIRY_VALUE_BYTES];
    struct expiry x = {.expires_ms = t->time.wall_ms + in_ms, .begun = t->past};
    t->past += 2;
    struct record key = confirming_tombstone(t);
    confirming_hold(t, (struct record){.key = key.key,
                                       .value = expiry_write(&x, value),
                                       .stamp = key.stamp,
                                       .origin = key.origin,
                                       .kind = RECORD_EXPIRY});
    struct collection c = verdict_plan(t->mesh, t->time);
    return verdict_clears_left_over(t->mesh, &key, &c);
}

CONFIRMING_TEST(verdict_keeps_the_expiry_of_an_empty_key_while_an_element_can_come)
{
    struct confirming *t = *state;
    uint64_t writers[] = {t->replica->origin, t->b->origin, t->c->origin};
    t->replica->joining = true;
    assert_false(clears(t, 60000));
    t->replica->joining = false;
    for (size_t i = 0; i < 3; i++) {
        confirming_limit(t->c, writers[i], t->past);
        assert_false(clears(t, 60000));
        confirming_limit(t->c, writers[i], t->now);
        assert_true(clears(t, 60000));
    }
    assert_false(clears(t, 1000));
    expect_unknown_node(t);
    assert_false(clears(t, 60000));
}

CONFIRMING_TEST(verdict_on_the_expiry_of_an_empty_key_notes_no_drop_in_the_future)
{
    struct confirming *t = *state;
    t->replica->joining = false;
    assert_true(clears(t, 60000));
    tombstone_gc(t->mesh, t->time);
    assert_int_not_equal(t->replica->last_write, 0);
    assert_true(vector_covers_vector(&t->replica->vector, &t->replica->dropped));
}

static bool frees_at_once(struct confirming *t)
{
    struct collection c = verdict_plan(t->mesh, t->time);
    return verdict_fields_until_ms(t->mesh, &c) == t->time.wall_ms;
}

CONFIRMING_TEST(verdict_frees_a_field_at_once_only_if_nobody_can_renew_it)
{
    struct confirming *t = *state;
    struct members *members = &t->mesh->members;
    t->b->membership.state = t->c->membership.state = MEMBERSHIP_REMOVED;
    assert_false(frees_at_once(t));
    members->count = 0;
    assert_true(frees_at_once(t));
    members->missed_count = 1;
    assert_false(frees_at_once(t));
    members->missed_count = 0;
    t->replica->started.mono_ms += 99000;
    assert_false(frees_at_once(t));
    t->replica->started.mono_ms -= 99000;
    confirming_add_tail(t, t->now + stamp_span(1000));
    assert_false(frees_at_once(t));
    members->count = 2;
}

CONFIRMING_TEST(verdict_on_an_older_tombstone_does_not_hide_an_unconfirmed_drop)
{
    struct confirming *t = *state;
    confirming_limit(t->c, CONFIRMING_WRITER, 0);
    exceed_limit(t, 0);
    t->replica->unconfirmed_stamp = t->now;
    tombstone_gc(t->mesh, t->time);
    assert_int_equal(t->replica->counters.tombstones_unconfirmed, 1);
    assert_int_equal(t->replica->unconfirmed_stamp, t->now);
}

CONFIRMING_TEST(verdict_on_a_compared_tombstone_is_an_unconfirmed_drop)
{
    struct confirming *t = *state;
    struct record rec = confirming_tombstone(t);
    confirming_hold(t, rec);
    exceed_limit(t, 1U << 30);
    tombstone_gc_compared(t->mesh, &rec);
    assert_int_equal(t->replica->unconfirmed_stamp, rec.stamp);
    assert_true(vector_covers(&t->replica->dropped, rec.origin, rec.stamp));
}

CONFIRMING_TEST(verdict_drops_no_expired_key_early)
{
    struct confirming *t = *state;
    confirming_limit(t->c, CONFIRMING_WRITER, 0);
    confirming_unlink(t->c);
    struct record rec = expired(t);
    struct collection c = verdict_plan(t->mesh, t->time);
    c.early = true;
    assert_int_equal(verdict_of(t->mesh, &rec, &c), STAYS);
}

CONFIRMING_TEST(verdict_of_the_sweep_waits_for_a_tail_that_a_leader_can_commit)
{
    struct confirming *t = *state;
    confirming_add_tail(t, t->past);
    expiry_sweep(t->mesh, t->time);
    assert_true(t->mesh->sweep.goal_ms > stamp_wall_ms(t->past));
    t->mesh->election.leader = t->b;
    expiry_sweep(t->mesh, t->time);
    assert_int_equal(t->mesh->sweep.goal_ms, stamp_wall_ms(t->past));
}
