/* Clients of the leader port, and their tunnels. The simulator checks the election under faults. */
#include "situation.h"
#include "unit.h"
#include "visitor.h"

#include "kv/client/route.h"
#include "kv/peer/roles.h"

PAIR_TEST(3, route_holds_a_reply_until_another_node_has_answered)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    assert_true(visitor_open(&v, p, 0));
    pair_cut(p, 0, 1);
    pair_cut(p, 0, 2);
    assert_string_equal(visitor_ask(&v, "GET k\n"), "");
    pair_heal(p, 0, 2);
    pair_run(p, NODE_TICK_MS); /* the read may have asked only the other node */
    assert_string_equal(visitor_wait(&v), "NOT_FOUND\n");
    session_close(&v.session);
}

PAIR_TEST(3, route_ends_without_the_reply_if_the_majority_is_gone)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    assert_true(visitor_open(&v, p, 0));
    pair_cut(p, 0, 1);
    pair_cut(p, 0, 2);
    assert_string_equal(visitor_ask(&v, "INCR n\n"), "");
    pair_run(p, 2200);
    assert_string_equal(visitor_wait(&v), "");
    assert_true(session_finished(&v.session));
    session_close(&v.session);
}

PAIR_TEST(3, route_answers_a_client_that_has_waited_through_restarts_of_all_voters)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    assert_true(visitor_open(&v, p, 0));
    assert_string_equal(visitor_ask(&v, "BLPOP jobs 0\n"), "");
    for (uint32_t i = 1; i < 3; i++) {
        pair_stop(p, i);
        pair_start(p, i);
        pair_run(p, 1000);
    }
    assert_string_equal(pair_command(p, 1, "RPUSH jobs first"), "1");
    assert_non_null(strstr(visitor_wait(&v), "first"));
    session_close(&v.session);
}

PAIR_TEST(3, tunnel_of_a_client_that_does_not_read_fills_up_and_delays_no_other)
{
    struct pair *p = *state;
    struct visitor slow, other;
    char line[64];
    pair_start_with_leader(p);
    assert_true(visitor_open(&slow, p, 1));
    assert_true(visitor_open(&other, p, 1));
    snprintf(line, sizeof line, "SETRANGE large %zu x\n", VISITOR_VALUE_BYTES - 1);
    visitor_ask(&other, line);
    slow.reads = false;
    visitor_ask(&slow, "GET large\nGET large\nPING\n");
    size_t held =
        buffer_size(&slow.session.out) + buffer_size(&slow.session.route->passage.tunnel->in);
    assert_in_range(held, TUNNEL_WINDOW_BYTES, 3 * TUNNEL_WINDOW_BYTES);
    assert_string_equal(visitor_ask(&other, "PING\n"), "+PONG\n");
    slow.reads = true;
    const char *last = visitor_wait(&slow); /* alone, or after the zeros of the value */
    assert_true(strstr(last, "PONG") != nullptr ||
                strstr(last + sizeof slow.got - 6, "PONG") != nullptr);
    assert_true(slow.got_bytes > 2 * VISITOR_VALUE_BYTES);
    session_close(&slow.session);
    session_close(&other.session);
}

PAIR_TEST(3, guest_without_a_tunnel_leaves_its_item_to_the_next_guest)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    assert_true(visitor_open(&v, p, 1));
    visitor_ask(&v, "BLPOP jobs 0\n");
    assert_int_equal(p->nodes[0].node->clients.session_count, 2);
    pair_reset(p, 0, 1); /* the leader has not had a turn since */
    assert_string_equal(pair_command(p, 0, "RPUSH jobs first"), "1");
    assert_string_equal(pair_command(p, 0, "LLEN jobs"), "1");
    pair_run(p, 1000); /* the link returns, but in the same term */
    assert_string_equal(visitor_wait(&v), "2\njobs\nfirst\n");
    assert_string_equal(pair_command(p, 0, "LLEN jobs"), "0");
    assert_int_equal(p->nodes[0].node->clients.session_count, 2);
    session_close(&v.session);
}

PAIR_TEST(3, route_refuses_at_once_on_a_node_that_has_lost_only_the_leader)
{
    struct pair *p = *state;
    struct visitor v;
    pair_start_with_leader(p);
    pair_cut(p, 0, 1);
    pair_run(p, 3300);
    assert_true(visitor_open(&v, p, 1));
    assert_non_null(
        strstr(visitor_ask(&v, "PING\n"), "cannot reach the leader that other nodes have"));
    assert_string_equal(pair_command(p, 1, "SENTINEL MASTERS"), "0");
    session_close(&v.session);
}

PAIR_TEST(2, sentinel_masters_fails_in_a_cluster_without_leader_ports)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    assert_non_null(
        strstr(pair_command(p, 0, "SENTINEL MASTERS"), "ERROR this node is no sentinel"));
}

PAIR_TEST(3, election_lets_no_node_lead_alone_that_has_forgotten_its_peers)
{
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++)
        p->nodes[i].peers = 1; /* all list only the first one */
    pair_start_with_leader(p);
    pair_stop(p, 0);
    pair_run(p, 20000);
    pair_start(p, 0);
    for (int step = 0; step < 100; step++) {
        pair_run(p, PAIR_STEP_MS);
        assert_false(election_is_leader(&p->nodes[0].node->mesh.election));
    }
    assert_int_equal(p->nodes[0].node->mesh.election.voters, 3);
}

PAIR_TEST(3, route_leaves_nothing_of_an_unanswered_append_behind_an_answered_one)
{
    struct pair *p = *state;
    struct visitor old, next;
    char line[600];
    pair_start_with_leader(p);
    assert_true(visitor_open(&old, p, 0));
    assert_string_equal(visitor_ask(&old, "SETRANGE log 1999 x\n"), "2000\n");
    pair_cut(p, 0, 1);
    pair_cut(p, 0, 2);
    snprintf(line, sizeof line, "APPEND log %0500d\n", 7);
    assert_string_equal(visitor_ask(&old, line), "");
    pair_run(p, 3000);
    assert_true(visitor_open(&next, p, 1));
    assert_string_equal(visitor_ask(&next, "APPEND log end\n"), "2003\n");
    pair_heal(p, 0, 1);
    pair_heal(p, 0, 2);
    pair_run(p, 3000);
    assert_true(pair_is_equal(p));
    assert_string_equal(visitor_ask(&next, "STRLEN log\n"), "2003\n");
    session_close(&old.session);
    session_close(&next.session);
}

static void hold_back_entries(struct pair *p, bool holds)
{
    p->stalled[0][1] = p->stalled[0][2] = holds;
}

static void fill_leaders_disk(struct pair *p, bool is_full)
{
    p->nodes[0].node->replica.outbox.blocked = is_full;
    pair_run(p, NODE_TICK_MS);
}

/* Its timeout would say that the item is gone, although the LPOP may never count. */
PAIR_TEST(3, route_ends_in_a_stall_if_it_waits_for_an_item_that_the_tail_has_taken)
{
    struct pair *p = *state;
    struct visitor taker, waiter;
    pair_start_with_leader(p);
    assert_true(visitor_open(&taker, p, 0) && visitor_open(&waiter, p, 0));
    assert_string_equal(visitor_ask(&taker, "RPUSH jobs first\n"), "1\n");
    hold_back_entries(p, true);
    assert_string_equal(visitor_ask(&taker, "LPOP jobs\n"), "");
    assert_string_equal(visitor_ask(&waiter, "BLPOP jobs 1\n"), "");
    fill_leaders_disk(p, true);
    assert_string_equal(visitor_wait(&waiter), "");
    assert_true(session_finished(&waiter.session));
    session_close(&taker.session);
    session_close(&waiter.session);
}

/* The leader has sent the guest on to its successor. Only a new term can resume it. */
PAIR_TEST(3, guest_gets_its_reply_if_the_leader_does_not_make_way_after_all)
{
    struct pair *p = *state;
    struct visitor guest, writer;
    pair_start_with_leader(p);
    assert_true(visitor_open(&guest, p, 1) && visitor_open(&writer, p, 0));
    visitor_ask(&guest, "MULTI\nINCRBY n 42\n");
    hold_back_entries(p, true);
    assert_string_equal(visitor_ask(&writer, "SET k v\n"), "");
    fill_leaders_disk(p, true);
    assert_true(p->nodes[0].node->mesh.election.has_sent_guests_on);
    fill_leaders_disk(p, false);
    hold_back_entries(p, false);
    pair_run(p, 1000);
    assert_non_null(strstr(visitor_ask(&guest, "EXEC\n"), "42"));
    session_close(&guest.session);
    session_close(&writer.session);
}

PAIR_TEST(3, election_keeps_a_leader_that_stops_until_the_next_one_can_do_without_it)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    const struct election *next = &p->nodes[1].node->mesh.election;
    node_begin_stop(p->nodes[0].node, pair_now(p, 0));
    p->stalled[0][2] = true; /* so the last node changes its vote late */
    pair_run(p, 700);
    assert_true(election_is_leader(next));
    assert_false(node_has_handed_over(p->nodes[0].node, pair_now(p, 0)));
    p->stalled[0][2] = false;
    pair_settle(p);
    assert_true(node_has_handed_over(p->nodes[0].node, pair_now(p, 0)));
    pair_stop(p, 0);
    pair_settle(p);
    assert_true(election_is_leader(next));
}

TEST(route_answers_rightly_or_ends_whichever_allocation_fails)
{
    bool failed = true;
    for (uint64_t n = 1; failed; n++) {
        struct pair p;
        struct visitor v;
        pair_open(&p, 2);
        pair_start_with_leader(&p);
        failing_allocator_arm(&p.allocator, n);
        bool opened = visitor_open(&v, &p, 1);
        const char *reply = opened ? visitor_ask(&v, "INCR n\n") : "";
        failed = failing_allocator_disarm(&p.allocator);
        if (opened && reply[0] == 0) { /* it may wait for its broken link */
            pair_run(&p, 1000);
            reply = visitor_wait(&v);
        }
        if (opened && reply[0] == 0)
            assert_true(session_finished(&v.session));
        else if (opened && strstr(reply, "out of memory") == nullptr)
            assert_string_equal(reply, "1\n");
        session_close(&v.session);
        pair_close(&p);
    }
}

static void send_piece(struct peer *x, uint32_t taken, size_t size)
{
    static const uint8_t piece[TUNNEL_PIECE_BYTES];
    frame_put_u64(peer_begin(x), 1);
    frame_put_u32(&x->frame, taken);
    frame_put_u16(&x->frame, 0);
    buffer_append(&x->frame, bytes_of(piece, size));
    peer_send(x, FRAME_TUNNEL);
}

TEST(link_ends_if_a_tunnel_overruns_its_window)
{
    for (int claims_room = 0; claims_room < 2; claims_room++) {
        struct fixture f;
        situation_open(&f, SENDER_LIVE);
        peer_tunnel_open(&f.x, 1, "10.0.0.9:5000");
        for (size_t sent = 0; sent < TUNNEL_WINDOW_BYTES; sent += TUNNEL_PIECE_BYTES)
            send_piece(&f.x, 0, TUNNEL_PIECE_BYTES);
        assert_int_equal(f.x.link.state, LINK_LIVE);
        send_piece(&f.x, (uint32_t)claims_room, !claims_room);
        situation_assert_ended(&f, "more of a client than this node has room for");
        situation_close(&f);
    }
}

TEST(link_ends_at_a_client_address_that_would_break_a_line)
{
    struct fixture f;
    situation_open(&f, SENDER_LIVE);
    peer_tunnel_open(&f.x, 1, "10.0.0.9:5000\nid=7");
    situation_assert_ended(&f, "malformed frame");
    situation_close(&f);
}

TEST(members_known_nodes_counts_a_member_that_is_down_only_once)
{
    struct allocator allocator = allocator_of_c_library();
    struct members *m = malloc(sizeof *m);
    members_init(m, &allocator);
    struct address *b = members_add_address(m, bytes_text("b"), 8080, true);
    members_add_address(m, bytes_text("c"), 8080, true);
    assert_int_equal(members_known_nodes(m), 2);
    assert_true(members_parse(m, bytes_text("two 10.0.0.2 8080\n"), "one"));
    assert_int_equal(members_known_nodes(m), 2);
    b->member = m->list[0];
    assert_int_equal(members_known_nodes(m), 2);
    assert_true(members_parse(m, bytes_text("three 10.0.0.3 8080\nfour 10.0.0.4 8080\n"), "one"));
    assert_int_equal(members_known_nodes(m), 3);
    members_close(m);
    free(m);
}
