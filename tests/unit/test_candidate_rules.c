/* Rules 1 to 3 and 7 of docs/internals/leader.md, and rules 5 and 8 of voters.md, as a candidate keeps them. */
#include "scene.h"

PAIR_TEST(5, leader_rule_2_a_candidate_takes_a_term_only_with_the_votes_of_a_quorum)
{
    struct scene s = scene_of_candidate(state);
    scene_vote(&s, C);
    scene_vote_with(&s, D, 0);
    assert_int_equal(s.log->now.promised, s.start.term);
    scene_vote(&s, E);
    assert_true(s.log->now.promised > s.start.term);
}

PAIR_TEST(3, leader_rule_1_a_candidate_that_votes_for_another_gives_up)
{
    struct scene s = scene_of_candidate(state);
    scene_vote(&s, C);
    scene_report(&s, C);
    scene_campaign(&s, A, 0);
    scene_vote(&s, C);
    assert_false(scene_leads(&s));
    assert_int_equal(s.election->term, 0);
}

PAIR_TEST(3, leader_rule_2_a_term_is_later_than_all_that_the_candidate_knows)
{
    struct scene s = scene_of_candidate(state);
    struct vote_answer a = scene_next_vote(&s, C);
    a.promised = scene_term(&s, 10);
    scene_send_vote(&s, C, a);
    assert_true(s.election->term > scene_term(&s, 10));
    a.merged = scene_at(&s, 20, 1);
    scene_send_vote(&s, C, a);
    assert_true(s.election->term > scene_term(&s, 20));
    assert_int_equal(vector_advance(&s.replica->vector, scene_term(&s, 30), s.start.stamp + 2), 0);
    scene_settle(&s);
    assert_true(s.election->term > scene_term(&s, 30));
    s.log->voters.at = s.log->committed.at = scene_at(&s, 40, 3);
    scene_settle(&s);
    assert_true(s.election->term > scene_term(&s, 40));
}

PAIR_TEST(3, leader_rule_2_a_candidate_drops_a_term_that_was_promised_with_another_vote)
{
    struct scene s = scene_of_candidate(state);
    scene_vote(&s, C);
    uint64_t term = s.election->term;
    scene_vote_with(&s, C, SCENE_HEALTHY);
    assert_true(s.election->term > term);
}

PAIR_TEST(3, leader_rule_2_a_candidate_syncs_its_own_promise)
{
    struct scene s = scene_of_candidate(state);
    s.node->disk_hangs = true;
    scene_elect(&s, C);
    assert_false(scene_leads(&s));
    s.node->disk_hangs = false;
    scene_settle(&s);
    assert_true(scene_leads(&s));
}

PAIR_TEST(3, leader_rule_3_a_promise_without_a_report_elects_nobody)
{
    struct scene s = scene_of_candidate(state);
    for (int i = 0; i < 3; i++)
        scene_vote(&s, C);
    assert_false(scene_leads(&s));
    scene_elect(&s, C);
    assert_true(scene_leads(&s));
}

PAIR_TEST(3, leader_rule_3_a_report_for_an_earlier_term_does_not_count)
{
    struct scene s = scene_of_candidate(state);
    scene_vote(&s, C);
    struct vote_answer late = scene_next_vote(&s, C);
    late.promised = s.start.term;
    late.flags |= VOTE_REPORTS;
    scene_send_vote(&s, C, late);
    scene_vote(&s, C);
    assert_false(scene_leads(&s));
}

PAIR_TEST(3, leader_rule_3_a_new_term_needs_new_reports)
{
    struct scene s = scene_of_candidate(state);
    scene_vote(&s, C);
    scene_report(&s, C);
    scene_send_vote(&s, A, (struct vote_answer){.promised = scene_term(&s, 5)});
    scene_vote(&s, C);
    scene_vote(&s, C);
    assert_false(scene_leads(&s));
}

PAIR_TEST(3, leader_rule_3_a_new_vote_needs_a_new_report)
{
    struct scene s = scene_of_candidate(state);
    scene_vote(&s, C);
    scene_report(&s, C);
    struct vote_answer a = scene_next_vote(&s, C);
    a.number++;
    scene_send_vote(&s, C, a);
    assert_false(scene_leads(&s));
}

/* B has a term with the votes of C and D, and there is room for earlier terms after that of A. */
static struct scene candidate_of_five(void **state)
{
    struct scene s = scene_of_candidate(state);
    scene_send_vote(&s, A, (struct vote_answer){.promised = scene_term(&s, 5)});
    scene_vote(&s, C);
    scene_vote(&s, D);
    return s;
}

static void assert_later_term_is_adopted(void **state, uint32_t first, uint32_t second)
{
    struct scene s = candidate_of_five(state);
    scene_send_write(&s, scene_link_to(&s, C), s.start, scene_at(&s, 1, 1), "later-term");
    scene_send_write(&s, scene_link_to(&s, D), s.start, scene_at(&s, 0, 9), "later-stamp");
    scene_elect(&s, first);
    scene_elect(&s, second);
    scene_vote(&s, first);
    assert_true(scene_leads(&s));
    assert_false(scene_shows(&s, "later-term"));
    scene_acknowledge(&s, C);
    scene_acknowledge(&s, D);
    assert_true(scene_shows(&s, "later-term"));
    assert_false(scene_shows(&s, "later-stamp"));
}

PAIR_TEST(5, leader_rule_3_an_older_log_does_not_replace_a_newer_one)
{
    assert_later_term_is_adopted(state, C, D);
}

PAIR_TEST(5, leader_rule_3_a_newer_log_replaces_an_older_one)
{
    assert_later_term_is_adopted(state, D, C);
}

PAIR_TEST(5, leader_rule_3_a_report_does_not_count_if_its_skipped_entries_were_replaced)
{
    struct scene s = candidate_of_five(state);
    scene_vote(&s, E);
    scene_send_write(&s, scene_link_to(&s, E), s.start, scene_at(&s, 0, 1), "shared");
    scene_report(&s, E);
    scene_send_write(&s, scene_link_to(&s, C), s.start, scene_at(&s, 0, 1), "shared");
    assert_int_equal(buffer_size(&scene_link_to(&s, C)->entries.in), 0);
    scene_send_write(&s, scene_link_to(&s, C), scene_at(&s, 0, 1), scene_at(&s, 2, 3), "newest");
    scene_send_write(&s, scene_link_to(&s, D), s.start, scene_at(&s, 1, 2), "other");
    scene_report(&s, D);
    scene_report(&s, C);
    assert_null(scene_link_to(&s, C));
}

PAIR_TEST(5, leader_rule_3_a_candidate_commits_only_entries_that_its_voter_has_merged)
{
    struct scene s = candidate_of_five(state);
    scene_send_write(&s, scene_link_to(&s, C), s.start, scene_at(&s, 0, 1), "void");
    scene_report(&s, C);
    struct vote_answer a = scene_next_vote(&s, D);
    a.merged = scene_at(&s, 1, 2);
    a.flags |= VOTE_REPORTS;
    scene_send_vote(&s, D, a);
    assert_false(scene_shows(&s, "void"));
}

PAIR_TEST(3, leader_rule_3_a_candidate_ignores_the_entries_of_another_vote)
{
    struct scene s = scene_of_candidate(state);
    scene_vote(&s, C);
    scene_send_entry(
        &s, scene_link_to(&s, C),
        (struct scene_entry){.after = s.start, .at = scene_at(&s, 0, 1), .key = "k", .vote = 1});
    scene_report(&s, C);
    assert_false(oplog_has_tail(s.log));
}

PAIR_TEST(3, leader_rule_3_a_candidate_fetches_what_the_vectors_cover_and_then_adopts_the_tail)
{
    struct scene s = scene_of_candidate(state);
    struct vector *reported = &s.pair->nodes[C].node->replica.vector;
    assert_string_equal(pair_command(s.pair, C, "SET unlogged v"), "");
    assert_int_equal(vector_advance(reported, s.start.term, s.start.stamp + 1), 0);
    scene_vote(&s, C);
    scene_send_write(&s, scene_link_to(&s, C), scene_at(&s, 0, 1), scene_at(&s, 0, 2), "k");
    scene_report(&s, C);
    scene_report(&s, C);
    assert_false(scene_leads(&s));
    assert_int_equal(vector_advance(&s.replica->vector, s.start.term, s.start.stamp + 1), 0);
    scene_report(&s, C);
    scene_report(&s, C);
    assert_false(scene_leads(&s));
    assert_int_equal(vector_merge(&s.replica->vector, reported), 0);
    scene_elect(&s, C);
    scene_acknowledge(&s, C);
    assert_true(scene_shows(&s, "k"));
}

PAIR_TEST(3, leader_rule_3_a_candidate_refuses_a_vector_from_the_future)
{
    struct scene s = scene_of_candidate(state);
    struct vector *reported = &s.pair->nodes[C].node->replica.vector;
    assert_int_equal(vector_advance(reported, 1, stamp_of_wall(s.pair->now.wall_ms + 3600000)), 0);
    scene_vote(&s, C);
    scene_report(&s, C);
    assert_null(scene_link_to(&s, C));
}

static void *refuse_memory(struct allocator *, void *, size_t)
{
    return nullptr;
}

PAIR_TEST(3, leader_rule_3_a_report_is_not_adopted_while_the_log_has_no_memory_for_it)
{
    struct scene s = scene_of_candidate(state);
    struct allocator *usual = s.log->entries.allocator;
    struct allocator exhausted = allocator_of_c_library();
    exhausted.resize = refuse_memory;
    oplog_clear(s.log);
    buffer_close(&s.log->entries);
    s.log->entries.allocator = &exhausted;
    scene_vote(&s, C);
    scene_send_write(&s, scene_link_to(&s, C), s.start, scene_at(&s, 0, 1), "k");
    scene_report(&s, C);
    s.log->entries.allocator = usual;
    scene_elect(&s, C);
    scene_acknowledge(&s, C);
    assert_true(scene_shows(&s, "k"));
}

PAIR_TEST(3, leader_rule_3_the_stamps_of_a_leader_exceed_those_of_its_log)
{
    struct scene s = scene_of_candidate(state);
    struct oplog_position ahead = {s.start.term, stamp_of_wall(s.pair->now.wall_ms + 1000)};
    scene_vote(&s, C);
    scene_send_write(&s, scene_link_to(&s, C), s.start, ahead, "k");
    scene_elect(&s, C);
    assert_true(s.log->now.end.stamp > ahead.stamp);
}

PAIR_TEST(3, leader_rule_3_a_leader_waits_for_the_clock_that_a_voter_reports)
{
    struct scene s = scene_of_candidate(state);
    s.led_ms = s.pair->now.wall_ms + 100;
    scene_elect(&s, C);
    scene_acknowledge(&s, C);
    assert_false(election_may_run(s.mesh, s.pair->now));
    pair_run(s.pair, 100);
    assert_true(election_may_run(s.mesh, s.pair->now));
}

PAIR_TEST(5, leader_rule_7_a_quorum_answers_once_more_after_the_last_report)
{
    struct scene s = candidate_of_five(state);
    scene_elect(&s, C);
    scene_elect(&s, D);
    assert_false(scene_leads(&s));
    scene_vote(&s, C);
    assert_true(scene_leads(&s));
}

/* Returns the beginning of a change after which A must agree to everything. */
static struct roster without_c(const struct scene *s)
{
    struct roster roster = s->log->voters.roster;
    roster_remove(&roster, "c", ROSTER_FORGOTTEN, 0);
    return roster;
}

PAIR_TEST(3, voters_rule_5_a_candidate_counts_by_the_log_that_it_has_adopted)
{
    struct scene s = scene_of_candidate(state);
    struct roster joint = without_c(&s);
    scene_vote(&s, A);
    scene_vote(&s, C);
    scene_send_voters(&s, scene_link_to(&s, C), s.start, scene_at(&s, 0, 1), &joint);
    scene_elect(&s, C);
    assert_false(scene_leads(&s));
    scene_elect(&s, A);
    assert_true(scene_leads(&s));
    assert_true(roster_is_equal(&s.log->voters.roster, &joint));
}

static void name_in_profile(struct scene *s, uint32_t peer, const struct roster *roster)
{
    uint8_t encoded[ROSTER_BYTES_MAX];
    struct profile *profile = &scene_link_to(s, peer)->profile;
    profile->voters_at = scene_at(s, 0, 1);
    buffer_append(&profile->voters, bytes_of(encoded, roster_encode(roster, encoded)));
}

PAIR_TEST(3, voters_rule_5_a_candidate_first_counts_by_the_newest_roster_in_the_profiles)
{
    struct scene s = scene_of_candidate(state);
    struct roster joint = without_c(&s);
    name_in_profile(&s, C, &joint);
    scene_vote(&s, C);
    assert_int_equal(s.log->now.promised, s.start.term);
}

PAIR_TEST(3, voters_rule_5_voters_that_only_a_profile_names_elect_nobody)
{
    struct scene s = scene_of_candidate(state);
    struct roster joint = without_c(&s);
    name_in_profile(&s, C, &joint);
    scene_vote(&s, C);
    scene_elect(&s, A);
    assert_false(scene_leads(&s));
    scene_send_voters(&s, scene_link_to(&s, C), s.start, scene_at(&s, 0, 1), &joint);
    scene_elect(&s, C);
    scene_vote(&s, A);
    assert_true(scene_leads(&s));
}

PAIR_TEST(3, voters_rule_8_an_empty_node_begins_no_cluster_beside_uncommitted_voters)
{
    struct scene s = scene_of_candidate(state);
    name_in_profile(&s, C, &s.log->voters.roster);
    s.log->voters = s.log->committed = (struct oplog_voters){};
    s.election->quorum.is_stale = true;
    scene_elect(&s, A);
    assert_false(scene_leads(&s));
}
