/* The reply to an ACL SETUSER that a follower has passed on to the leader. */
#include "unit.h"
#include "visitor.h"

#include "kv/peer/roles.h"

/* Of four nodes, no follower can commit by itself. */
enum { LEADER, ENTRANCE = 3, NODES };

static void send_change(struct visitor *v)
{
    session_read(&v->session, pair_now(v->pair, ENTRANCE), bytes_text("ACL SETUSER app on\n"));
    node_turn(visitor_node(v), pair_now(v->pair, ENTRANCE));
}

static bool has_user(const struct visitor *v)
{
    return user_table_find(&visitor_node(v)->clients.users.stored, bytes_text("app")) != nullptr;
}

/* After so many turns, the leader's bytes are delayed. They then arrive together with the end of the link. */
static bool is_answered_despite_cut(unsigned turns)
{
    struct pair p;
    struct visitor v;
    pair_open(&p, NODES);
    pair_start_with_leader(&p);
    assert_true(visitor_open(&v, &p, ENTRANCE));
    send_change(&v);
    for (unsigned i = 0; i < turns; i++)
        pair_turn(&p);
    p.stalled[LEADER][ENTRANCE] = true;
    pair_settle(&p);
    p.stalled[LEADER][ENTRANCE] = false;
    pair_deliver(&p);
    pair_reset(&p, LEADER, ENTRANCE);
    for (uint32_t i = 0; i < ENTRANCE; i++)
        pair_cut(&p, i, ENTRANCE);
    bool is_answered = strcmp(visitor_wait(&v), "OK\n") == 0;
    assert_true(!is_answered || has_user(&v));
    session_close(&v.session);
    pair_close(&p);
    return is_answered;
}

TEST(forwarded_users_are_in_force_at_the_reply_even_if_the_link_ends)
{
    unsigned turns = 0;
    while (!is_answered_despite_cut(turns))
        assert_in_range(++turns, 1, 20);
}

TEST(forwarded_users_are_answered_without_waiting_for_a_tick)
{
    struct pair p;
    struct visitor v;
    pair_open(&p, NODES);
    pair_start_with_leader(&p);
    assert_true(visitor_open(&v, &p, ENTRANCE));
    for (unsigned i = 0; i < 2; i++) { /* the second one leaves the table as it is */
        send_change(&v);
        assert_string_equal(visitor_wait(&v), "OK\n");
    }
    session_close(&v.session);
    pair_close(&p);
}

TEST(forwarded_users_wrong_password_does_not_delay_a_handover)
{
    struct pair p;
    struct visitor v;
    pair_open(&p, NODES);
    pair_start_with_leader(&p);
    assert_true(visitor_open(&v, &p, ENTRANCE));
    assert_string_equal(visitor_ask(&v, "ACL SETUSER app on >right\n"), "OK\n");
    assert_string_equal(visitor_ask(&v, "AUTH app wrong\n"), "");
    node_begin_stop(p.nodes[LEADER].node, pair_now(&p, LEADER));
    assert_non_null(strstr(visitor_wait(&v), "wrong user name or password"));
    assert_false(election_is_leader(&p.nodes[LEADER].node->mesh.election));
    session_close(&v.session);
    pair_close(&p);
}
