/* When a gateway takes a relay, and when it leaves it. In these tests, a leads. */
#include "lobby.h"

#include "kv/data/config.h"

#define PATIENCE_MS (LOBBY_TIMEOUT_MS / 4)
#define SOON_MS     (5 * LOBBY_TIMEOUT_MS)
#define QUIET_MS    (300 * LOBBY_TIMEOUT_MS)

static bool asks_for_relay(struct lobby *l, struct gateway_carrier *c)
{
    gateway_carrier_close(c, l->now, nullptr);
    lobby_connect(l, c);
    return bytes_equal(buffer_bytes(&c->out), bytes_text("*2\r\n$7\r\nGATEWAY\r\n$1\r\n2\r\n"));
}

static bool takes(struct lobby *l, struct gateway_carrier *c)
{
    l->news.is_relayed = c != l->a;
    lobby_lead(l, c);
    return l->gateway->leader == c;
}

static void hear_only_followers(struct lobby *l)
{
    lobby_hint(l, l->b);
    lobby_pass(l, PATIENCE_MS);
}

static void relay_for(struct lobby *l, uint64_t ms)
{
    hear_only_followers(l);
    assert_true(takes(l, l->b));
    lobby_pass(l, ms);
}

/* --- taking a relay --- */

LOBBY_TEST(gateway_takes_a_relay_once_only_followers_have_answered_for_its_patience)
{
    lobby_pass(l, LOBBY_TIMEOUT_MS);
    assert_false(asks_for_relay(l, l->b));
    lobby_hint(l, l->b);
    lobby_pass(l, PATIENCE_MS - NODE_TICK_MS);
    assert_false(asks_for_relay(l, l->b) || takes(l, l->b));
    lobby_pass(l, NODE_TICK_MS);
    assert_int_equal(l->b->due_mono_ms, 0);
    assert_true(asks_for_relay(l, l->b) && takes(l, l->b));
}

LOBBY_TEST(gateway_names_its_relay_and_warns)
{
    const char *way = "the leader is at 10.0.0.1:6379, relayed by 10.0.0.2:6379";
    relay_for(l, 0);
    assert_int_equal(unit_notices(&l->gateway->notices, way), 1);
    l->news.term++;
    l->news.places[0].port++;
    lobby_hint(l, l->c); /* of the next leader */
    assert_true(gateway_is_healthy(l->gateway, l->now, l->text));
    assert_string_equal(l->text, way);
    lobby_reset(l);
    relay_for(l, 0);
    assert_int_equal(unit_notices(&l->gateway->notices, "the network to 10.0.0.1:6379"), 1);
}

LOBBY_TEST(gateway_gives_the_direct_way_its_time_in_each_term_and_after_each_loss)
{
    hear_only_followers(l);
    l->news.term++;
    assert_false(takes(l, l->b) || takes(l, l->c));
    assert_true(takes(l, l->a));
    hear_only_followers(l); /* this does not count while there is a leader */
    lobby_break(l, l->a);
    assert_false(takes(l, l->b));
}

LOBBY_TEST(gateway_prefers_another_relay_to_the_one_that_has_just_broken)
{
    relay_for(l, 0);
    lobby_break(l, l->b);
    hear_only_followers(l);
    assert_true(asks_for_relay(l, l->c));
    assert_false(asks_for_relay(l, l->b) || takes(l, l->b));
    lobby_pass(l, PATIENCE_MS);
    assert_true(takes(l, l->b));
}

LOBBY_TEST(gateway_checks_a_relay_like_a_leader)
{
    enum { FITS, IS_OPEN, BYPASSES_TLS, OTHER_CLUSTER, CASES };
    for (int c = 0; c < CASES; c++) {
        lobby_reset(l);
        hear_only_followers(l);
        l->news.is_open = l->gateway->config.needs_logins = c == IS_OPEN;
        l->news.needs_tls = l->c->bypasses_tls = c == BYPASSES_TLS;
        l->news.marks[0] += c == OTHER_CLUSTER;
        assert_int_equal(takes(l, l->c), c == FITS);
    }
}

/* --- the return --- */

static void assert_return_after(struct lobby *l, uint64_t ms)
{
    relay_for(l, ms - NODE_TICK_MS);
    assert_false(takes(l, l->a));
    lobby_pass(l, NODE_TICK_MS);
    assert_false(takes(l, l->c));
    l->news.is_relayed = false;
    lobby_hint(l, l->c);
    l->news.term--;
    assert_false(takes(l, l->a));
    l->news.term++;
    (void)unit_notices(&l->gateway->notices, "");
    assert_true(takes(l, l->a));
    assert_int_equal(unit_notices(&l->gateway->notices, "lost the leader"), 0);
}

static void break_and_assert_return_after(struct lobby *l, uint64_t ms)
{
    lobby_break(l, l->a);
    assert_return_after(l, ms);
}

LOBBY_TEST(gateway_returns_soon_and_later_after_each_new_break_in_the_term)
{
    static const uint64_t detours_ms[] = {SOON_MS, 4 * SOON_MS, 16 * SOON_MS, QUIET_MS, QUIET_MS};
    assert_return_after(l, SOON_MS);
    for (size_t i = 0; i < sizeof detours_ms / sizeof *detours_ms; i++)
        break_and_assert_return_after(l, detours_ms[i]);
    lobby_pass(l, QUIET_MS);
    break_and_assert_return_after(l, SOON_MS);
    break_and_assert_return_after(l, 4 * SOON_MS);
    lobby_send_frame(l, l->a, FRAME_REFUSED, bytes_of(nullptr, 0));
    l->news.term++;
    assert_return_after(l, SOON_MS);
}

static void break_twice(struct lobby *l)
{
    for (int i = 0; i < 2; i++) {
        assert_true(takes(l, l->a));
        if (l->b->reach == GATEWAY_UNKNOWN)
            lobby_hint(l, l->b);
        lobby_break(l, l->a);
    }
}

LOBBY_TEST(gateway_lets_relays_go_first_after_a_second_break)
{
    break_twice(l);
    assert_false(takes(l, l->a));
    assert_true(asks_for_relay(l, l->c) && takes(l, l->c));
}

LOBBY_TEST(gateway_takes_a_way_that_keeps_breaking_if_it_has_no_other)
{
    enum { UNREACHED, NEXT_TERM, NO_ANSWER, CASES };
    for (int c = 0; c < CASES; c++) {
        lobby_reset(l);
        l->b->reach = c == UNREACHED ? GATEWAY_MISSED : GATEWAY_UNKNOWN;
        break_twice(l);
        l->news.term += c == NEXT_TERM;
        lobby_pass(l, c == NO_ANSWER ? PATIENCE_MS : 0);
        assert_true(takes(l, l->a));
    }
}

static uint32_t fail_due_dials(struct lobby *l)
{
    uint32_t count = 0;
    for (struct gateway_carrier *c; (c = gateway_next_dial(l->gateway, l->now)) != nullptr; count++)
        lobby_break(l, c);
    return count;
}

LOBBY_TEST(gateway_dials_all_addresses_only_while_its_return_is_due)
{
    relay_for(l, 0);
    lobby_hint(l, l->a);
    lobby_hint(l, l->c);
    lobby_pass(l, SOON_MS - NODE_TICK_MS);
    assert_int_equal(fail_due_dials(l), 0);
    for (int round = 0; round < 2; round++) {
        lobby_pass(l, SOON_MS);
        assert_int_equal(fail_due_dials(l), 3);
    }
    assert_true(takes(l, l->a));
    lobby_pass(l, 2 * QUIET_MS);
    for (struct gateway_carrier *c; (c = gateway_next_dial(l->gateway, l->now)) != nullptr;)
        lobby_hint(l, c); /* the gateway checks that it reaches the followers */
    lobby_pass(l, 2 * SOON_MS);
    assert_int_equal(fail_due_dials(l), 0);
}

LOBBY_TEST(gateway_returns_only_while_each_connection_can_resume)
{
    enum { IDLE, BLOCKED, ASKS, OBSTACLE, MARKED, ENDED, HALF_REPLY, UNREAD, NOT_KEPT, CASES };
    for (int c = 0; c < CASES; c++) {
        lobby_reset(l);
        relay_for(l, SOON_MS);
        lobby_client(l, "");
        struct passage *p = &lobby_client(l, "BRPOP jobs 0\n")->passage;
        lobby_pass(l, c == IDLE || c == ASKS ? PATIENCE_MS - NODE_TICK_MS : PATIENCE_MS);
        p->last.point.input = c == IDLE ? p->input : 0;
        p->last.point.obstacle = c == OBSTACLE ? OBSTACLE_OBSERVER : OBSTACLE_NONE;
        p->tunnel->marked = c == MARKED;
        p->input_ended = c == ENDED;
        p->output = c == HALF_REPLY;
        if (c == UNREAD)
            buffer_append_text(&p->tunnel->in, "$9");
        if (c == IDLE || c == NOT_KEPT)
            buffer_close(&p->kept);
        assert_int_equal(takes(l, l->a), c <= BLOCKED);
        gateway_turn(l->gateway, l->now);
        assert_int_equal(p->state, PASSAGE_OPEN);
        assert_ptr_equal(p->tunnel->carrier, &l->gateway->leader->tunnels);
    }
}

/* On a slow relay, the checkpoint that names an obstacle comes late. */
LOBBY_TEST(gateway_leaves_only_a_blocking_command_unanswered_when_it_returns)
{
    static const struct {
        const char *input;
        uint64_t waited_ms;
        bool is_seen, moves;
    } cases[] = {{"CONFIG SET timeout 9\n", PATIENCE_MS, false, false},
                 {"XREAD BLOCK 0 STREAMS s $\n", PATIENCE_MS, false, false},
                 {"XREAD BLOCK 0 STREAMS s +\n", PATIENCE_MS, false, false},
                 {"XREAD BLOCK 0 STREAMS s $\n", PATIENCE_MS, true, true},
                 {"XREAD BLOCK 0 STREAMS s 1-1\n", PATIENCE_MS, false, true},
                 {"GET half", 2 * LOBBY_TIMEOUT_MS, false, true}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        lobby_reset(l);
        relay_for(l, SOON_MS);
        lobby_client(l, cases[i].input)->passage.is_seen = cases[i].is_seen;
        lobby_pass(l, cases[i].waited_ms);
        assert_int_equal(takes(l, l->a), cases[i].moves);
    }
}

LOBBY_TEST(gateway_keeps_the_direct_way_open_briefly_while_its_term_lasts)
{
    enum { IN_TIME, TOO_LATE, TERM_ENDS, BREAKS, RELAY_BREAKS, CASES };
    for (int c = 0; c < CASES; c++) {
        lobby_reset(l);
        relay_for(l, SOON_MS);
        struct gateway_client *client = lobby_client(l, "PING\n");
        assert_false(takes(l, l->a));
        lobby_lead(l, l->c); /* as an alias of a */
        lobby_send_frame(l, l->a, c == TERM_ENDS ? FRAME_REFUSED : FRAME_HEARTBEAT,
                         bytes_of(nullptr, 0));
        if (c == BREAKS || c == RELAY_BREAKS)
            lobby_break(l, c == BREAKS ? l->a : l->b);
        lobby_pass(l, 2 * PATIENCE_MS + (c == TOO_LATE ? NODE_TICK_MS : 0));
        gateway_client_close(client);
        l->client_count--;
        gateway_turn(l->gateway, l->now);
        assert_int_equal(l->a->state, c == IN_TIME ? GATEWAY_CARRIER_SERVES : GATEWAY_CARRIER_IDLE);
    }
}
