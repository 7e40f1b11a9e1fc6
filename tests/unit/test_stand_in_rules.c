/* Rule 9 of docs/internals/leader.md: a stand-in serves only fresh reads. */
#include "scene.h"

#include "kv/leader/bypass.h"

#define FULL_DISK (VOTE_COUNTS | VOTE_NOT_AHEAD)

static void elect_with_full_disks(struct scene *s)
{
    scene_send_vote(s, A, (struct vote_answer){.flags = FULL_DISK});
    scene_vote_with(s, C, FULL_DISK);
    scene_elect(s, C);
}

static struct scene stand_in(void **state)
{
    struct scene s = scene_of_candidate(state);
    elect_with_full_disks(&s);
    assert_true(scene_leads(&s) && s.election->stands_in);
    return s;
}

PAIR_TEST(3, leader_rule_9_a_voter_that_is_ahead_confirms_no_read)
{
    struct scene s = stand_in(state);
    struct visitor *v = scene_ask(&s, "EXISTS k\n");
    scene_vote_with(&s, C, VOTE_COUNTS);
    assert_string_equal(visitor_wait(v), "");
    scene_vote_with(&s, C, FULL_DISK);
    assert_string_equal(visitor_wait(v), "0\n");
}

PAIR_TEST(3, leader_rule_9_a_stand_in_neither_writes_nor_sends_entries)
{
    struct scene s = stand_in(state);
    visitor_ask(visitor_new(s.pair, B), "SET k v\n");
    scene_vote(&s, C);
    assert_false(scene_shows(&s, "k") || oplog_has_tail(s.log));
    assert_int_equal(scene_link_to(&s, C)->entries.session, 0);
    assert_true(bypass_may_follow(s.mesh, scene_at(&s, 0, 1)));
}

PAIR_TEST(3, leader_rule_9_a_stand_in_waits_for_the_last_leaders_clock)
{
    struct scene s = scene_of_candidate(state);
    s.led_ms = s.pair->now.wall_ms + 100;
    elect_with_full_disks(&s);
    assert_true(scene_leads(&s));
    assert_false(election_may_run(s.mesh, s.pair->now));
}

PAIR_TEST(3, leader_rule_9_a_stand_in_steps_down_when_it_merges_more)
{
    struct scene s = stand_in(state);
    assert_int_equal(vector_advance(&s.replica->vector, s.start.term, s.start.stamp + 1), 0);
    assert_int_equal(replica_follow_vector(s.replica), 0);
    scene_settle(&s);
    assert_false(scene_leads(&s));
}

PAIR_TEST(3, leader_rule_9_a_stand_in_steps_down_when_a_quorum_is_ahead)
{
    struct scene s = stand_in(state);
    scene_vote_with(&s, A, VOTE_COUNTS);
    scene_vote_with(&s, C, VOTE_COUNTS);
    assert_false(scene_leads(&s));
}

PAIR_TEST(3, leader_rule_9_the_term_of_a_stand_in_never_becomes_that_of_a_log)
{
    struct scene s = stand_in(state);
    uint64_t term = s.election->term;
    scene_vote_with(&s, C, FULL_DISK | VOTE_KEEPS);
    scene_elect(&s, C);
    assert_true(s.log->term > term);
}

PAIR_TEST(3, leader_rule_9_a_node_with_a_stored_tail_does_not_stand_in)
{
    struct scene s = scene_of(state, B);
    scene_append(&s, A, scene_at(&s, 0, 1), "k");
    scene_request(&s, A, (struct vote_request){});
    scene_request(&s, C, (struct vote_request){});
    elect_with_full_disks(&s);
    assert_false(scene_leads(&s));
}

PAIR_TEST(3, leader_rule_9_only_the_committed_voters_elect_a_stand_in)
{
    struct scene s = stand_in(state);
    assert_true(stand_in_is_possible(s.mesh, s.pair->now));
    roster_admit(&s.election->quorum.voters.roster, "d", 1);
    assert_false(stand_in_is_possible(s.mesh, s.pair->now));
}

static bool is_ahead_of(struct scene *s, struct oplog_position merged)
{
    scene_request(s, A, (struct vote_request){});
    struct vote_request q = {.merged = merged, .flags = CANDIDATE_READS};
    return (scene_request(s, B, q).flags & VOTE_NOT_AHEAD) == 0;
}

PAIR_TEST(3, leader_rule_9_a_voter_is_ahead_by_its_tail_its_data_or_its_committed_voters)
{
    struct scene s = scene_of(state, C);
    scene_append(&s, A, scene_at(&s, 0, 1), "k");
    assert_true(is_ahead_of(&s, s.start));
    assert_false(is_ahead_of(&s, scene_at(&s, 0, 1)));
    assert_int_equal(vector_advance(&s.replica->vector, s.start.term, s.start.stamp + 2), 0);
    assert_true(is_ahead_of(&s, scene_at(&s, 0, 1)));
    assert_false(is_ahead_of(&s, scene_at(&s, 0, 2)));
    s.log->voters.at = s.log->committed.at = scene_at(&s, 0, 3);
    assert_true(is_ahead_of(&s, scene_at(&s, 0, 2)));
    s.mesh->clock_disagrees = true; /* a node that does not count vouches for nothing */
    assert_true(is_ahead_of(&s, scene_at(&s, 0, 3)));
}

PAIR_TEST(3, leader_rule_9_a_voters_entry_is_ahead_only_if_it_changes_the_voters)
{
    struct scene s = scene_of(state, C);
    struct roster roster = s.log->voters.roster;
    scene_send_voters(&s, scene_link_from(&s, A), s.start, scene_at(&s, 0, 1), &roster);
    assert_true(stand_in_is_not_ahead(s.replica, s.start));
    roster_admit(&roster, "d", 1);
    scene_send_voters(&s, scene_link_from(&s, A), scene_at(&s, 0, 1), scene_at(&s, 0, 2), &roster);
    assert_false(stand_in_is_not_ahead(s.replica, s.start));
}

PAIR_TEST(3, leader_rule_9_an_entry_is_ahead_before_its_sync)
{
    struct scene s = scene_of(state, C);
    s.node->disk_hangs = true;
    scene_append(&s, A, scene_at(&s, 0, 1), "k");
    assert_true(is_ahead_of(&s, s.start));
}

PAIR_TEST(3, leader_rule_9_a_refused_tail_goes_for_good_with_its_leader)
{
    struct scene s = scene_of(state, C);
    s.node->disk->dials.write_error_one_in = 1;
    scene_append(&s, A, scene_at(&s, 0, 1), "k");
    assert_true(oplog_has_tail(s.log));
    scene_silence(&s, A);
    assert_false(oplog_has_tail(s.log));
    s.node->disk->dials.write_error_one_in = 0;
    pair_run(s.pair, 3000);
    assert_false(s.replica->outbox.blocked);
    pair_stop(s.pair, C);
    scene_start(&s);
    assert_false(oplog_has_tail(s.log));
}

PAIR_TEST(3, leader_rule_9_an_acknowledged_tail_stays_on_a_full_disk)
{
    struct scene s = scene_of(state, C);
    scene_append(&s, A, scene_at(&s, 0, 1), "k");
    scene_fail_disk(&s);
    scene_silence(&s, A);
    assert_true(oplog_has(s.log, scene_at(&s, 0, 1)));
}
