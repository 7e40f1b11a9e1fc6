/* What a gateway does for its clients, with and without a leader. docs/internals/failover.md has the rules. */
#include "lobby.h"

#include "kv/data/config.h"

#define NO_LEADER "-LOADING no leader: no quorum\r\n"
#define MISFIT    "-ERR wrong\r\n"

/* The leader sends a reply into the client's tunnel. */
static void reply(struct lobby *l, const struct gateway_client *client, size_t size)
{
    static uint8_t payload[14 + 1000];
    put_u64(payload, client->passage.tunnel->number);
    lobby_send_frame(l, l->gateway->leader, FRAME_TUNNEL, bytes_of(payload, 14 + size));
    gateway_turn(l->gateway, l->now);
}

static bool was_woken(struct lobby *l, const struct gateway_client *client)
{
    bool is_ready = false;
    for (struct gateway_client *next; (next = gateway_next_client(l->gateway)) != nullptr;)
        is_ready = is_ready || next == client;
    return is_ready;
}

static uint64_t ms_until_end(struct lobby *l, const struct gateway_client *client)
{
    uint64_t began_ms = l->now.mono_ms;
    while (client->passage.state != PASSAGE_ENDED && l->now.mono_ms - began_ms < 60000)
        lobby_pass(l, NODE_TICK_MS);
    return l->now.mono_ms - began_ms;
}

/* --- new clients --- */

LOBBY_TEST(gateway_takes_a_client_to_the_leader_once_its_protocol_is_clear)
{
    l->news.inline_as_redis = true;
    lobby_lead(l, l->a);
    assert_true(gateway_client_is_mute(lobby_client(l, "")));
    assert_true(gateway_client_is_mute(lobby_client(l, "\t \t")));
    assert_false(gateway_client_is_mute(lobby_client(l, "\t \t \t")));
    assert_bytes_are(buffer_bytes(&lobby_client(l, "PING\n")->passage.kept), "*0\r\nPING\n");
    assert_bytes_are(buffer_bytes(&lobby_client(l, "*1\r\n")->passage.kept), "*1\r\n");
}

LOBBY_TEST(gateway_refuses_a_far_client_only_if_the_leader_needs_no_login)
{
    for (unsigned i = 0; i < 4; i++) {
        const bool is_open = (i & 1) != 0, is_far = (i & 2) != 0;
        lobby_reset(l);
        struct gateway_client *client = lobby_client(l, "");
        client->is_far = is_far;
        gateway_client_read(client, l->now, bytes_text("*1\r\n"));
        assert_string_equal(lobby_output(l, client), ""); /* nothing is known yet */
        l->news.is_open = is_open;
        lobby_lead(l, l->a);
        lobby_pass(l, NODE_TICK_MS);
        assert_int_equal(strstr(lobby_output(l, client), "-DENIED") != nullptr, is_open && is_far);
        assert_int_equal(client->passage.tunnel == nullptr, is_open && is_far);
    }
}

LOBBY_TEST(gateway_passes_on_a_zero_byte_after_the_request_for_the_line_protocol)
{
    static const char input[] = "\t \t \t"; /* with its zero */
    lobby_lead(l, l->a);
    struct gateway_client *client = lobby_client(l, "");
    gateway_client_read(client, l->now, bytes_of(input, sizeof input));
    assert_int_equal(buffer_size(&client->passage.kept), sizeof input);
}

LOBBY_TEST(gateway_sends_the_first_input_whole_or_not_at_all_whichever_allocation_fails)
{
    bool has_failed = true;
    for (uint64_t n = 1; has_failed; n++) {
        lobby_reset(l);
        l->news.inline_as_redis = true;
        lobby_lead(l, l->a);
        failing_allocator_arm(&l->memory, n);
        struct gateway_client *client = lobby_client(l, "PING\n");
        has_failed = failing_allocator_disarm(&l->memory);
        assert_int_equal(gateway_client_is_finished(client), has_failed);
    }
}

LOBBY_TEST(gateway_closes_a_client_that_leaves_without_a_request)
{
    struct gateway_client *mute = lobby_client(l, ""), *waiting = lobby_client(l, "PING\n");
    gateway_client_read_end(mute);
    gateway_client_read_end(waiting);
    assert_true(gateway_client_is_finished(mute));
    assert_false(gateway_client_is_finished(waiting) || gateway_client_wants_input(waiting));
}

LOBBY_TEST(gateway_gives_a_client_over_its_limit_a_second_to_show_its_protocol)
{
    l->gateway->config.max_clients = 1;
    struct gateway_client *admitted = lobby_client(l, ""), *mute = lobby_client(l, "");
    struct gateway_client *in_lines = lobby_client(l, "PING\n");
    assert_int_equal(ms_until_end(l, mute), 1000);
    assert_string_equal(lobby_output(l, in_lines),
                        "ERROR too many clients (--max-clients); try again later\n");
    assert_false(gateway_client_is_finished(admitted) || gateway_client_wants_input(mute));
    assert_int_equal(l->gateway->counts.clients_opened, 1);
}

LOBBY_TEST(gateway_finishes_a_client_only_when_its_last_output_has_been_sent)
{
    struct gateway_client *client = lobby_client(l, "PING\n");
    ms_until_end(l, client);
    assert_false(gateway_client_is_finished(client));
    assert_string_equal(lobby_output(l, client),
                        "ERROR no leader: no node has answered the gateway yet\n");
    client->unsent = 1;
    assert_false(gateway_client_is_finished(client));
    client->unsent = 0;
    assert_true(gateway_client_is_finished(client));
}

/* --- the wait for a leader --- */

LOBBY_TEST(failover_rule_1_a_gateway_reads_little_of_a_client_that_waits_for_a_leader)
{
    static char text[PASSAGE_WAITING_BYTES];
    struct gateway_client *client = lobby_client(l, memset(text, 'x', sizeof text - 1));
    assert_true(gateway_client_wants_input(client) && !was_woken(l, client));
    gateway_client_read(client, l->now, bytes_text("x"));
    assert_true(!gateway_client_wants_input(client) && was_woken(l, client));

    lobby_lead(l, l->a);
    assert_true(gateway_client_wants_input(client));
    lobby_break(l, l->a);
    gateway_client_read(client, l->now, bytes_of(text, sizeof text));
    assert_false(gateway_client_wants_input(client));
}

LOBBY_TEST(failover_rule_1_a_gateway_closes_a_client_whose_input_would_have_a_hole)
{
    static const uint8_t more[4096];
    lobby_lead(l, l->a);
    struct gateway_client *client = lobby_client(l, "PING\n");
    lobby_break(l, l->a);
    client->unsent = 1;
    failing_allocator_arm(&l->memory, 1);
    gateway_client_read(client, l->now, bytes_of(more, sizeof more));
    assert_true(gateway_client_is_finished(client));
}

/* answers: of a, b and c. "" = it keeps the gateway waiting, "x" = it is down, NULL = it is not dialled. */
static uint64_t wait_after(struct lobby *l, const char *a, const char *b, const char *c)
{
    const char *answers[] = {a, b, c};
    for (size_t i = 0; i < 3; i++) {
        if (answers[i] != nullptr && strcmp(answers[i], "x") == 0)
            lobby_break(l, &l->a[i]);
        else if (answers[i] != nullptr)
            lobby_say(l, &l->a[i], answers[i]);
    }
    uint64_t waited_ms = ms_until_end(l, lobby_client(l, "PING\n"));
    lobby_reset(l);
    return waited_ms;
}

LOBBY_TEST(failover_rule_8_a_gateway_refuses_new_clients_early_only_if_no_election_can_succeed)
{
    const uint64_t early_ms = LOBBY_TIMEOUT_MS / 2;
    assert_int_equal(wait_after(l, NO_LEADER, "x", "x"), early_ms);
    assert_int_equal(wait_after(l, MISFIT, "x", "x"), early_ms);
    assert_int_equal(wait_after(l, "x", "x", "x"), LOBBY_ELECTION_MS);
    assert_int_equal(wait_after(l, NO_LEADER, "x", nullptr), LOBBY_ELECTION_MS);
    lobby_break(l, l->c);
    assert_int_equal(wait_after(l, NO_LEADER, "x", ""), LOBBY_ELECTION_MS);
    lobby_hint(l, l->c);
    assert_int_equal(wait_after(l, NO_LEADER, "x", nullptr), LOBBY_ELECTION_MS);

    lobby_lead(l, l->a); /* afterwards, only the misfit of a proven address counts */
    assert_int_equal(wait_after(l, "x", MISFIT, "x"), LOBBY_ELECTION_MS);
    lobby_lead(l, l->a);
    lobby_break(l, l->a);
    assert_int_equal(wait_after(l, MISFIT, "x", "x"), early_ms);
}

LOBBY_TEST(failover_rule_8_a_gateway_waits_for_a_place_that_it_was_not_given_while_that_is_named)
{
    for (uint16_t places = 3; places <= 4; places++) {
        l->news.places[3].host = bytes_text("10.0.0.4");
        l->news.places[3].port = LOBBY_PORT;
        l->news.place_count = 4;
        lobby_hint(l, l->a);
        l->news.place_count = places;
        lobby_hint(l, l->a);
        assert_int_equal(wait_after(l, NO_LEADER, "x", "x"),
                         places == 4 ? LOBBY_ELECTION_MS : LOBBY_TIMEOUT_MS / 2);
    }
}

LOBBY_TEST(failover_rule_8_the_wait_at_a_gateway_counts_from_the_first_request)
{
    lobby_lead(l, l->a);
    l->is_leader_silent = true;
    lobby_pass(l, LOBBY_TIMEOUT_MS / 2);
    struct gateway_client *client = lobby_client(l, "PING\n");
    lobby_pass(l, 1000);
    gateway_client_read(client, l->now, bytes_text("PING\n"));
    assert_int_equal(ms_until_end(l, client), LOBBY_ELECTION_MS - 1000);
    assert_memory_equal(lobby_output(l, client), "ERROR no leader: a node has led", 31);
}

LOBBY_TEST(failover_rule_8_a_waiting_client_goes_on_as_soon_as_a_silent_leader_speaks)
{
    lobby_lead(l, l->a);
    l->is_leader_silent = true;
    lobby_pass(l, LOBBY_TIMEOUT_MS / 2);
    struct gateway_client *client = lobby_client(l, "PING\n");
    lobby_send_frame(l, l->a, FRAME_HEARTBEAT, bytes_of(nullptr, 0));
    gateway_turn(l->gateway, l->now);
    assert_int_equal(client->passage.state, PASSAGE_OPEN);
}

/* --- clients that have left --- */

LOBBY_TEST(failover_rule_8_a_gateway_takes_no_client_that_has_left_to_the_next_leader)
{
    lobby_lead(l, l->a);
    struct gateway_client *polled = lobby_client(l, "INCR n\n"),
                          *ended = lobby_client(l, "INCR n\n");
    lobby_break(l, l->a);
    gateway_client_read_end(ended);
    l->have_gone = true;
    gateway_turn(l->gateway, l->now);
    assert_false(gateway_client_is_finished(polled));
    was_woken(l, polled);
    l->news.term++;
    lobby_lead(l, l->b);
    assert_true(gateway_client_is_finished(polled) && was_woken(l, polled));
    assert_int_equal(l->gateway->counts.resumes.closed[OBSTACLE_ENDED], 2);
    assert_true(list_is_empty(&l->gateway->waiting));
}

LOBBY_TEST(failover_rule_8_a_gateway_that_cannot_poll_its_clients_takes_them_on)
{
    l->gateway->config.has_ended = l->gateway->config.is_abandoned = nullptr;
    struct gateway_client *client = lobby_client(l, "INCR n\n");
    lobby_pass(l, NODE_TICK_MS);
    lobby_lead(l, l->a);
    lobby_break(l, l->a);
    lobby_lead(l, l->a);
    assert_int_equal(client->passage.state, PASSAGE_OPEN);
}

LOBBY_TEST(gateway_passes_on_the_request_of_a_client_that_closes_at_once)
{
    lobby_lead(l, l->a);
    l->have_gone = true;
    assert_int_equal(lobby_client(l, "SET k v\n")->passage.state, PASSAGE_OPEN);
}

LOBBY_TEST(gateway_gives_the_leader_half_a_timeout_after_its_last_reply_to_a_client_that_has_gone)
{
    lobby_lead(l, l->a);
    struct gateway_client *gone = lobby_client(l, "PING\n"), *unread = lobby_client(l, "PING\n");
    struct gateway_client *slow = lobby_client(l, "PING\n");
    gateway_client_read_end(gone);
    gateway_client_read_end(slow);
    slow->unsent = 1;
    lobby_pass(l, LOBBY_TIMEOUT_MS);
    assert_false(gateway_client_is_finished(gone)); /* it has only closed its sending side */

    l->have_gone = true;
    reply(l, gone, 1);
    lobby_pass(l, NODE_TICK_MS);
    reply(l, gone, 0);
    assert_int_equal(ms_until_end(l, gone), LOBBY_TIMEOUT_MS / 2 - NODE_TICK_MS);
    assert_true(unread->passage.state == PASSAGE_OPEN && slow->passage.state == PASSAGE_OPEN);
}

LOBBY_TEST(gateway_closes_a_client_that_has_gone_while_its_input_waits_for_the_next_leader)
{
    static const uint8_t more[PASSAGE_WAITING_BYTES];
    lobby_lead(l, l->a);
    struct gateway_client *client = lobby_client(l, "PING\n");
    lobby_break(l, l->a);
    gateway_client_read(client, l->now, bytes_of(more, sizeof more));
    l->have_gone = true;
    assert_int_equal(ms_until_end(l, client), LOBBY_TIMEOUT_MS / 2);
}

/* --- a lone node that gets peers --- */

LOBBY_TEST(failover_rule_7_input_of_a_lone_node_is_in_a_term_only_after_a_position_of_that_term)
{
    l->news.term = 0;
    lobby_lead(l, l->a);
    struct gateway_client *before = lobby_client(l, "INCR n\n"),
                          *after = lobby_client(l, "INCR n\n");
    struct gateway_client *draining = lobby_client(l, "INCR n\n");
    l->news.term = 7;
    lobby_greet(l, l->a);
    after->passage.last.point.position.term = 7;
    lobby_pass(l, NODE_TICK_MS);
    assert_true(before->passage.term == 0 && after->passage.term == 7);

    lobby_send_frame(l, l->a, FRAME_REFUSED, bytes_of(nullptr, 0));
    draining->passage.last.point.position.term = l->news.term = 8;
    lobby_pass(l, NODE_TICK_MS);
    lobby_lead(l, l->b);
    lobby_pass(l, NODE_TICK_MS);
    assert_int_equal(draining->passage.term, 0);
}

/* --- turns and memory --- */

LOBBY_TEST(gateway_is_busy_exactly_while_a_turn_would_do_something)
{
    struct gateway *g = l->gateway;
    struct gateway_client *client = lobby_client(l, "PING\n");
    assert_false(gateway_is_busy(g));
    lobby_say(l, l->a, "+OK\r\n");
    lobby_greet(l, l->a);
    assert_true(gateway_is_busy(g)); /* a client waits */
    gateway_turn(g, l->now);
    assert_true(gateway_is_busy(g) && was_woken(l, client));
    assert_false(gateway_is_busy(g)); /* the caller still has to send HELLO */
    buffer_close(&l->a->out);
    l->a->unsent = 1;
    assert_false(gateway_is_busy(g));
    l->a->unsent = 0;
    assert_true(gateway_is_busy(g));
    buffer_close(gateway_carrier_output(l->a));
    g->waiting_is_due = true;
    assert_false(gateway_is_busy(g));
    gateway_carrier_close(l->a, l->now, nullptr);
    assert_true(gateway_is_busy(g)); /* a tunnel has ended */
}

LOBBY_TEST(gateway_fills_no_carrier_whose_bytes_do_not_leave)
{
    lobby_lead(l, l->a);
    buffer_close(&l->a->out);
    lobby_client(l, "PING\n");
    l->a->unsent = GREETING_UNSENT_BYTES;
    assert_int_equal(buffer_size(gateway_carrier_output(l->a)), 0);
}

LOBBY_TEST(gateway_frees_only_a_large_and_empty_buffer_of_output_at_a_tick)
{
    lobby_lead(l, l->a);
    struct gateway_client *client = lobby_client(l, "PING\n");
    reply(l, client, 1000);
    lobby_pass(l, NODE_TICK_MS);
    assert_int_equal(buffer_size(&client->out), 1000);
    buffer_consume(&client->out, 1000);
    lobby_pass(l, NODE_TICK_MS);
    assert_int_equal(client->out.capacity, 0);
}
