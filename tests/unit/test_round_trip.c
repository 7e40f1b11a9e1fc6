/* A follower releases the replies for its own clients, and an idle cluster is quiet. The simulator checks the conditions. */
#include "unit.h"
#include "visitor.h"

/* The request reaches the leader, and then the leader hears nothing more from any node. */
static const char *ask_once(struct visitor *v, const char *line)
{
    struct pair *p = v->pair;
    uint64_t commands = p->nodes[0].node->replica.counters.commands;
    session_read(&v->session, pair_now(p, v->node), bytes_text(line));
    for (int turns = 0; p->nodes[0].node->replica.counters.commands == commands; turns++) {
        assert_true(turns < 10);
        pair_turn(p);
    }
    p->stalled[1][0] = p->stalled[2][0] = true;
    const char *got = visitor_wait(v);
    p->stalled[1][0] = p->stalled[2][0] = false;
    return got;
}

PAIR_TEST(3, round_trip_of_a_follower_is_enough_unless_the_request_publishes)
{
    struct visitor v;
    pair_start_with_leader(*state);
    assert_true(visitor_open(&v, *state, 1));
    assert_string_equal(ask_once(&v, "SET k v\n"), "OK\n");
    assert_string_equal(ask_once(&v, "GET k\n"), "v\n");
    assert_string_equal(ask_once(&v, "PUBLISH news hello\n"), "");
    assert_string_equal(visitor_wait(&v), "0\n");
    session_close(&v.session);
}

PAIR_TEST(3, round_trips_of_an_idle_cluster_are_few)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    const struct election *leader = &p->nodes[0].node->mesh.election;
    const struct election *follower = &p->nodes[1].node->mesh.election;
    uint64_t of_leader = leader->round, of_follower = follower->round;
    pair_run(p, 10000);
    assert_in_range(leader->round - of_leader, 19, 21);
    assert_int_equal(follower->round, of_follower);
}

PAIR_TEST(3, round_trips_come_often_enough_for_the_shortest_timeout)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    pair_stop(p, 2);
    p->nodes[2].config.leader_timeout_ms = 500;
    pair_start(p, 2);
    pair_run(p, 10000);
    assert_int_equal(pair_info(p, 2, "leader_changes"), 1);
}
