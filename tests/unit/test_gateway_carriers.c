/* Which addresses a gateway dials, and what it makes of the answers. */
#include "lobby.h"

#include "kv/data/config.h"

#define NO_LEADER "-LOADING no leader: no quorum\r\n"

static struct gateway_carrier *last_carrier(const struct lobby *l)
{
    return &l->gateway->carriers[l->gateway->carrier_count - 1];
}

/* True if the gateway dials the carrier now. The other due dials begin, too. */
static bool dials(struct lobby *l, const struct gateway_carrier *c)
{
    bool is_dialled = false;
    for (struct gateway_carrier *next; (next = gateway_next_dial(l->gateway, l->now)) != nullptr;)
        is_dialled = is_dialled || next == c;
    return is_dialled;
}

static void name_place(struct lobby *l, size_t i, const char *host, uint16_t port)
{
    l->news.places[i].host = bytes_text(host);
    l->news.places[i].port = port;
    if (i == l->news.place_count)
        l->news.place_count++;
}

static void lead_and_fall_silent(struct lobby *l)
{
    lobby_lead(l, l->a);
    l->is_leader_silent = true;
    lobby_pass(l, LOBBY_TIMEOUT_MS / 2);
    assert_true(l->gateway->is_silent);
}

/* --- addresses --- */

LOBBY_TEST(gateway_takes_each_valid_address_once_up_to_its_limit)
{
    struct gateway *g = l->gateway;
    assert_false(gateway_add_address(g, "", 1));
    assert_false(gateway_add_address(g, "a", 0));
    assert_false(gateway_add_address(g, "a\nb", 1));
    assert_true(gateway_add_address(g, "10.0.0.1", LOBBY_PORT));
    for (uint16_t port = 1; port <= GATEWAY_ADDRESSES_MAX - 3; port++)
        assert_true(gateway_add_address(g, "10.0.0.1", port));
    assert_int_equal(g->carrier_count, GATEWAY_ADDRESSES_MAX);
    assert_false(gateway_add_address(g, "a", 1));
}

LOBBY_TEST(gateway_dials_a_place_only_while_the_leader_names_it)
{
    name_place(l, 3, "10.0.0.4", LOBBY_PORT);
    name_place(l, 4, "", LOBBY_PORT);
    name_place(l, 5, "10.0.0.5", 0);
    lobby_lead(l, l->a);
    lobby_greet(l, l->a);
    struct gateway_carrier *named = last_carrier(l);
    assert_int_equal(l->gateway->carrier_count, 4);
    assert_true(dials(l, named));
    lobby_hint(l, named);
    lobby_pass(l, 10000);
    assert_false(dials(l, named)); /* it has answered, and there is a leader */

    l->news.place_count = 3;
    name_place(l, 3, "10.0.0.4", 0);
    lobby_greet(l, l->a);
    lobby_break(l, l->a);
    assert_false(dials(l, named));
}

LOBBY_TEST(gateway_reuses_the_carrier_of_a_former_member_once_it_is_idle)
{
    name_place(l, 3, "10.0.0.4", LOBBY_PORT);
    lobby_lead(l, l->a);
    struct gateway_carrier *former = last_carrier(l);
    name_place(l, 3, "10.0.0.1", 1); /* the leader's host */
    lobby_greet(l, l->a);
    assert_int_equal(former->port, 1);

    lobby_connect(l, former);
    name_place(l, 3, "10.0.0.6", LOBBY_PORT);
    lobby_greet(l, l->a);
    assert_int_equal(former->port, 1);
    assert_string_equal(last_carrier(l)->host, "10.0.0.6");
}

LOBBY_TEST(gateway_with_a_full_table_leaves_new_places_out)
{
    lobby_lead(l, l->a);
    for (uint16_t port = 1; port <= GATEWAY_CARRIERS_MAX; port++) {
        name_place(l, 3, "10.0.0.4", port);
        lobby_greet(l, l->a);
        lobby_connect(l, last_carrier(l));
    }
    assert_int_equal(l->gateway->carrier_count, GATEWAY_CARRIERS_MAX);
    assert_false(gateway_add_address(l->gateway, "a", 1));
    l->is_leader_silent = true;
    lobby_pass(l, LOBBY_TIMEOUT_MS / 2); /* nor is there room for a twin */
    assert_true(l->gateway->is_silent);
}

/* --- dials --- */

static uint64_t pause_after_break(struct lobby *l, struct gateway_carrier *c)
{
    lobby_break(l, c);
    return c->due_mono_ms - l->now.mono_ms;
}

LOBBY_TEST(gateway_pauses_longer_after_each_failure_and_longest_after_a_misfit)
{
    assert_in_range(pause_after_break(l, l->a), 5, 10);
    for (int failures = 1; failures < 40; failures++)
        assert_in_range(pause_after_break(l, l->a), failures < 6 ? 10 : 200, 400);
    lobby_say(l, l->a, "-NOAUTH log in\r\n");
    assert_in_range(l->a->due_mono_ms - l->now.mono_ms, 1000, 2000);
}

LOBBY_TEST(gateway_asks_for_its_next_turn_at_its_first_dial_or_tick)
{
    lobby_connect(l, l->a);
    lobby_connect(l, l->c);
    lobby_break(l, l->b);
    assert_int_equal(gateway_tick(l->gateway, l->now), l->b->due_mono_ms);
    lobby_connect(l, l->b);
    uint64_t tick_ms = l->now.mono_ms + NODE_TICK_MS;
    l->now.mono_ms++;
    assert_int_equal(gateway_tick(l->gateway, l->now), tick_ms);
}

static uint64_t ms_until_idle(struct lobby *l, const struct gateway_carrier *c)
{
    uint64_t began_ms = l->now.mono_ms;
    while (c->state != GATEWAY_CARRIER_IDLE && l->now.mono_ms - began_ms < 60000)
        lobby_pass(l, NODE_TICK_MS);
    return l->now.mono_ms - began_ms;
}

LOBBY_TEST(gateway_gives_up_a_dial_and_gives_every_fourth_one_more_time)
{
    for (int dial = 1; dial <= 4; dial++) {
        lobby_pass(l, 400);
        assert_true(dials(l, l->a));
        assert_int_equal(ms_until_idle(l, l->a), dial == 4 ? 8000 : 2000);
    }
}

LOBBY_TEST(gateway_gives_up_a_node_that_does_not_answer_or_does_not_finish_its_term)
{
    lobby_connect(l, l->a);
    assert_int_equal(ms_until_idle(l, l->a), 2 * LOBBY_ELECTION_MS + LOBBY_TIMEOUT_MS);
    lobby_lead(l, l->a);
    lobby_send_frame(l, l->a, FRAME_REFUSED, bytes_of(nullptr, 0));
    assert_int_equal(ms_until_idle(l, l->a), LOBBY_TIMEOUT_MS);
}

LOBBY_TEST(gateway_with_a_leader_probes_only_the_addresses_that_it_is_unsure_of)
{
    l->news.place_count = 2; /* c may be an alias */
    lobby_lead(l, l->a);
    assert_true(dials(l, l->b));
    lobby_hint(l, l->b);
    lobby_hint(l, l->c);
    lobby_pass(l, 10000);
    assert_null(gateway_next_dial(l->gateway, l->now));

    l->news.place_count = 1;
    lobby_greet(l, l->a);
    assert_true(dials(l, l->b));
    lobby_break(l, l->b);
    l->news.place_count = 2;
    lobby_greet(l, l->a);
    lobby_pass(l, 10000);
    assert_true(dials(l, l->b)); /* a member that has not answered */
    lobby_hint(l, l->b);
    lobby_pass(l, 10000);
    assert_false(dials(l, l->b));
}

LOBBY_TEST(gateway_ends_its_pauses_when_it_loses_its_leader)
{
    lobby_lead(l, l->a);
    lobby_break(l, l->b);
    lobby_say(l, l->c, NO_LEADER);
    lobby_break(l, l->a);
    gateway_carrier_close(l->c, l->now, nullptr);
    assert_int_equal(l->b->due_mono_ms + l->c->due_mono_ms, 0);
}

LOBBY_TEST(gateway_ends_its_pauses_once_for_each_new_term_and_keeps_its_attempts)
{
    lobby_connect(l, l->c);
    for (int hints = 1; hints <= 2; hints++) {
        lobby_break(l, l->a);
        lobby_hint(l, l->b);
        assert_int_equal(dials(l, l->a), hints == 1);
    }
    lobby_pass(l, NODE_TICK_MS);
    assert_int_equal(l->c->state, GATEWAY_CARRIER_ASKS);
}

LOBBY_TEST(gateway_logs_in_as_the_default_user_unless_it_has_another)
{
    l->gateway->config.password = "secret";
    lobby_connect(l, l->a);
    assert_memory_equal(l->a->out.data, "*3\r\n$4\r\nAUTH\r\n$7\r\ndefault\r\n", 27);
}

/* --- answers --- */

LOBBY_TEST(gateway_reads_an_answer_in_pieces_and_keeps_only_printable_text)
{
    static char endless[3000];
    lobby_say(l, l->a, "-ERR a\t\x80");
    lobby_say(l, l->a, "z\n-ERR more\n");
    assert_string_equal(l->a->problem, "a??z");

    memset(endless, '-', sizeof endless - 1);
    lobby_say(l, l->a, endless);
    assert_int_equal(strlen(l->a->problem), GATEWAY_TEXT_BYTES - 1);
    lobby_say(l, l->a, "\n");
    assert_string_equal(l->a->problem, "it does not answer like a leader port");
}

LOBBY_TEST(gateway_with_a_token_asks_for_a_new_one_only_after_a_wrong_password)
{
    l->gateway->config.has_token = true;
    lobby_say(l, l->a, "-WRONGPASS no\r\n");
    lobby_say(l, l->b, "-NOPERM no\r\n");
    assert_non_null(strstr(l->a->problem, "new token"));
    assert_null(strstr(l->b->problem, "new token"));
}

LOBBY_TEST(gateway_warns_only_of_a_misfit)
{
    lobby_break(l, l->a);
    assert_int_equal(unit_notices(&l->gateway->notices, "10.0.0.1:6379: connection reset"), 1);
    lobby_break(l, l->a);
    assert_int_equal(unit_notices(&l->gateway->notices, "cannot use"), 0);
    lobby_say(l, l->a, "-NOAUTH log in\r\n");
    assert_int_equal(unit_notices(&l->gateway->notices, "cannot use"), 1);
    lobby_lead(l, l->b);
    gateway_carrier_close(l->b, l->now, nullptr);
    assert_int_equal(unit_notices(&l->gateway->notices, "the connection has ended"), 1);
}

LOBBY_TEST(gateway_opens_no_cluster_to_clients_without_the_login_or_tls_that_it_needs)
{
    for (unsigned i = 0; i < 4; i++) {
        bool first = (i & 1) != 0, second = (i & 2) != 0;
        lobby_reset(l);
        l->news.is_open = first;
        l->gateway->config.needs_logins = second;
        lobby_lead(l, l->a);
        assert_int_equal(l->gateway->leader == nullptr, first && second);

        lobby_reset(l);
        l->news.needs_tls = first;
        l->a->bypasses_tls = second;
        lobby_lead(l, l->a);
        assert_int_equal(l->gateway->leader == nullptr, first && second);
    }
}

LOBBY_TEST(gateway_ends_a_carrier_at_a_frame_that_is_malformed_or_out_of_place)
{
    static const enum frame_type types[] = {FRAME_MEMBERS, FRAME_HELLO, FRAME_PROGRESS};
    l->news.committed = (struct oplog_position){7, 5};
    for (size_t i = 0; i < sizeof types / sizeof *types; i++) {
        lobby_lead(l, l->a);
        lobby_send_frame(l, l->a, types[i], bytes_of(nullptr, 0));
        assert_string_equal(l->a->problem, "it sent a malformed frame");
        assert_int_equal(l->gateway->committed.stamp, 5);
    }
    lobby_say(l, l->b, "+OK\r\n");
    lobby_send_frame(l, l->b, FRAME_HEARTBEAT, bytes_of(nullptr, 0));
    assert_true(gateway_carrier_is_finished(l->b));
}

LOBBY_TEST(gateway_ends_a_carrier_whose_bytes_it_cannot_keep)
{
    failing_allocator_arm(&l->memory, 1);
    lobby_connect(l, l->a);
    assert_string_equal(l->a->problem, "out of memory");

    lobby_connect(l, l->b);
    failing_allocator_arm(&l->memory, 1);
    lobby_say(l, l->b, "+O");
    assert_string_equal(l->b->problem, "out of memory");
}

LOBBY_TEST(gateway_ignores_what_a_finished_carrier_still_brings)
{
    lobby_say(l, l->a, NO_LEADER);
    gateway_carrier_open(l->a, l->now);
    gateway_carrier_close(l->a, l->now, nullptr);
    gateway_carrier_read(l->a, l->now, bytes_text("-ERR late\r\n"));
    gateway_carrier_close(l->a, l->now, "again");
    assert_string_equal(l->a->problem, "no quorum");
}

/* --- other clusters --- */

static bool accepts_new_marks(struct lobby *l, struct gateway_carrier *c)
{
    l->news.marks[0]++;
    lobby_lead(l, c);
    return l->gateway->leader == c;
}

LOBBY_TEST(gateway_believes_in_a_new_start_only_without_a_leader_and_at_a_proven_address)
{
    name_place(l, 3, "10.0.0.4", LOBBY_PORT);
    lobby_hint(l, l->b);
    lobby_hint(l, l->c);
    struct gateway_carrier *named = last_carrier(l);
    lobby_hint(l, named);
    lobby_lead(l, l->a);
    l->news.term++;
    assert_false(accepts_new_marks(l, l->b));
    lobby_break(l, l->a);
    lobby_connect(l, l->a);
    lobby_break(l, l->a);
    assert_false(accepts_new_marks(l, named));
    assert_true(accepts_new_marks(l, l->c));
}

LOBBY_TEST(gateway_goes_to_no_cluster_of_another_name)
{
    lobby_lead(l, l->a);
    lobby_break(l, l->a);
    l->news.cluster = bytes_text("theirs");
    lobby_lead(l, l->a);
    assert_null(l->gateway->leader);
}

LOBBY_TEST(failover_rule_7_a_new_start_of_the_cluster_closes_only_the_clients_of_the_old_one)
{
    lobby_lead(l, l->a);
    struct gateway_client *old = lobby_client(l, "INCR n\n");
    l->is_leader_silent = true;
    lobby_pass(l, LOBBY_TIMEOUT_MS / 2);
    struct gateway_client *waiting = lobby_client(l, "PING\n");
    for (struct gateway_carrier *c = l->b; c <= l->c; c++) {
        lobby_connect(l, c);
        lobby_break(l, c);
    }
    assert_true(accepts_new_marks(l, last_carrier(l))); /* the twin of a */
    assert_true(gateway_client_is_finished(old));
    assert_int_equal(waiting->passage.state, PASSAGE_OPEN);
}

/* --- the leader --- */

LOBBY_TEST(gateway_learns_nothing_from_a_follower_of_its_leaders_term)
{
    lobby_lead(l, l->a);
    lobby_break(l, l->c);
    l->news.inline_as_redis = true;
    lobby_hint(l, l->b);
    assert_false(l->gateway->inline_as_redis);
    assert_int_not_equal(l->c->due_mono_ms, 0);
}

LOBBY_TEST(gateway_takes_only_tunnels_from_a_leader_whose_term_is_over)
{
    static const uint8_t progress[16] = {7, [8] = 9};
    lobby_lead(l, l->a);
    lobby_send_frame(l, l->a, FRAME_REFUSED, bytes_of(nullptr, 0));
    assert_int_equal(l->gateway->carrier_count, 3); /* without tunnels, it needs no twin */
    lobby_greet(l, l->a);
    lobby_send_frame(l, l->a, FRAME_PROGRESS, bytes_of(progress, sizeof progress));
    assert_true(l->gateway->leader == nullptr && l->gateway->committed.stamp == 0);
    lobby_send_frame(l, l->a, FRAME_REFUSED, bytes_of(nullptr, 0));
    assert_true(gateway_carrier_is_finished(l->a));
}

LOBBY_TEST(gateway_dials_its_last_leader_again_while_the_old_tunnels_drain)
{
    lobby_lead(l, l->a);
    lobby_client(l, "PING\n");
    lobby_send_frame(l, l->a, FRAME_REFUSED, bytes_of(nullptr, 0));
    assert_true(last_carrier(l) != l->a && dials(l, last_carrier(l)));
    assert_string_equal(last_carrier(l)->host, l->a->host);
}

/* The tunnel may have reached that leader too late to be closed by it. */
LOBBY_TEST(gateway_suspects_no_request_if_its_leader_has_stepped_down)
{
    lobby_lead(l, l->a);
    const struct gateway_client *client = lobby_client(l, "INCR n\n");
    lobby_send_frame(l, l->a, FRAME_REFUSED, bytes_of(nullptr, 0));
    lobby_break(l, l->a);
    assert_int_equal(client->passage.state, PASSAGE_CUT);
    assert_false(client->passage.was_lost);
}

/* Returns true if the gateway leaves its silent leader after the answer. NULL = the connection breaks. */
static bool leaves_after(struct lobby *l, bool is_twin, const char *answer)
{
    lobby_reset(l);
    lead_and_fall_silent(l);
    struct gateway_carrier *c = is_twin ? last_carrier(l) : l->b;
    if (answer == nullptr)
        lobby_break(l, c);
    else
        lobby_say(l, c, answer);
    lobby_pass(l, LOBBY_TIMEOUT_MS / 2);
    return l->gateway->leader == nullptr;
}

LOBBY_TEST(gateway_leaves_a_silent_leader_only_at_a_sign_that_it_is_not_just_busy)
{
    assert_true(leaves_after(l, true, nullptr));
    assert_true(leaves_after(l, true, "-BUSY script\r\n"));
    assert_true(leaves_after(l, false, NO_LEADER));
    assert_false(leaves_after(l, false, nullptr));
    assert_false(leaves_after(l, false, "-BUSY script\r\n"));
}

static bool sends_heartbeat(struct lobby *l)
{
    size_t before = buffer_size(&l->a->out);
    lobby_pass(l, NODE_TICK_MS);
    return buffer_size(&l->a->out) > before;
}

LOBBY_TEST(gateway_sends_a_heartbeat_each_eighth_of_the_timeout_unless_output_waits)
{
    lobby_lead(l, l->a);
    for (int tick = 1; tick <= 4; tick++) {
        buffer_close(&l->a->out);
        assert_int_equal(sends_heartbeat(l), tick % 2 == 0);
    }
    assert_false(sends_heartbeat(l) || sends_heartbeat(l));
}

/* --- health and warnings --- */

static const char *health(struct lobby *l)
{
    bool is_healthy = gateway_is_healthy(l->gateway, l->now, l->text);
    assert_int_equal(is_healthy, strncmp(l->text, "no leader", 9) != 0);
    return l->text;
}

LOBBY_TEST(gateway_without_a_leader_names_its_worst_problem)
{
    assert_string_equal(health(l), "no leader: no node has answered the gateway yet");
    lobby_break(l, l->c);
    assert_string_equal(health(l),
                        "no leader: the gateway cannot reach 10.0.0.3:6379: connection reset");
    lobby_say(l, l->b, NO_LEADER);
    assert_string_equal(health(l), "no leader: no quorum");
    lobby_say(l, l->a, "-ERR wrong\r\n");
    assert_string_equal(health(l), "no leader: the gateway cannot use 10.0.0.1:6379: wrong");
}

LOBBY_TEST(gateway_counts_the_problem_of_a_place_only_while_it_is_named)
{
    name_place(l, 3, "10.0.0.4", LOBBY_PORT);
    lobby_lead(l, l->a);
    lobby_say(l, last_carrier(l), "-ERR wrong\r\n");
    assert_non_null(strstr(health(l), "cannot use 10.0.0.4"));
    l->news.place_count = 3;
    lobby_greet(l, l->a);
    lobby_break(l, l->b);
    assert_string_equal(health(l), "the leader is at 10.0.0.1:6379");
}

LOBBY_TEST(gateway_remembers_only_the_misfit_of_a_given_address_that_has_never_answered)
{
    name_place(l, 3, "10.0.0.4", LOBBY_PORT);
    lobby_hint(l, l->b);
    lobby_say(l, l->b, "-ERR wrong\r\n");
    lobby_say(l, l->c, "-ERR wrong\r\n");
    lobby_say(l, last_carrier(l), "-ERR wrong\r\n");
    lobby_lead(l, l->a);
    assert_true(l->b->problem[0] == 0 && last_carrier(l)->problem[0] == 0);
    lobby_break(l, l->b);
    lobby_break(l, l->a);
    assert_string_equal(l->b->problem, "");
    assert_string_equal(l->c->problem, "wrong");
}

LOBBY_TEST(gateway_stays_healthy_with_a_silent_leader_for_the_time_of_an_election)
{
    lead_and_fall_silent(l);
    assert_string_equal(health(l), "the leader is at 10.0.0.1:6379");
    lobby_pass(l, LOBBY_ELECTION_MS - LOBBY_TIMEOUT_MS / 2);
    assert_string_equal(health(l),
                        "no leader: 10.0.0.1:6379 has led, but has been silent for 9000 ms");
}

static uint32_t warnings_within(struct lobby *l, uint64_t ms, const char *text)
{
    lobby_pass(l, ms);
    return unit_notices(&l->gateway->notices, text);
}

LOBBY_TEST(gateway_warns_once_when_it_begins_to_refuse_clients)
{
    assert_int_equal(warnings_within(l, LOBBY_ELECTION_MS - NODE_TICK_MS, "refuses clients"), 0);
    assert_int_equal(warnings_within(l, 1000, "refuses clients"), 1);
}

LOBBY_TEST(gateway_suspects_its_token_only_if_it_has_never_reached_a_node)
{
    enum { UNREACHED, NO_TOKEN, HAS_MET, NO_ATTEMPT, REFUSED, CASES };
    for (int c = 0; c < CASES; c++) {
        lobby_reset(l);
        l->gateway->config.has_token = c != NO_TOKEN;
        if (c == HAS_MET)
            lobby_hint(l, l->b);
        if (c == REFUSED)
            lobby_say(l, l->a, NO_LEADER);
        else if (c != NO_ATTEMPT)
            lobby_break(l, l->a);
        assert_int_equal(warnings_within(l, LOBBY_ELECTION_MS, "been replaced"), c == UNREACHED);
    }
}

/* --- outdated addresses --- */

/* a leads. The addresses of b and c do not answer, and the leader names these two in their place. */
static uint32_t warnings_after_replacement(struct lobby *l, const char *host, uint16_t port)
{
    lobby_reset(l);
    lobby_lead(l, l->a);
    name_place(l, 1, host, port);
    name_place(l, 2, host, port);
    lobby_greet(l, l->a);
    assert_int_equal(unit_notices(&l->gateway->notices, "no longer members"), 0);
    lobby_break(l, l->b);
    lobby_break(l, l->c);
    lobby_greet(l, l->a);
    lobby_greet(l, l->a);
    return unit_notices(&l->gateway->notices, "no longer members");
}

LOBBY_TEST(gateway_warns_once_if_most_given_addresses_are_no_members_and_no_aliases)
{
    assert_int_equal(warnings_after_replacement(l, "10.0.0.9", LOBBY_PORT), 1);
    assert_int_equal(warnings_after_replacement(l, "fd00::9", LOBBY_PORT), 1);
    assert_int_equal(warnings_after_replacement(l, "10.0.0.2", 1), 1);
    assert_int_equal(warnings_after_replacement(l, "10.0.0.2", LOBBY_PORT), 0);
    assert_int_equal(warnings_after_replacement(l, "10.0.0.2", 0), 0); /* it is down */
    assert_int_equal(warnings_after_replacement(l, "node9", LOBBY_PORT), 0);
}

static uint32_t outdated_after_dials(struct lobby *l)
{
    lobby_lead(l, l->a);
    lobby_break(l, l->b);
    lobby_break(l, l->c);
    lobby_greet(l, l->a);
    return l->gateway->outdated_count;
}

LOBBY_TEST(gateway_takes_no_address_for_outdated_that_the_leader_may_know_by_another)
{
    l->news.place_count = 1;
    name_place(l, 0, "10.0.9.1", LOBBY_PORT); /* all given addresses are forwarded ports */
    assert_int_equal(outdated_after_dials(l), 0);

    lobby_reset(l);
    for (size_t i = 1; i < GREETING_PLACES_MAX; i++) /* a full list may omit members */
        name_place(l, i, "10.0.0.9", LOBBY_PORT);
    assert_int_equal(outdated_after_dials(l), 0);

    lobby_reset(l);
    l->news.place_count = 1;
    lobby_hint(l, l->b); /* an alias that has answered once */
    assert_int_equal(outdated_after_dials(l), 1);
}

LOBBY_TEST(gateway_judges_no_address_by_a_dial_that_has_failed_without_a_leader)
{
    l->news.place_count = 1;
    lobby_break(l, l->b);
    lobby_lead(l, l->a);
    assert_int_equal(l->gateway->outdated_count, 0);
}

LOBBY_TEST(gateway_advises_a_new_token_for_outdated_addresses_only_if_it_has_one)
{
    for (uint32_t has_token = 0; has_token <= 1; has_token++) {
        lobby_reset(l);
        l->gateway->config.has_token = has_token;
        l->news.place_count = 1;
        assert_int_equal(outdated_after_dials(l), 2);
        assert_int_equal(unit_notices(&l->gateway->notices, "new token"), has_token);
    }
}
