/* --gateway-way nearest. In these tests, a leads, and b is in the gateway's zone. */
#include "lobby.h"

#include "kv/data/config.h"

#define SHUNNED_MS (300 * LOBBY_TIMEOUT_MS)
#define KEPT_MS    (LOBBY_TIMEOUT_MS / 4)
#define FAR_US     1000u
#define NEAR_US    50u

/* Returns true if the gateway asks for a relay. */
static bool shake(struct lobby *l, struct gateway_carrier *c, uint32_t us)
{
    gateway_carrier_close(c, l->now, nullptr);
    c->handshake_us = us;
    lobby_connect(l, c);
    return buffer_bytes(&c->out).data[buffer_size(&c->out) - 3] == GREETING_RELAYS[0];
}

static void place(struct lobby *l, uint32_t a_us, uint32_t b_us, uint32_t c_us)
{
    lobby_reset(l);
    l->gateway->config.prefers_nearest = l->news.delegates = true;
    shake(l, l->a, a_us);
    shake(l, l->b, b_us);
    shake(l, l->c, c_us);
}

static bool goes_by(struct lobby *l, struct gateway_carrier *c)
{
    l->news.is_relayed = c != l->a;
    lobby_lead(l, c);
    if (l->gateway->leader == c)
        lobby_pass(l, KEPT_MS);
    return l->gateway->leader == c;
}

static void begin_at(struct lobby *l, char node)
{
    place(l, FAR_US, NEAR_US, FAR_US);
    assert_true(goes_by(l, node == 'a' ? l->a : l->b));
}

/* --- the choice --- */

LOBBY_TEST(nearest_way_needs_less_than_half_the_time_and_100_us_less)
{
    static const uint32_t cases[][4] = {{1000, 499, 1000, true}, {1000, 500, 1000, false},
                                        {120, 20, 120, true},    {119, 20, 119, false},
                                        {1000, 50, 60, false},   {1000, 50, 0, true},
                                        {0, 50, 0, false},       {1000, 0, 1000, false}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        place(l, cases[i][0], cases[i][1], cases[i][2]);
        assert_int_equal(goes_by(l, l->b), cases[i][3]);
        assert_int_equal(unit_notices(&l->gateway->notices, "cannot reach"), 0);
    }
}

LOBBY_TEST(nearest_way_needs_the_option_and_a_follower_that_saves_a_round_trip)
{
    enum { NO_OPTION, FIVE_VOTERS, STOPS, CASES };
    for (int c = 0; c < CASES; c++) {
        place(l, FAR_US, NEAR_US, FAR_US);
        l->gateway->config.prefers_nearest = c != NO_OPTION;
        l->news.delegates = c != FIVE_VOTERS;
        l->news.relay_stops = c == STOPS;
        assert_false(goes_by(l, l->b));
    }
}

LOBBY_TEST(nearest_way_follows_the_least_of_three_handshakes)
{
    begin_at(l, 'a');
    assert_false(shake(l, l->c, FAR_US));
    assert_true(shake(l, l->b, FAR_US));
    assert_true(shake(l, l->b, FAR_US));
    assert_false(shake(l, l->b, FAR_US));
}

LOBBY_TEST(nearest_way_ignores_an_address_that_is_no_member)
{
    place(l, FAR_US, NEAR_US, NEAR_US);
    l->news.place_count = 2;
    assert_true(goes_by(l, l->a) && goes_by(l, l->b));
}

static uint32_t dials_in_20_s(struct lobby *l)
{
    uint32_t count = 0;
    lobby_hint(l, l->b);
    lobby_hint(l, l->c);
    for (int tick = 0; tick < 200; tick++) {
        lobby_pass(l, NODE_TICK_MS);
        for (struct gateway_carrier *c; (c = gateway_next_dial(l->gateway, l->now)) != nullptr;
             count++)
            lobby_hint(l, c);
    }
    return count;
}

LOBBY_TEST(nearest_way_measures_each_follower_and_then_dials_only_a_wanted_one)
{
    begin_at(l, 'a');
    assert_int_equal(dials_in_20_s(l), 4 + 3);
    place(l, NEAR_US, FAR_US, FAR_US);
    assert_true(goes_by(l, l->a));
    assert_int_equal(dials_in_20_s(l), 4);
    assert_null(l->gateway->ways.wanted);
    place(l, FAR_US, NEAR_US, FAR_US);
    l->news.delegates = false;
    assert_true(goes_by(l, l->a));
    assert_int_equal(dials_in_20_s(l), 0);
}

LOBBY_TEST(nearest_way_does_not_hurry_to_measure_a_member_that_is_down)
{
    begin_at(l, 'a');
    lobby_break(l, l->c);
    lobby_pass(l, 4000);
    assert_null(gateway_next_dial(l->gateway, l->now));
}

LOBBY_TEST(nearest_way_also_measures_the_relay_in_use)
{
    begin_at(l, 'b');
    lobby_pass(l, NODE_TICK_MS);
    struct gateway_carrier *twin = gateway_next_dial(l->gateway, l->now);
    assert_non_null(twin);
    shake(l, twin, NEAR_US - 1);
    assert_int_equal(l->b->handshakes.us[0], NEAR_US - 1);
}

LOBBY_TEST(nearest_way_does_not_overtake_the_hello_of_the_direct_one)
{
    place(l, FAR_US, NEAR_US, FAR_US);
    lobby_lead(l, l->a);
    assert_false(goes_by(l, l->b));
}

LOBBY_TEST(nearest_way_replaces_the_direct_one_while_the_leader_delegates)
{
    begin_at(l, 'a');
    lobby_lead(l, l->c); /* as an alias of a */
    assert_ptr_equal(l->gateway->leader, l->a);
    assert_false(goes_by(l, l->c));
    assert_true(goes_by(l, l->b));
    assert_false(goes_by(l, l->a));
    l->news.delegates = false;
    lobby_greet(l, l->b);
    assert_true(goes_by(l, l->a));
    l->news.delegates = true;
    lobby_greet(l, l->a);
    assert_true(goes_by(l, l->b));
}

LOBBY_TEST(nearest_way_is_shunned_after_a_fault_for_ten_minutes_of_that_term)
{
    begin_at(l, 'a');
    lobby_break(l, l->a);
    assert_true(goes_by(l, l->b));
    lobby_break(l, l->b);
    assert_false(goes_by(l, l->b));
    assert_true(goes_by(l, l->a));
    lobby_pass(l, SHUNNED_MS - KEPT_MS - NODE_TICK_MS);
    assert_false(goes_by(l, l->b));
    lobby_pass(l, NODE_TICK_MS);
    assert_true(goes_by(l, l->b));
    lobby_break(l, l->b);
    l->news.term++;
    assert_true(goes_by(l, l->b));
}

LOBBY_TEST(nearest_way_is_left_for_a_planned_stop_and_taken_again)
{
    for (int breaks = 0; breaks < 2; breaks++) {
        begin_at(l, 'b');
        assert_false(goes_by(l, l->a));
        lobby_client(l, "PING\n")->passage.last.point.obstacle = OBSTACLE_OBSERVER;
        l->news.relay_stops = true;
        lobby_greet(l, l->b);
        l->news.relay_stops = false;
        assert_int_equal(l->a->due_mono_ms, 0);
        if (breaks)
            lobby_break(l, l->b);
        assert_int_equal(goes_by(l, l->a), breaks);
        assert_int_equal(l->gateway->ways.holds_input, !breaks);
        lobby_pass(l, 2 * KEPT_MS);
        assert_ptr_equal(l->gateway->leader, l->a);
        assert_true(goes_by(l, l->b));
    }
}

/* --- the move --- */

LOBBY_TEST(nearest_way_holds_input_back_only_where_that_helps)
{
    enum { IDLE, HELD, HALF_COMMAND, TRANSACTION, OTHER_TRACKS, ENDED, CASES };
    for (int c = 0; c < CASES; c++) {
        begin_at(l, 'a');
        struct gateway_client *client = lobby_client(l, c == HALF_COMMAND ? "PI" : "PING\n");
        client->passage.last.point.obstacle =
            c == TRANSACTION ? OBSTACLE_TRANSACTION : OBSTACLE_NONE;
        lobby_client(l, "PING\n")->passage.last.point.obstacle =
            c == OTHER_TRACKS ? OBSTACLE_OBSERVER : OBSTACLE_TRANSACTION;
        if (c == IDLE)
            buffer_close(&client->passage.kept);
        l->have_gone = c == ENDED;
        assert_false(goes_by(l, l->b));
        assert_int_equal(gateway_client_wants_input(client), c > HELD);
    }
}

LOBBY_TEST(nearest_way_gets_the_input_that_was_held_back)
{
    begin_at(l, 'a');
    struct passage *p = &lobby_client(l, "PING\n")->passage;
    assert_false(goes_by(l, l->b));
    p->last.point.input = p->input;
    buffer_close(&p->kept);
    gateway_turn(l->gateway, l->now);
    assert_ptr_equal(p->tunnel->carrier, &l->b->tunnels);
}

LOBBY_TEST(nearest_way_holds_input_back_briefly_and_seldom)
{
    begin_at(l, 'a');
    struct gateway_client *client = lobby_client(l, "PING\n");
    assert_false(goes_by(l, l->b));
    const struct gateway_client *newcomer = lobby_client(l, "PING\n");
    assert_int_equal(newcomer->passage.state, PASSAGE_NEW);
    while (gateway_next_client(l->gateway) != nullptr)
        ;
    lobby_pass(l, NODE_TICK_MS);
    assert_int_equal(gateway_tick(l->gateway, l->now), l->now.mono_ms + 1);
    lobby_pass(l, NODE_TICK_MS);
    assert_ptr_equal(gateway_next_client(l->gateway), client);
    assert_int_equal(newcomer->passage.state, PASSAGE_OPEN);
    assert_false(goes_by(l, l->b));
    assert_true(gateway_client_wants_input(client));
    client->passage.output++; /* half a reply */
    for (int round = 0; round < 2; round++) {
        lobby_pass(l, 5000);
        assert_false(goes_by(l, l->b));
        assert_int_equal(gateway_client_wants_input(client), round == 1);
    }
}

LOBBY_TEST(nearest_way_waits_for_the_last_input_of_a_client_that_has_ended)
{
    begin_at(l, 'a');
    lobby_client(l, "BRPOP jobs 0\n");
    lobby_pass(l, LOBBY_TIMEOUT_MS);
    l->have_gone = true;
    assert_false(goes_by(l, l->b));
}
