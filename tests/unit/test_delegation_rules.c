/* "One round trip" in docs/internals/leader.md: when a follower may commit, and release a reply, by itself. */
#include "scene.h"

#include "kv/client/route.h"
#include "kv/peer/wire.h"

static bool may_delegate(struct scene *s, uint32_t peer)
{
    return election_may_delegate(scene_link_to(s, peer),
                                 &(struct election_claim){.written = s->log->last});
}

PAIR_TEST(5, delegation_rule_two_of_five_voters_decide_nothing)
{
    struct scene s = scene_of(state, A);
    assert_false(may_delegate(&s, B));
    assert_int_equal(scene_link_to(&s, B)->vote.told.commits, 0);
}

PAIR_TEST(3, delegation_rule_the_leader_has_stored_what_the_request_saw)
{
    struct scene s = scene_of(state, A);
    assert_true(may_delegate(&s, B));
    assert_false(election_may_delegate(scene_link_to(&s, B), &(struct election_claim){}));
    s.node->disk_hangs = true;
    scene_ask(&s, "SET k v\n");
    assert_false(may_delegate(&s, B));
}

PAIR_TEST(3, delegation_rule_the_follower_counts_and_no_change_is_running)
{
    struct scene s = scene_of(state, A);
    scene_vote_with(&s, C, 0);
    assert_false(may_delegate(&s, C) || scene_link_to(&s, C)->vote.is_pair);
    scene_acknowledge(&s, C);
    scene_vote_with(&s, C, SCENE_HEALTHY);
    scene_replace(&s, C);
    assert_true(scene_link_to(&s, B)->vote.is_pair);
    assert_false(may_delegate(&s, B));
    scene_acknowledge(&s, B);
    assert_false(roster_is_joint(&s.log->voters.roster) || may_delegate(&s, B));
    scene_acknowledge(&s, B);
    assert_true(may_delegate(&s, B));
}

PAIR_TEST(3, delegation_rule_a_leader_that_stalls_or_resigns_delegates_nothing)
{
    struct scene s = scene_of(state, A);
    s.election->is_stalled = true;
    assert_false(may_delegate(&s, B));
    s.election->is_stalled = false;
    s.election->hides_tail = true;
    assert_false(may_delegate(&s, B));
    s.election->hides_tail = false;
    election_resign(s.mesh, s.pair->now);
    assert_false(may_delegate(&s, B));
}

PAIR_TEST(3, delegation_rule_a_stalled_leader_reads_only_if_no_follower_has_answered_its_tail)
{
    struct scene s = scene_of(state, A);
    s.node->disk_hangs = true; /* so that no answer commits the tail */
    scene_ask(&s, "SET k v\n");
    election_delegate(scene_link_to(&s, B), &(struct election_claim){.written = s.log->last});
    assert_true(election_has_delegated_tail(s.mesh));
    scene_vote_with(&s, B, VOTE_COUNTS);
    scene_vote_with(&s, C, VOTE_COUNTS);
    assert_true(scene_link_to(&s, B)->vote.told.flags & CANDIDATE_STALLED);
    assert_false(election_may_run(s.mesh, s.pair->now));
    struct vote_answer lacks_tail = scene_next_vote(&s, B);
    struct vote_answer doubts[] = {lacks_tail, lacks_tail, lacks_tail};
    doubts[0].kept = s.log->last;
    doubts[1].merged = s.log->now.end;
    doubts[2].flags = 0;
    for (size_t i = 0; i < sizeof doubts / sizeof *doubts; i++) {
        scene_send_vote(&s, B, doubts[i]);
        assert_false(election_may_run(s.mesh, s.pair->now));
        scene_send_vote(&s, B, lacks_tail);
        assert_true(election_may_run(s.mesh, s.pair->now));
    }
    pair_reset(s.pair, A, B);
    assert_false(election_may_run(s.mesh, s.pair->now));
}

PAIR_TEST(3, delegation_rule_a_follower_commits_what_both_disks_have)
{
    struct scene s = scene_of(state, B);
    struct vote_request q = scene_link_from(&s, A)->candidacy.request;
    s.node->disk_hangs = true;
    scene_append(&s, A, scene_at(&s, 0, 1), "first");
    scene_append(&s, A, scene_at(&s, 0, 2), "second");
    q.commits = s.start.stamp + 1;
    scene_request(&s, A, q);
    assert_false(scene_shows(&s, "first"));
    s.node->disk_hangs = false;
    scene_settle(&s);
    assert_true(scene_shows(&s, "first"));
    assert_false(scene_shows(&s, "second"));
}

PAIR_TEST(3, delegation_rule_a_follower_commits_no_earlier_term_by_itself)
{
    struct scene s = scene_of(state, C);
    scene_lead(&s, B, scene_term(&s, 1), s.start);
    scene_append(&s, B, scene_at(&s, 0, 1), "k");
    assert_false(scene_shows(&s, "k"));
}

/* A client of B sends a request to the real A. The reply is on its way, and A hears nothing more. */
static struct visitor *forward(struct scene *s, const char *request)
{
    struct visitor *v = visitor_new(s->pair, B);
    pair_heal(s->pair, A, B);
    assert_string_equal(visitor_ask(v, "EXISTS k\n"), "0\n");
    s->pair->stalled[A][B] = true;
    assert_string_equal(visitor_ask(v, request), "");
    s->pair->stalled[B][A] = true;
    return v;
}

PAIR_TEST(3, delegation_rule_a_follower_releases_a_reply_when_it_has_stored_the_entry)
{
    struct scene s = scene_of(state, B);
    struct visitor *v = forward(&s, "SET k v\n");
    s.node->disk_hangs = true;
    s.pair->stalled[A][B] = false;
    assert_string_equal(visitor_wait(v), "");
    s.node->disk_hangs = false;
    assert_string_equal(visitor_wait(v), "OK\n");
}

PAIR_TEST(3, delegation_rule_a_follower_releases_nothing_after_it_has_heard_of_a_stall)
{
    struct scene s = scene_of(state, B);
    struct visitor *v = forward(&s, "SET k v\n");
    s.node->disk_hangs = true;
    s.pair->stalled[A][B] = false;
    scene_settle(&s);
    struct vote_request q = scene_link_from(&s, A)->candidacy.request;
    q.flags |= CANDIDATE_STALLED;
    scene_request(&s, A, q);
    s.node->disk_hangs = false;
    assert_string_equal(visitor_wait(v), "");
}

PAIR_TEST(3, delegation_rule_a_commit_of_a_later_term_releases_no_reply)
{
    struct scene s = scene_of(state, B);
    struct visitor *v = forward(&s, "SET k v\n");
    s.node->disk_hangs = true;
    s.pair->stalled[A][B] = false;
    scene_settle(&s);
    scene_lead(&s, A, scene_term(&s, 1),
               (struct oplog_position){scene_term(&s, 1), s.log->now.end.stamp + 1});
    assert_string_equal(visitor_wait(v), "");
}

PAIR_TEST(3, delegation_rule_a_follower_drops_a_read_after_a_later_promise)
{
    struct scene s = scene_of(state, B);
    struct visitor *v = forward(&s, "EXISTS k\n");
    assert_int_equal(replica_promise(s.replica, scene_term(&s, 1)), 0);
    s.pair->stalled[A][B] = false;
    assert_string_equal(visitor_wait(v), "");
}

PAIR_TEST(3, delegation_rule_a_follower_notes_the_clock_of_a_read)
{
    struct scene s = scene_of(state, B);
    s.pair->nodes[A].clock_ahead_ms = 20;
    struct visitor *v = forward(&s, "EXISTS k\n");
    s.election->led_ms = 0;
    s.pair->stalled[A][B] = false;
    assert_string_equal(visitor_wait(v), "0\n");
    assert_int_equal(s.election->led_ms, pair_now(s.pair, A).wall_ms);
}

/* A sends a reply into the visitor's tunnel. condition: 0, 0 = it is not delegated. */
static void send_reply(struct scene *s, const struct visitor *v, struct oplog_position condition,
                       const char *reply)
{
    const uint16_t delegates = 4;
    struct buffer out;
    buffer_init(&out, &s->pair->wire_allocator);
    frame_put_u64(&out, v->session.route->passage.tunnel->number);
    frame_put_u32(&out, 0);
    frame_put_u16(&out, condition.term != 0 ? delegates : 0);
    if (condition.term != 0) {
        frame_put_u64(&out, condition.term);
        frame_put_u64(&out, condition.stamp);
        frame_put_u64(&out, 0);
    }
    buffer_append_text(&out, reply);
    link_on_tunnel(scene_link_from(s, A), s->pair->now,
                   &(struct frame_reader){.rest = buffer_bytes(&out)});
    buffer_close(&out);
}

PAIR_TEST(3, delegation_rule_no_reply_overtakes_one_that_waits_for_its_commit)
{
    struct scene s = scene_of(state, B);
    struct visitor *v = scene_ask(&s, "INCR n\nPING\n");
    send_reply(&s, v, scene_at(&s, 0, 1), "1\n");
    send_reply(&s, v, (struct oplog_position){0, 0}, "+PONG\n");
    assert_string_equal(visitor_wait(v), "");
    struct vote_request q = scene_link_from(&s, A)->candidacy.request;
    q.merged = scene_at(&s, 0, 1);
    scene_request(&s, A, q);
    assert_string_equal(visitor_wait(v), "1\n+PONG\n");
}

PAIR_TEST(3, delegation_rule_a_follower_closes_a_tunnel_whose_reply_its_leader_no_longer_backs)
{
    struct scene s = scene_of(state, B);
    struct visitor *stalled = scene_ask(&s, "GET k\n"), *outdated = scene_ask(&s, "GET k\n");
    struct vote_request *q = &scene_link_from(&s, A)->candidacy.request;
    q->merged.stamp--; /* only the follower's own vector shows the commit */
    q->flags |= CANDIDATE_STALLED;
    send_reply(&s, stalled, s.start, "old\n");
    assert_string_equal(visitor_wait(stalled), "");
    assert_true(stalled->session.route->passage.is_resuming);

    q->flags &= ~CANDIDATE_STALLED;
    q->term = scene_term(&s, 1);
    send_reply(&s, outdated, s.start, "old\n");
    assert_string_equal(visitor_wait(outdated), "");
}
