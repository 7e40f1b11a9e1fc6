/* Rules 4, 6, 7 and 9 of docs/internals/voters.md: how the voters change. */
#include "scene.h"

#include "kv/leader/orders.h"

PAIR_TEST(3, voters_rule_4_each_entry_of_a_change_waits_for_the_commit_of_the_last)
{
    struct scene s = scene_of(state, A);
    scene_replace(&s, C);
    scene_acknowledge(&s, C);
    pair_run(s.pair, 200);
    assert_true(roster_is_joint(&s.log->voters.roster));
    assert_position_equal(s.log->merged, s.start);
    scene_acknowledge(&s, B);
    struct oplog_position second = s.log->voters.at;
    assert_false(roster_is_joint(&s.log->voters.roster));
    assert_null(orders_forget(s.mesh, s.pair->now, "c", false));
    pair_run(s.pair, 200);
    assert_position_equal(s.log->voters.at, second);
}

PAIR_TEST(3, voters_rule_4_a_voters_entry_closes_the_open_tail)
{
    struct scene s = scene_of(state, A);
    scene_ask(&s, "SET k v\n");
    scene_replace(&s, C);
    assert_true(roster_is_joint(&s.log->voters.roster));
    assert_false(election_may_run(s.mesh, s.pair->now));
}

PAIR_TEST(3, voters_rule_6_a_node_votes_only_when_it_has_caught_up)
{
    struct scene s = scene_of(state, A);
    scene_vote_with(&s, C, SCENE_HEALTHY | VOTE_FETCHES);
    scene_replace(&s, C);
    scene_vote_with(&s, C, SCENE_HEALTHY | VOTE_STALLED);
    scene_vote_with(&s, C, SCENE_HEALTHY | VOTE_FETCHES);
    struct vote_answer a = scene_next_vote(&s, C);
    a.flags = SCENE_HEALTHY;
    a.kept--;
    scene_send_vote(&s, C, a);
    s.election->unlogged = STAMP_MAX;
    scene_acknowledge(&s, C);
    assert_false(oplog_has_tail(s.log));
    s.election->unlogged = 0;
    scene_settle(&s);
    assert_true(roster_is_joint(&s.log->voters.roster));
}

PAIR_TEST(3, voters_rule_6_a_copy_does_not_take_the_seat_of_a_voter_that_answers)
{
    struct scene s = scene_of(state, A);
    struct identity *copy = &scene_link_to(&s, C)->profile.identity;
    *copy = scene_link_to(&s, B)->profile.identity;
    identity_rename(copy, "c");
    scene_replace(&s, C);
    assert_true(roster_is_joint(&s.log->voters.roster));
    assert_int_equal(roster_size(&s.log->voters.roster, ROSTER_NEW), 3);
}

static uint32_t voters_without_last_node(struct pair *p)
{
    pair_start_with_leader(p);
    const struct roster *roster = &p->nodes[A].node->replica.log.voters.roster;
    pair_stop(p, p->size - 1);
    pair_run(p, 500);
    assert_int_equal(roster_size(roster, ROSTER_NEW), p->size);
    pair_run(p, 5000);
    return roster_size(roster, ROSTER_NEW);
}

PAIR_TEST(4, voters_rule_6_four_voters_drop_a_silent_one)
{
    assert_int_equal(voters_without_last_node(*state), 3);
}

PAIR_TEST(5, voters_rule_6_no_timer_shrinks_five_voters)
{
    assert_int_equal(voters_without_last_node(*state), 5);
}

PAIR_TEST(3, voters_rule_6_no_change_begins_unless_most_new_voters_have_caught_up)
{
    struct scene s = scene_of(state, A);
    scene_silence(&s, B);
    assert_null(orders_forget(s.mesh, s.pair->now, "c", false));
    scene_settle(&s);
    assert_false(oplog_has_tail(s.log));
}

PAIR_TEST(3, voters_rule_7_forget_is_done_when_both_entries_are_committed_and_lasts)
{
    struct scene s = scene_of(state, A);
    assert_null(orders_forget(s.mesh, s.pair->now, "c", false));
    scene_settle(&s);
    for (int entries = 0; entries < 2; entries++) {
        scene_acknowledge(&s, C);
        assert_int_equal(s.election->order_outcome, ORDER_RUNS);
        scene_acknowledge(&s, B);
    }
    assert_int_equal(s.election->order_outcome, ORDER_DONE);
    scene_acknowledge(&s, C);
    assert_int_equal(roster_size(&s.log->voters.roster, ROSTER_NEW), 2);
}

PAIR_TEST(3, voters_rule_7_a_forgotten_node_that_still_claims_its_seat_is_no_successor)
{
    struct scene s = scene_of(state, A);
    assert_null(orders_forget(s.mesh, s.pair->now, "b", false));
    scene_settle(&s);
    for (int entries = 0; entries < 2; entries++)
        scene_acknowledge(&s, C);
    assert_non_null(orders_failover(s.mesh, s.pair->now, scene_link_to(&s, B)->member, 0));
    assert_null(orders_failover(s.mesh, s.pair->now, nullptr, 0));
    assert_string_equal(s.election->order.name, "c");
}

PAIR_TEST(3, voters_rule_7_a_leader_hands_over_before_it_is_forgotten)
{
    struct scene s = scene_of(state, A);
    assert_null(orders_forget(s.mesh, s.pair->now, "a", false));
    scene_settle(&s);
    assert_false(oplog_has_tail(s.log));
    assert_non_null(s.election->successor);
}

static bool is_removal_forced(struct scene *s, const char *name)
{
    assert_null(orders_forget(s->mesh, s->pair->now, name, true));
    s->election->hindrance_mono_ms -= s->replica->config.leader_timeout_ms;
    scene_settle(s);
    orders_cancel(s->mesh);
    return s->mesh->forced_removals.count > 0;
}

PAIR_TEST(5, voters_rule_7_a_removal_is_forced_only_for_a_silent_node_and_without_a_quorum)
{
    struct scene s = scene_of_candidate(state);
    for (uint32_t peer = C; peer <= E; peer++)
        scene_vote(&s, peer);
    scene_silence(&s, A);
    assert_false(is_removal_forced(&s, "a"));
    scene_silence(&s, D);
    scene_silence(&s, E);
    assert_false(is_removal_forced(&s, "b") || is_removal_forced(&s, "c"));
    scene_vote_with(&s, C, SCENE_HEALTHY | VOTE_FOLLOWS);
    assert_false(is_removal_forced(&s, "a"));
    scene_vote(&s, C);
    assert_true(is_removal_forced(&s, "a"));
}

PAIR_TEST(3, voters_rule_7_a_removal_is_forced_only_on_request)
{
    struct scene s = scene_of_candidate(state);
    scene_silence(&s, A);
    scene_silence(&s, C);
    assert_null(orders_forget(s.mesh, s.pair->now, "a", false));
    s.election->hindrance_mono_ms -= s.replica->config.leader_timeout_ms;
    assert_non_null(orders_forget(s.mesh, s.pair->now, "c", true));
    scene_settle(&s);
    assert_true(orders_need_force(s.mesh, s.pair->now, "a"));
    assert_false(orders_need_force(s.mesh, s.pair->now, "b"));
    assert_int_equal(s.mesh->forced_removals.count, 0);
    orders_cancel(s.mesh);
    assert_true(is_removal_forced(&s, "a"));
}

PAIR_TEST(3, voters_rule_9_a_transfer_waits_for_a_running_change)
{
    struct scene s = scene_of(state, A);
    scene_replace(&s, C);
    assert_null(orders_failover(s.mesh, s.pair->now, scene_link_to(&s, B)->member, 0));
    scene_acknowledge(&s, B);
    assert_null(s.election->successor);
    scene_acknowledge(&s, B);
    assert_non_null(s.election->successor);
}
