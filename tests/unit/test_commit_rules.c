/* Rules 2 and 4 to 6 of docs/internals/leader.md, as a leader keeps them. */
#include "scene.h"

PAIR_TEST(3, leader_rule_2_a_leader_steps_down_at_a_later_term_and_rolls_its_tail_back)
{
    struct scene s = scene_of(state, A);
    struct visitor *v = scene_ask(&s, "SET k v\n");
    scene_send_vote(&s, C, (struct vote_answer){.promised = scene_term(&s, 1)});
    assert_false(scene_leads(&s) || election_may_run(s.mesh, s.pair->now));
    assert_int_equal(store_live_count(s.replica->store), 0);
    assert_int_equal(s.election->led_ms, s.pair->now.wall_ms);
    assert_string_equal(visitor_wait(v), "");
}

PAIR_TEST(3, leader_rule_2_a_leader_steps_down_without_a_quorum)
{
    struct scene s = scene_of(state, A);
    scene_silence(&s, B);
    assert_true(scene_leads(&s));
    scene_silence(&s, C);
    assert_false(scene_leads(&s));
}

PAIR_TEST(3, leader_rule_2_a_leader_steps_down_if_a_delta_brings_a_later_term)
{
    struct scene s = scene_of(state, A);
    struct visitor *v = scene_ask(&s, "SET k v\n");
    assert_int_equal(vector_advance(&s.replica->vector, scene_term(&s, 1), s.log->last + 1), 0);
    scene_acknowledge(&s, B);
    assert_false(scene_leads(&s) || scene_shows(&s, "k"));
    assert_string_equal(visitor_wait(v), "");
}

PAIR_TEST(3, leader_rule_2_a_leader_ends_its_term_before_it_promises_another)
{
    struct scene s = scene_of(state, A);
    s.is_busy = true;
    election_retire(s.mesh, s.pair->now);
    scene_campaign(&s, B, scene_term(&s, 1));
    scene_settle(&s);
    scene_campaign(&s, B, scene_term(&s, 1));
    assert_int_equal(s.log->term, 0);
    assert_int_equal(s.log->now.promised, scene_term(&s, 1));
}

PAIR_TEST(5, leader_rule_4_a_write_waits_until_a_quorum_keeps_it)
{
    struct scene s = scene_of(state, A);
    struct visitor *v = scene_ask(&s, "SET k v\n");
    scene_acknowledge(&s, B);
    for (uint32_t peer = B; peer <= E; peer++)
        scene_vote(&s, peer);
    assert_string_equal(visitor_wait(v), "");
    assert_false(scene_shows(&s, "k"));
    scene_acknowledge(&s, E);
    assert_string_equal(visitor_wait(v), "OK\n");
}

PAIR_TEST(3, leader_rule_4_a_commit_ends_at_the_entry_that_a_quorum_keeps)
{
    struct scene s = scene_of(state, A);
    scene_ask(&s, "SET first v\n");
    uint64_t first = s.log->last;
    struct visitor *reader = scene_ask(&s, "GET first\n");
    scene_vote(&s, B);
    assert_string_equal(visitor_wait(reader), "");
    struct visitor *writer = scene_ask(&s, "SET second v\n");
    struct vote_answer a = scene_next_vote(&s, B);
    a.kept = first;
    scene_send_vote(&s, B, a);
    assert_string_equal(visitor_wait(reader), "v\n");
    assert_string_equal(visitor_wait(writer), "");
    assert_true(scene_shows(&s, "first"));
    assert_false(scene_shows(&s, "second"));
}

PAIR_TEST(3, leader_rule_4_a_leader_counts_only_what_its_disk_has)
{
    struct scene s = scene_of(state, A);
    s.node->disk_hangs = true;
    struct visitor *v = scene_ask(&s, "SET k v\n");
    scene_acknowledge(&s, B);
    scene_acknowledge(&s, C);
    assert_string_equal(visitor_wait(v), "");
    assert_true(oplog_has_tail(s.log));
    assert_int_equal(scene_link_to(&s, B)->vote.told.commits, s.start.stamp);
    assert_position_equal(scene_link_to(&s, B)->vote.told.merged, s.start);
    s.node->disk_hangs = false;
    assert_string_equal(visitor_wait(v), "OK\n");
    pair_stop(s.pair, A);
    scene_start(&s);
    assert_int_equal(store_live_count(s.replica->store), 1);
}

PAIR_TEST(3, leader_rule_4_an_answer_of_another_term_neither_commits_nor_confirms)
{
    struct scene s = scene_of(state, A);
    struct visitor *reader = scene_ask(&s, "EXISTS k\n");
    scene_ask(&s, "SET k v\n");
    struct vote_answer a = scene_next_vote(&s, B);
    a.promised--;
    a.kept = s.log->last;
    scene_send_vote(&s, B, a);
    assert_string_equal(visitor_wait(reader), "");
    assert_false(scene_shows(&s, "k"));
}

PAIR_TEST(3, leader_rule_4_no_voter_answers_for_the_future)
{
    struct scene s = scene_of(state, A);
    struct vote_answer a = scene_next_vote(&s, B);
    a.kept = STAMP_MAX;
    scene_send_vote(&s, B, a);
    scene_ask(&s, "SET k v\n");
    assert_false(scene_shows(&s, "k"));
    a.round = UINT64_MAX;
    scene_send_vote(&s, B, a);
    assert_null(scene_link_to(&s, B));
}

PAIR_TEST(5, leader_rule_4_a_read_waits_for_a_round_that_began_after_it)
{
    struct scene s = scene_of(state, A);
    pair_run(s.pair, 500);
    struct vote_answer earlier = scene_next_vote(&s, C);
    struct visitor *v = scene_ask(&s, "EXISTS k\n");
    pair_run(s.pair, 500); /* a beat asks all voters */
    scene_vote(&s, B);
    scene_send_vote(&s, C, earlier);
    assert_string_equal(visitor_wait(v), "");
    scene_vote(&s, C);
    assert_string_equal(visitor_wait(v), "0\n");
}

PAIR_TEST(3, leader_rule_4_only_an_entry_of_its_own_term_lets_a_leader_commit_and_read)
{
    struct scene s = scene_of_candidate(state);
    scene_vote(&s, C);
    scene_send_write(&s, scene_link_to(&s, C), s.start, scene_at(&s, 0, 1), "k");
    scene_elect(&s, C);
    struct visitor *v = scene_ask(&s, "EXISTS k\n");
    scene_vote(&s, C);
    assert_false(scene_shows(&s, "k"));
    scene_acknowledge(&s, C);
    assert_string_equal(visitor_wait(v), "");
    scene_vote(&s, C);
    assert_string_equal(visitor_wait(v), "1\n");
}

PAIR_TEST(3, leader_rule_4_the_claim_of_a_paused_script_includes_its_later_writes)
{
    struct scene s = scene_of(state, A);
    struct election_claim claim = {};
    s.replica->request.paused = s.replica->request.logged = true;
    election_claim(s.mesh, &claim, false);
    s.replica->request.paused = s.replica->request.logged = false;
    scene_ask(&s, "SET k v\n");
    scene_vote(&s, B);
    assert_false(election_confirms(s.mesh, &claim));
    scene_acknowledge(&s, B);
    assert_true(election_confirms(s.mesh, &claim));
}

PAIR_TEST(3, leader_rule_4_an_entry_holds_only_whole_requests)
{
    struct scene s = scene_of(state, A);
    session_read(&visitor_new(s.pair, A)->session, s.pair->now, bytes_text("SET k v\n"));
    assert_true(oplog_has_tail(s.log));
    s.replica->request.paused = true;
    election_seal(s.mesh);
    s.replica->request.paused = false;
    assert_position_equal(s.log->now.end, s.start);
    assert_true(replica_resign(s.replica));
    assert_false(oplog_has_tail(s.log));
}

PAIR_TEST(1, leader_rule_4_a_node_without_a_log_shows_only_synced_writes)
{
    struct scene s = scene_of(state, A);
    s.node->disk_hangs = true;
    scene_ask(&s, "SET k v\n");
    struct visitor *reader = scene_ask(&s, "GET k\n");
    s.node->disk_hangs = false;
    assert_string_equal(visitor_wait(reader), "v\n");
}

PAIR_TEST(3, leader_rule_5_a_leader_runs_nothing_while_it_must_roll_back_or_resigns)
{
    struct scene s = scene_of(state, A);
    s.log->must_close = true;
    assert_false(election_may_run(s.mesh, s.pair->now));
    s.log->must_close = false;
    assert_true(election_may_run(s.mesh, s.pair->now));
    election_resign(s.mesh, s.pair->now);
    assert_false(election_may_run(s.mesh, s.pair->now));
}

PAIR_TEST(3, leader_rule_5_a_stalled_leader_reads_without_its_tail_until_the_stall_ends)
{
    struct scene s = scene_of(state, A);
    scene_ask(&s, "SET k v\n");
    scene_vote_with(&s, B, VOTE_COUNTS);
    scene_vote_with(&s, C, VOTE_COUNTS);
    struct visitor *reader = scene_ask(&s, "EXISTS k\n");
    scene_vote(&s, B);
    scene_vote(&s, C);
    assert_string_equal(visitor_wait(reader), "0\n");
    s.log->halved = s.log->now.end;
    assert_false(election_may_run(s.mesh, s.pair->now));
    s.log->halved = s.start;
    scene_vote_with(&s, B, SCENE_HEALTHY);
    assert_true(s.election->hides_tail);
    assert_false(election_may_run(s.mesh, s.pair->now));
}

PAIR_TEST(3, leader_rule_5_a_leader_that_stalls_before_its_first_commit_steps_down)
{
    struct scene s = scene_of_candidate(state);
    scene_elect(&s, C);
    assert_true(scene_leads(&s));
    scene_vote_with(&s, C, VOTE_COUNTS);
    assert_false(scene_leads(&s));
}

PAIR_TEST(3, leader_rule_4_a_leader_whose_disk_fails_commits_only_by_a_quorum_of_the_others)
{
    struct scene s = scene_of(state, A);
    s.node->disk->dials.write_error_one_in = 1;
    visitor_ask(visitor_new(s.pair, A), "SET k v\n");
    scene_acknowledge(&s, B);
    assert_false(scene_shows(&s, "k") || election_may_run(s.mesh, s.pair->now));
    scene_acknowledge(&s, C);
    assert_true(scene_shows(&s, "k"));
}

PAIR_TEST(3, leader_rule_4_a_first_entry_that_the_disk_has_refused_does_not_count)
{
    struct scene s = scene_of_candidate(state);
    scene_vote(&s, C);
    scene_report(&s, C);
    s.node->disk->dials.write_error_one_in = 1;
    s.is_busy = true;
    scene_vote(&s, C);
    node_turn(s.node->node, s.pair->now);
    assert_true(scene_leads(&s));
    scene_acknowledge(&s, C);
    scene_settle(&s);
    assert_position_equal(s.log->merged, s.start);
}

PAIR_TEST(3, leader_rule_5_a_tail_with_a_flush_or_a_cluster_record_is_not_reopened)
{
    struct scene s = scene_of(state, A);
    assert_true(oplog_may_merge_again(s.log, &(struct record){.key = bytes_text("k")}));
    assert_false(
        oplog_may_merge_again(s.log, &(struct record){.key = bytes_text(""), .flush = true}));
    assert_false(oplog_may_merge_again(
        s.log, &(struct record){.key = bytes_text(""), .kind = RECORD_CLUSTER}));
}

PAIR_TEST(3, leader_rule_5_a_leader_notes_an_entry_that_it_has_merged_only_in_part)
{
    struct scene s = scene_of(state, A);
    scene_ask(&s, "SET small v\nEVAL \"redis.call('SET','large',string.rep('x',200000))\" 0\n");
    assert_false(scene_shows(&s, "small"));
    for (uint64_t n = 1; store_live_count(s.replica->store) == 0; n++) {
        assert_true(n < 100);
        failing_allocator_arm(&s.pair->allocator, n);
        follower_apply(s.mesh, s.pair->now, s.log->now.end);
        assert_true(failing_allocator_disarm(&s.pair->allocator));
    }
    assert_position_equal(s.log->merged, s.start);
    assert_position_equal(s.log->halved, s.log->now.end);
    assert_position_equal(s.log->unmerged, s.log->now.end);
}

TEST(leader_rule_5_a_leader_that_cannot_roll_back_must_exit_to_step_down)
{
    bool can_roll_back = true;
    for (uint64_t n = 1; can_roll_back; n++) {
        struct pair p;
        pair_open(&p, 3);
        pair_start_with_leader(&p);
        struct replica *r = &p.nodes[A].node->replica;
        struct visitor *v = visitor_new(&p, A);
        failing_allocator_arm(&p.allocator, n);
        session_read(&v->session, p.now, bytes_text("SET k v\n"));
        assert_true(failing_allocator_disarm(&p.allocator));
        can_roll_back = store_can_rollback(r->store);
        assert_int_equal(replica_resign(r), can_roll_back);
        assert_int_equal(r->log.fatal, !can_roll_back);
        pair_close(&p);
    }
}

PAIR_TEST(3, leader_rule_6_a_flow_begins_again_if_the_log_has_lost_its_place)
{
    struct scene s = scene_of(state, A);
    oplog_clear(s.log);
    struct visitor *v = scene_ask(&s, "SET k v\n");
    pair_heal(s.pair, A, B);
    assert_string_equal(visitor_wait(v), "OK\n");
}
