/* With --fsync always, a lone write costs few messages, and only followers without clients get its news late. */
#include "scene.h"

#define BATCH_MS 10U

/* Returns a client of the leader, in a cluster that has just had a tick. */
static struct visitor *client_of(struct pair *p)
{
    pair_add_disks(p);
    pair_start_with_leader(p);
    struct visitor *v = visitor_new(p, A);
    assert_string_equal(visitor_ask(v, "SET k old\n"), "OK\n");
    pair_run(p, 2 * (uint64_t)STORAGE_EVERYSEC_MS);
    return v;
}

static bool has_commit(const struct pair *p, uint32_t node)
{
    return oplog_is_same(p->nodes[node].node->replica.log.merged,
                         p->nodes[A].node->replica.log.merged);
}

static void write_often(struct visitor *v, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        assert_string_equal(visitor_ask(v, "SET k new\n"), "OK\n");
}

static void pass_batch(struct pair *p)
{
    assert_false(node_is_busy(p->nodes[A].node));
    assert_in_range(node_next_turn(p->nodes[A].node) - pair_now(p, A).mono_ms, 1, BATCH_MS);
    p->now.mono_ms += BATCH_MS;
    p->now.wall_ms += BATCH_MS;
    pair_settle(p);
}

static uint64_t follower_syncs(const struct pair *p)
{
    return p->nodes[B].node->storage->syncs + p->nodes[C].node->storage->syncs;
}

PAIR_TEST(3, few_messages_only_one_follower_syncs_each_write_under_load)
{
    struct pair *p = *state;
    struct visitor *v = client_of(p);
    write_often(v, 10);
    const uint64_t syncs = follower_syncs(p);
    write_often(v, 10);
    assert_int_equal(follower_syncs(p), syncs + 10);
    assert_false(has_commit(p, B) || has_commit(p, C));
    pass_batch(p);
    assert_true(has_commit(p, B) && has_commit(p, C));
}

PAIR_TEST(3, few_messages_the_news_does_not_wait_without_load_or_after_a_wait_for_all)
{
    struct pair *p = *state;
    struct visitor *v = client_of(p);
    write_often(v, 1);
    assert_true(has_commit(p, B) && has_commit(p, C));
    write_often(v, 20);
    assert_string_equal(visitor_ask(v, "WAIT 2 0\n"), "2\n");
    assert_true(has_commit(p, B) && has_commit(p, C));
}

PAIR_TEST(3, few_messages_a_follower_with_readers_gets_each_commit_at_once_for_a_minute)
{
    struct pair *p = *state;
    struct visitor *v = client_of(p);
    assert_string_equal(pair_command(p, C, "GET k"), "old");
    pair_command(p, B, "PING");
    pair_command(p, B, "INFO");
    pair_run(p, 59000);
    write_often(v, 20);
    assert_true(has_commit(p, C));
    assert_false(has_commit(p, B));
    pair_run(p, 2000);
    write_often(v, 20);
    assert_false(has_commit(p, C));
}

/* A node of 0.12.0 does not know the flag. */
PAIR_TEST(3, few_messages_a_follower_that_does_not_ask_for_batches_gets_none)
{
    struct scene s = scene_of(state, A);
    scene_vote_with(&s, B, SCENE_HEALTHY);
    scene_vote_with(&s, C, SCENE_HEALTHY | VOTE_UNREAD);
    for (uint32_t i = 0; i < 10; i++) {
        struct visitor *v = scene_ask(&s, "SET k v\n");
        scene_acknowledge(&s, B);
        assert_string_equal(visitor_wait(v), "OK\n");
    }
    assert_int_equal(scene_link_to(&s, B)->vote.told.commits, s.log->merged.stamp);
    assert_true(scene_link_to(&s, C)->vote.told.commits < s.log->merged.stamp);
}

PAIR_TEST(3, few_messages_a_follower_answers_a_write_once_but_a_read_during_its_sync)
{
    struct pair *p = *state;
    struct visitor *v = client_of(p);
    const struct vote *vote = &pair_link(p, A, B, LINK_SENDER)->vote;
    const uint64_t round = vote->answer.round;
    p->nodes[B].disk_hangs = p->nodes[C].disk_hangs = true;
    assert_string_equal(visitor_ask(v, "SET other v\n"), "");
    assert_true(vote->told.round > round);
    assert_int_equal(vote->answer.round, round);
    assert_string_equal(visitor_ask(visitor_new(p, A), "GET k\n"), "old\n");
}

PAIR_TEST(3, few_messages_a_message_without_subscribers_still_arrives_with_the_batch)
{
    struct pair *p = *state;
    struct visitor *v = client_of(p);
    write_often(v, 10);
    assert_string_equal(visitor_ask(v, "PUBLISH news hello\n"), "0\n");
    assert_false(has_commit(p, B) || has_commit(p, C));
    pair_command(p, C, "SUBSCRIBE news");
    pass_batch(p);
    assert_non_null(strstr(pair_replies(p, C), "hello"));
}
