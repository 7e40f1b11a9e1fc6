/* Rules 4 to 6 of docs/internals/leader.md, as a follower keeps them. */
#include "scene.h"

/* C has one uncommitted entry of A, which sets "k". */
static struct scene follower_with_tail(void **state)
{
    struct scene s = scene_of(state, C);
    scene_append(&s, A, scene_at(&s, 0, 1), "k");
    assert_true(oplog_has_tail(s.log));
    return s;
}

/* Stands for a delta. */
static void cover(struct scene *s, struct oplog_position at)
{
    assert_int_equal(vector_advance(&s->replica->vector, at.term, at.stamp), 0);
    scene_settle(s);
}

PAIR_TEST(3, leader_rule_4_a_follower_acknowledges_only_what_a_power_cut_leaves)
{
    struct scene s = follower_with_tail(state);
    s.node->disk_hangs = true;
    scene_append(&s, A, scene_at(&s, 0, 2), "unsynced");
    assert_int_equal(scene_answer_to(&s, A).kept, s.start.stamp + 1);
    pair_cut_power(s.pair, C);
    scene_start(&s);
    assert_position_equal(s.log->now.end, scene_at(&s, 0, 1));
    assert_int_equal(store_live_count(s.replica->store), 0);
}

PAIR_TEST(3, leader_rule_4_a_follower_without_fsync_always_acknowledges_what_it_has_written)
{
    struct scene s = scene_with_everysec(state, C);
    s.node->disk_hangs = true;
    scene_append(&s, A, scene_at(&s, 0, 1), "written");
    s.node->disk->dials.write_error_one_in = 1;
    scene_append(&s, A, scene_at(&s, 0, 2), "refused");
    assert_int_equal(scene_answer_to(&s, A).kept, s.start.stamp + 1);
}

PAIR_TEST(3, leader_rule_4_a_follower_acknowledges_only_entries_of_its_leaders_term)
{
    struct scene s = follower_with_tail(state);
    assert_int_equal(scene_lead(&s, B, scene_term(&s, 1), s.start).kept, 0);
}

PAIR_TEST(3, leader_rule_4_a_follower_takes_only_the_entries_for_its_vote)
{
    struct scene s = scene_of(state, C);
    scene_send_entry(
        &s, scene_link_from(&s, A),
        (struct scene_entry){.after = s.start, .at = scene_at(&s, 0, 1), .key = "k", .vote = 99});
    scene_append(&s, B, scene_at(&s, 0, 1), "k");
    assert_false(oplog_has_tail(s.log));
    assert_int_equal(buffer_size(&scene_link_from(&s, B)->entries.in), 0);
}

PAIR_TEST(3, leader_rule_4_a_new_flow_or_term_discards_half_an_entry)
{
    struct scene s = scene_of(state, C);
    scene_send_entry(
        &s, scene_link_from(&s, A),
        (struct scene_entry){
            .after = s.start, .at = scene_at(&s, 0, 1), .key = "half", .missing_bytes = 3});
    scene_send_entry(
        &s, scene_link_from(&s, A),
        (struct scene_entry){
            .after = s.start, .at = scene_at(&s, 0, 2), .key = "k", .begins_flow = true});
    assert_position_equal(s.log->now.end, scene_at(&s, 0, 2));
    scene_send_entry(&s, scene_link_from(&s, A),
                     (struct scene_entry){.after = scene_at(&s, 0, 2),
                                          .at = scene_at(&s, 0, 3),
                                          .key = "half",
                                          .missing_bytes = 3});
    scene_lead(&s, A, scene_term(&s, 1), s.start);
    scene_append(&s, A, scene_at(&s, 1, 4), "k");
    assert_position_equal(s.log->now.end, scene_at(&s, 1, 4));
}

PAIR_TEST(3, leader_rule_4_a_follower_needs_only_the_head_of_an_entry_that_it_has)
{
    struct scene s = follower_with_tail(state);
    struct oplog_position at = s.log->now.end, next = scene_at(&s, 1, 2);
    struct link *l = scene_link_from(&s, B);
    scene_lead(&s, B, next.term, at);
    scene_send_entry(
        &s, l, (struct scene_entry){.after = s.start, .at = at, .key = "k", .missing_bytes = 3});
    assert_int_equal(buffer_size(&l->entries.in), 0);
    assert_true(scene_shows(&s, "k"));
    scene_send_entry(
        &s, l, (struct scene_entry){.after = at, .at = next, .key = "next", .begins_flow = true});
    assert_position_equal(s.log->now.end, next);
}

PAIR_TEST(3, leader_rule_4_a_follower_refuses_an_entry_that_goes_back_or_is_far_ahead)
{
    struct scene s = follower_with_tail(state);
    scene_lead(&s, B, scene_term(&s, 1), s.start);
    scene_append(&s, B, scene_at(&s, 0, 0), "back");
    assert_null(scene_link_from(&s, B));
    scene_request(&s, A,
                  (struct vote_request){.term = scene_term(&s, 2), .flags = CANDIDATE_LEADS});
    scene_append(
        &s, A,
        (struct oplog_position){scene_term(&s, 2), stamp_of_wall(s.pair->now.wall_ms + 3600000)},
        "ahead");
    assert_position_equal(s.log->now.end, scene_at(&s, 0, 1));
}

PAIR_TEST(3, leader_rule_5_a_follower_merges_only_committed_entries_and_a_start_does_the_same)
{
    struct scene s = follower_with_tail(state);
    scene_append(&s, A, scene_at(&s, 0, 2), "uncommitted");
    assert_false(scene_shows(&s, "k"));
    scene_lead(&s, A, s.start.term, scene_at(&s, 0, 1));
    assert_position_equal(scene_answer_to(&s, A).merged, scene_at(&s, 0, 1));
    assert_true(scene_shows(&s, "k"));
    assert_false(scene_shows(&s, "uncommitted"));
    pair_run(s.pair, 500);
    pair_stop(s.pair, C);
    scene_start(&s);
    assert_int_equal(store_live_count(s.replica->store), 1);
    assert_position_equal(s.log->merged, scene_at(&s, 0, 1));
    assert_position_equal(s.log->now.end, scene_at(&s, 0, 2));
}

PAIR_TEST(3, leader_rule_5_a_commit_counts_only_for_entries_that_match_the_leaders)
{
    struct scene s = follower_with_tail(state);
    scene_lead(&s, A, scene_term(&s, 1), scene_at(&s, 1, 2));
    assert_false(scene_shows(&s, "k"));
    scene_send_write(&s, scene_link_from(&s, A), s.start, scene_at(&s, 1, 2), "other");
    assert_true(scene_shows(&s, "other"));
    assert_false(scene_shows(&s, "k"));
}

PAIR_TEST(3, leader_rule_5_a_follower_removes_only_the_entries_that_conflict)
{
    struct scene s = follower_with_tail(state);
    scene_append(&s, A, scene_at(&s, 0, 2), "void");
    scene_lead(&s, B, scene_term(&s, 1), s.start);
    scene_send_write(&s, scene_link_from(&s, B), s.start, scene_at(&s, 0, 1), "k");
    assert_position_equal(s.log->now.end, scene_at(&s, 0, 2));
    scene_send_write(&s, scene_link_from(&s, B), scene_at(&s, 0, 1), scene_at(&s, 1, 3), "other");
    pair_cut_power(s.pair, C);
    scene_start(&s);
    assert_true(oplog_has(s.log, scene_at(&s, 0, 1)) && oplog_has(s.log, scene_at(&s, 1, 3)));
    assert_false(oplog_has(s.log, scene_at(&s, 0, 2)));
}

PAIR_TEST(3, leader_rule_5_a_merged_entry_that_comes_again_changes_nothing)
{
    struct scene s = follower_with_tail(state);
    scene_append(&s, A, scene_at(&s, 0, 2), "acknowledged");
    scene_lead(&s, A, s.start.term, scene_at(&s, 0, 1));
    scene_send_write(&s, scene_link_from(&s, A), s.start, scene_at(&s, 0, 1), "k");
    assert_position_equal(s.log->now.end, scene_at(&s, 0, 2));
}

PAIR_TEST(3, leader_rule_5_a_commit_that_is_repeated_takes_no_other_tail)
{
    struct scene s = follower_with_tail(state);
    s.log->unmerged = scene_at(&s, 1, 2);
    scene_settle(&s);
    assert_false(scene_shows(&s, "k"));
    s.log->unmerged = scene_at(&s, 0, 1);
    scene_settle(&s);
    assert_true(scene_shows(&s, "k"));
}

PAIR_TEST(3, leader_rule_5_a_snapshot_keeps_the_promise_the_voters_and_the_tail)
{
    struct scene s = follower_with_tail(state);
    scene_campaign(&s, B, scene_term(&s, 1));
    assert_int_equal(storage_snapshot(s.node->node->storage), 0);
    pair_run(s.pair, 1000);
    assert_int_not_equal(storage_snapshot_bytes(s.node->node->storage), 0);
    pair_cut_power(s.pair, C);
    scene_start(&s);
    assert_int_equal(s.log->now.promised, scene_term(&s, 1));
    assert_true(roster_has_voter(&s.log->committed.roster, &s.log->identity));
    assert_true(oplog_has(s.log, scene_at(&s, 0, 1)));
    assert_int_equal(store_live_count(s.replica->store), 0);
}

static int refuse_record(void *, const struct record *)
{
    return -1;
}

PAIR_TEST(3, leader_rule_5_a_start_ignores_the_notes_that_a_snapshot_has_overtaken)
{
    struct scene s = follower_with_tail(state);
    struct oplog_entry e;
    struct buffer pending;
    uint8_t position[16];
    scene_append(&s, A, scene_at(&s, 0, 2), "acknowledged");
    assert_true(oplog_first(s.log, &e));
    buffer_init(&pending, s.replica->allocator);
    put_u64(position, s.start.term);
    put_u64(position + 8, s.start.stamp);
    struct record entry = {.key = bytes_text("E"), .value = e.whole};
    struct record commit = {.key = bytes_text("M"), .value = bytes_of(position, sizeof position)};
    assert_int_equal(replica_restore_note(s.replica, &entry, &pending, refuse_record, nullptr), 0);
    assert_int_equal(replica_restore_note(s.replica, &commit, &pending, refuse_record, nullptr), 0);
    buffer_close(&pending);
    assert_position_equal(s.log->now.end, scene_at(&s, 0, 2));
}

PAIR_TEST(3, leader_rule_6_a_follower_with_a_gap_merges_only_committed_entries)
{
    struct scene s = scene_of(state, C);
    scene_send_write(&s, scene_link_from(&s, A), scene_at(&s, 0, 1), scene_at(&s, 0, 2), "k");
    assert_false(scene_shows(&s, "k"));
    scene_lead(&s, A, s.start.term, scene_at(&s, 0, 2));
    assert_true(scene_shows(&s, "k"));
}

PAIR_TEST(3, leader_rule_6_a_follower_acknowledges_only_when_its_last_gap_is_closed)
{
    struct scene s = scene_of(state, C);
    scene_lead(&s, A, s.start.term, scene_at(&s, 0, 4));
    scene_send_write(&s, scene_link_from(&s, A), scene_at(&s, 0, 1), scene_at(&s, 0, 2), "k");
    assert_int_equal(scene_answer_to(&s, A).kept, s.start.stamp);
    scene_send_write(&s, scene_link_from(&s, A), scene_at(&s, 0, 3), scene_at(&s, 0, 4), "k");
    cover(&s, scene_at(&s, 0, 1));
    assert_false(oplog_is_covered(&s.replica->vector, scene_at(&s, 0, 3)));
    cover(&s, scene_at(&s, 0, 3));
    assert_int_equal(scene_answer_to(&s, A).kept, s.start.stamp + 4);
}

PAIR_TEST(3, leader_rule_6_a_follower_with_a_gap_does_not_commit_its_old_tail)
{
    struct scene s = follower_with_tail(state);
    scene_lead(&s, B, scene_term(&s, 1), scene_at(&s, 1, 3));
    scene_send_write(&s, scene_link_from(&s, B), scene_at(&s, 1, 2), scene_at(&s, 1, 3), "other");
    assert_false(scene_shows(&s, "k"));
    cover(&s, scene_at(&s, 1, 2));
    assert_false(scene_shows(&s, "k") || oplog_has_tail(s.log));
}

PAIR_TEST(3, leader_rule_6_a_delta_takes_from_the_tail_only_what_it_covers)
{
    struct scene s = follower_with_tail(state);
    scene_append(&s, A, scene_at(&s, 0, 2), "acknowledged");
    cover(&s, scene_at(&s, 0, 1));
    assert_false(oplog_has(s.log, scene_at(&s, 0, 1)));
    pair_run(s.pair, 500);
    pair_stop(s.pair, C);
    scene_start(&s);
    assert_true(oplog_has(s.log, scene_at(&s, 0, 2)));
    assert_int_equal(store_live_count(s.replica->store), 0);
}

PAIR_TEST(3, leader_rule_6_a_tail_is_void_if_a_delta_has_passed_over_its_beginning)
{
    struct scene s = follower_with_tail(state);
    scene_lead(&s, B, scene_term(&s, 2), s.start);
    scene_append(&s, B, scene_at(&s, 2, 3), "void");
    cover(&s, scene_at(&s, 1, 2));
    assert_false(oplog_has_tail(s.log));
}

PAIR_TEST(3, leader_rule_6_a_log_ends_where_a_damaged_vector_ends)
{
    struct scene s = follower_with_tail(state);
    scene_lead(&s, A, s.start.term, scene_at(&s, 0, 1));
    vector_take_back(&s.replica->vector, s.start.term, s.start.stamp);
    scene_settle(&s);
    assert_position_equal(s.log->now.end, s.start);
}

PAIR_TEST(3, leader_rule_6_a_start_does_not_merge_what_a_running_delta_has_refused)
{
    struct scene s = follower_with_tail(state);
    struct vector_entry end = {s.start.term, s.start.stamp + 1};
    struct vector claimed = {.entries = &end, .count = 1};
    struct oplog_entry e;
    assert_true(oplog_first(s.log, &e));
    s.replica->claim.vector = &claimed;
    assert_int_equal(replica_commit_entry(s.replica, &e), 0);
    s.replica->claim.vector = nullptr;
    pair_run(s.pair, 500);
    pair_stop(s.pair, C);
    scene_start(&s);
    assert_false(oplog_has_tail(s.log));
    assert_int_equal(store_live_count(s.replica->store), 0);
}

PAIR_TEST(3, leader_rule_6_a_large_entry_goes_to_the_journal_in_parts_during_a_delta)
{
    struct scene s = scene_of(state, C);
    struct oplog_position at = scene_at(&s, 0, 40);
    struct vector claimed = {.entries = &(struct vector_entry){at.term, at.stamp}, .count = 1};
    s.replica->config.large_request_records = 1;
    scene_send_entry(
        &s, scene_link_from(&s, A),
        (struct scene_entry){.after = s.start, .at = at, .key = "k", .earlier_writes = 39});
    s.replica->claim = (struct claim){.vector = &claimed};
    follower_apply(s.mesh, pair_now(s.pair, C), at);
    s.replica->claim.vector = nullptr;
    assert_in_range(s.replica->outbox.records, 1, 10);
    pair_run(s.pair, 500);
    pair_stop(s.pair, C);
    scene_start(&s);
    struct record rec;
    assert_true(store_find_in(s.replica->store, 0, bytes_text("k"), &rec));
    assert_int_equal(rec.stamp, at.stamp);
}

PAIR_TEST(3, leader_rule_6_a_start_keeps_what_was_committed_during_a_delta)
{
    struct scene s = follower_with_tail(state);
    struct vector_entry end = {s.start.term, s.start.stamp + 1};
    struct vector claimed = {.entries = &end, .count = 1};
    s.replica->claim = (struct claim){.vector = &claimed};
    scene_lead(&s, A, s.start.term, scene_at(&s, 0, 1));
    s.replica->claim.vector = nullptr;
    assert_true(scene_shows(&s, "k"));
    pair_run(s.pair, 500);
    pair_stop(s.pair, C);
    scene_start(&s);
    assert_position_equal(s.log->merged, scene_at(&s, 0, 1));
    assert_int_equal(store_live_count(s.replica->store), 1);
}
