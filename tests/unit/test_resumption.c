/* Cases in which a resumed connection could see what no single server would show. */
#include "rig.h"
#include "unit.h"

#include "kv/peer/clocks.h"

#include <stdio.h>

enum { OLD, NEXT, ENTRANCE };

static const char *ask_on(struct pair *p, uint32_t node, const char *lines)
{
    static struct visitor v;
    assert_true(visitor_open(&v, p, node));
    visitor_ask(&v, lines);
    session_close(&v.session);
    return v.got;
}

/* The first SET is never committed. So the second one must not count as done because it has found the key. */
TEST(resumption_repeats_a_silent_command_that_no_quorum_has_confirmed)
{
    static const char *const cases[] = {"CLIENT REPLY SKIP\nSETNX k second\n",
                                        "CLIENT REPLY OFF\nSETNX k second\n"};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct pair p;
        struct rig r;
        pair_open(&p, 3);
        rig_start_nodes(&p);
        rig_open(&r, &p, 7);
        rig_send(&r, 0, "PING\n");
        rig_run(&r, 200);
        rig_wait(&r, 0);
        pair_cut(&p, OLD, NEXT);
        pair_cut(&p, OLD, ENTRANCE);
        ask_on(&p, OLD, "SET k first\n");
        rig_send(&r, 0, cases[i]);
        rig_run(&r, 200);
        rig_stop(&r, OLD);
        rig_run(&r, 3500);
        assert_string_equal(rig_ask(&r, 0, "CLIENT REPLY ON\nGET k\n"), "OK\nsecond\n");
        rig_close(&r);
        pair_close(&p);
    }
}

PAIR_TEST(3, resumption_needs_no_reply_for_a_checkpoint)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    assert_true(visitor_open(&v, p, ENTRANCE));
    visitor_ask(&v, "CLIENT REPLY OFF\nINCR n\nGET n\n");
    assert_int_equal(v.session.route->passage.last.point.input, v.session.route->passage.input);
    session_close(&v.session);
}

static uint64_t number_in(const char *reply)
{
    return strtoull(reply, nullptr, 10);
}

/* Stamps stand still after a member's clock was ahead. */
PAIR_TEST(3, resumption_keeps_ids_apart_if_two_terms_begin_in_one_millisecond)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    for (uint32_t i = 0; i < p->size; i++)
        stamp_observe(&p->nodes[i].node->replica.clock.stamps, stamp_of_wall(p->now.wall_ms + 900));
    ask_on(p, OLD, "FAILOVER\n");
    pair_run(p, 300);
    uint64_t began = p->nodes[NEXT].node->mesh.election.began;
    ask_on(p, NEXT, "PING\n");
    assert_true(visitor_open(&v, p, ENTRANCE));
    uint64_t id = number_in(visitor_ask(&v, "CLIENT ID\n"));
    pair_stop(p, NEXT);
    pair_run(p, 300);
    assert_int_equal(stamp_wall_ms(p->nodes[OLD].node->mesh.election.began), stamp_wall_ms(began));
    assert_int_equal(number_in(visitor_ask(&v, "CLIENT ID\n")), id);
    assert_true(number_in(ask_on(p, OLD, "CLIENT ID\n")) > id);
    session_close(&v.session);
}

PAIR_TEST(3, resumption_keeps_an_id_from_a_clock_that_was_far_ahead)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    p->nodes[OLD].node->clients.ids.last += UINT64_C(1) << 40;
    assert_true(visitor_open(&v, p, ENTRANCE));
    uint64_t id = number_in(visitor_ask(&v, "CLIENT ID\n"));
    pair_stop(p, OLD);
    pair_run(p, 300);
    assert_int_equal(number_in(visitor_ask(&v, "CLIENT ID\n")), id);
    p->nodes[NEXT].node->clients.ids.last = id - 1;
    assert_int_equal(number_in(ask_on(p, NEXT, "CLIENT ID\n")), id + 1);
    session_close(&v.session);
}

PAIR_TEST(3, resumption_keeps_an_id_at_the_greatest_skew)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    for (uint32_t i = 0; i < p->size; i++)
        clock_adopt(&p->nodes[i].node->replica.clock, p->now, CLOCKS_SKEW_MAX_MS);
    ask_on(p, OLD, "FAILOVER\n");
    pair_run(p, 300);
    assert_true(visitor_open(&v, p, ENTRANCE));
    uint64_t id = number_in(visitor_ask(&v, "CLIENT ID\n"));
    assert_in_range(id, 1, UINT64_C(1) << 53);
    pair_stop(p, NEXT);
    pair_run(p, 300);
    assert_int_equal(number_in(visitor_ask(&v, "CLIENT ID\n")), id);
    session_close(&v.session);
}

PAIR_TEST(3, resumption_runs_all_of_a_repeated_script)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    assert_true(visitor_open(&v, p, ENTRANCE));
    visitor_ask(&v, "PING\n");
    p->stalled[ENTRANCE][OLD] = true;
    visitor_ask(&v, "EVAL \"redis.call('INCR','n') redis.call('SLOWLOG','RESET') "
                    "return redis.call('INCR','n')\" 0\n");
    pair_reset(p, OLD, ENTRANCE);
    pair_stop(p, OLD);
    pair_run(p, 300);
    assert_string_equal(pair_command(p, NEXT, "GET n"), "2");
    assert_string_equal(visitor_wait(&v), "2\n");
    session_close(&v.session);
}

PAIR_TEST(3, resumption_leaves_no_subscriber_of_a_frozen_leader_in_the_counts)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    assert_true(visitor_open(&v, p, ENTRANCE));
    visitor_ask(&v, "SUBSCRIBE news\n");
    pair_cut(p, OLD, NEXT);
    pair_cut(p, OLD, ENTRANCE);
    pair_run(p, 2600);
    assert_string_equal(ask_on(p, NEXT, "PUBLISH news x\n"), "1\n");
    assert_string_equal(ask_on(p, NEXT, "PUBSUB NUMSUB news\n"), "2\nnews\n1\n");
    session_close(&v.session);
}

/* The second node lacks the last entry. A delta would bring its records, and end that node's log. */
PAIR_TEST(3, resumption_finds_the_log_whole_after_a_long_leader_timeout)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    for (uint32_t i = 0; i < p->size; i++)
        p->nodes[i].node->replica.config.leader_timeout_ms = 4500;
    assert_true(visitor_open(&v, p, ENTRANCE));
    visitor_ask(&v, "BLPOP jobs 0\n");
    pair_run(p, 2 * NODE_TICK_MS);
    p->stalled[OLD][NEXT] = true;
    ask_on(p, OLD, "INCR n\n");
    pair_cut(p, OLD, NEXT);
    pair_cut(p, OLD, ENTRANCE);
    pair_run(p, 5500);
    ask_on(p, NEXT, "LPUSH jobs one\n");
    assert_non_null(strstr(visitor_wait(&v), "one"));
    session_close(&v.session);
}

PAIR_TEST(3, resumption_in_the_same_term_runs_a_write_once_that_no_follower_had)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    struct node *leader = p->nodes[OLD].node;
    assert_true(visitor_open(&v, p, ENTRANCE));
    visitor_ask(&v, "PING\n");
    p->stalled[OLD][NEXT] = p->stalled[OLD][ENTRANCE] = true;
    visitor_ask(&v, "INCR n\n");
    pair_reset(p, OLD, ENTRANCE);
    p->stalled[OLD][ENTRANCE] = false;
    pair_run(p, 1000);
    assert_string_equal(visitor_wait(&v), "1\n");
    assert_string_equal(visitor_ask(&v, "INCR n\n"), "2\n");
    assert_int_equal(leader->mesh.election.changes, 1);
    session_close(&v.session);
}

/* The links stay, so no time need pass. After a tick, the leader runs nothing until its tail is committed, which hides the fence. */
static void cut_tunnels(struct pair *p, uint32_t node, uint32_t other)
{
    tunnels_cut_all(&pair_link(p, node, other, LINK_SENDER)->tunnels);
    tunnels_cut_all(&pair_link(p, node, other, LINK_RECEIVER)->tunnels);
    p->nodes[node].node->mesh.election.due = true;
}

/* A connection that cannot resume gets the replies of its receipts at once, and closes. So their writes must be committed. */
TEST(resumption_in_the_same_term_waits_for_the_commit_of_the_last_guest)
{
    const uint32_t fourth = 3; /* no quorum with the leader */
    struct pair p;
    struct visitor v;
    pair_open(&p, 4);
    pair_start_with_leader(&p);
    assert_true(visitor_open(&v, &p, fourth));
    visitor_ask(&v, "PING\n");
    p.stalled[OLD][NEXT] = p.stalled[OLD][ENTRANCE] = true;
    assert_string_equal(visitor_ask(&v, "INCR n\nMULTI\nGET\n"), ""); /* fails the transaction */
    cut_tunnels(&p, OLD, fourth);
    cut_tunnels(&p, fourth, OLD);
    assert_string_equal(visitor_wait(&v), "");
    assert_int_equal(v.session.route->passage.state, PASSAGE_OPEN); /* it has shown its ticket */
    p.stalled[OLD][NEXT] = p.stalled[OLD][ENTRANCE] = false;
    pair_run(&p, 200);
    assert_memory_equal(visitor_wait(&v), "1\nOK\n", 5);
    assert_int_equal(visitor_node(&v)->clients.resumes.closed[OBSTACLE_TRANSACTION], 1);
    session_close(&v.session);
    pair_close(&p);
}

PAIR_TEST(3, resumption_brings_an_item_that_was_taken_in_the_turn_in_which_the_link_broke)
{
    struct pair *p = *state;
    struct visitor worker, producer;
    pair_start_with_leader(p);
    assert_true(visitor_open(&worker, p, ENTRANCE) && visitor_open(&producer, p, OLD));
    visitor_ask(&worker, "BLPOP jobs 0\n");
    session_read(&producer.session, pair_now(p, OLD), bytes_text("LPUSH jobs one\nLLEN jobs\n"));
    pair_reset(p, OLD, ENTRANCE);
    assert_string_equal(visitor_wait(&producer), "1\n0\n");
    pair_run(p, 2000);
    assert_non_null(strstr(visitor_wait(&worker), "one"));
    session_close(&producer.session);
    session_close(&worker.session);
}
