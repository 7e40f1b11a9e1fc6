/* The leader's end of a gateway's connection. */
#include "rig.h"
#include "unit.h"

#include "kv/client/carriers.h"

#include <inttypes.h>
#include <stdio.h>

static struct node *start(struct rig *r, void **state)
{
    rig_start_nodes(*state);
    rig_open(r, *state, 1);
    rig_settle(r);
    return r->pair->nodes[0].node;
}

/* The newest guest. */
static struct route *guest_of(struct node *n)
{
    return container_of(n->clients.routes.prev, struct route, all);
}

PAIR_TEST(1, carrier_sends_a_reply_in_the_turn_of_its_request)
{
    struct rig r;
    start(&r, state);
    rig_send(&r, 0, "PING\n");
    rig_turn(&r);
    assert_int_equal(buffer_size(&r.apps[0].client.passage.tunnel->in), strlen("+PONG\n"));
    rig_close(&r);
}

PAIR_TEST(3, carrier_holds_the_reply_of_a_guest_until_it_is_confirmed)
{
    struct rig r;
    start(&r, state);
    pair_cut(r.pair, 0, 1);
    pair_cut(r.pair, 0, 2);
    assert_string_equal(rig_ask(&r, 0, "INCR n\n"), "");
    pair_heal(r.pair, 0, 2);
    rig_run(&r, 2 * NODE_TICK_MS);
    assert_string_equal(rig_wait(&r, 0), "1\n");
    rig_close(&r);
}

PAIR_TEST(3, carrier_begins_only_when_a_quorum_has_confirmed_the_leader)
{
    struct rig r;
    struct pair *p = *state;
    rig_start_nodes(p);
    pair_cut(p, 0, 1);
    pair_cut(p, 0, 2);
    rig_open(&r, p, 1);
    rig_run(&r, 500);
    assert_int_equal(r.gateway->counts.leaders, 0);
    rig_close(&r);
}

PAIR_TEST(3, carrier_moves_the_position_of_a_blocked_guest_and_of_new_ones)
{
    struct rig r;
    struct node *n = start(&r, state);
    rig_ask(&r, 0, "BLPOP jobs 0\n");
    rig_ask(&r, 1, "SET k v\n");
    rig_run(&r, 3 * NODE_TICK_MS);
    assert_true(oplog_is_same(r.apps[0].client.passage.tunnel->progress, n->replica.log.merged));
    assert_true(oplog_is_same(r.gateway->committed, n->replica.log.merged));
    rig_close(&r);
}

PAIR_TEST(3, carrier_brings_the_last_replies_and_final_checkpoints_before_its_node_stops)
{
    struct rig r;
    struct node *n = start(&r, state);
    rig_ask(&r, 0, "BLPOP jobs 0\n");
    rig_send(&r, 1, "INCR n\n");
    rig_turn(&r);
    node_begin_stop(n, pair_now(r.pair, 0));
    for (int turn = 0; !node_has_handed_over(n, pair_now(r.pair, 0)); turn++) {
        assert_true(turn < 100);
        rig_turn(&r);
    }
    assert_true(list_is_empty(&n->clients.carriers));
    rig_stop(&r, 0);
    rig_run(&r, 500);
    assert_string_equal(rig_wait(&r, 1), "1\n");
    assert_int_equal(r.apps[0].client.passage.repeated, 0); /* nothing was in doubt */
    rig_ask(&r, 1, "RPUSH jobs first\n");
    assert_non_null(strstr(rig_wait(&r, 0), "first"));
    rig_close(&r);
}

PAIR_TEST(1, carrier_of_a_silent_gateway_ends_and_takes_no_item)
{
    struct rig r;
    start(&r, state);
    rig_ask(&r, 0, "BLPOP jobs 0\n");
    r.stalled[0] = true;
    rig_run(&r, 2000);
    pair_command(r.pair, 0, "RPUSH jobs first");
    assert_string_equal(pair_command(r.pair, 0, "LLEN jobs"), "1");
    rig_close(&r);
}

PAIR_TEST(1, carrier_outlasts_a_series_of_long_turns)
{
    struct rig r;
    start(&r, state);
    for (int turn = 0; turn < 3; turn++) {
        r.stalled[0] = r.is_frozen = true;
        rig_run(&r, 3000);
        pair_tick(r.pair); /* before it has read what the gateway has sent meanwhile */
        r.stalled[0] = false;
        rig_settle(&r);
    }
    assert_int_equal(r.gateway->counts.leaders, 1);
    rig_close(&r);
}

PAIR_TEST(1, carrier_outlasts_the_idle_timeout_and_a_kill_of_normal_clients)
{
    struct rig r;
    struct node *n = start(&r, state);
    rig_ask(&r, 0, "PING\n");
    assert_string_equal(rig_ask(&r, 1, "CLIENT KILL TYPE normal\n"),
                        "2\n"); /* with pair_command's */
    assert_false(r.apps[0].is_open);
    assert_non_null(strstr(rig_ask(&r, 1, "INFO clients\n"), "connected_clients:1\n"));
    n->replica.config.idle_timeout_s = 1;
    rig_run(&r, 3000);
    assert_false(r.apps[1].is_open);
    assert_int_equal(r.gateway->counts.leaders, 1);
    rig_close(&r);
}

PAIR_TEST(1, carrier_outlasts_a_pause_and_the_limits_of_output)
{
    struct rig r;
    struct node *n = start(&r, state);
    n->replica.config.max_output_bytes = 1024;
    rig_ask(&r, 0, "SETRANGE large 700000 x\n");
    rig_ask(&r, 0, "CLIENT PAUSE 5000 ALL\n");
    rig_send(&r, 0, "GET large\nSTRLEN large\n");
    rig_run(&r, 6000);
    assert_true(buffer_size(&r.apps[0].got) > 700000);
    assert_int_equal(r.gateway->counts.leaders, 1);
    rig_close(&r);
}

PAIR_TEST(3, carrier_ends_at_a_kill_by_its_id_and_its_guests_resume)
{
    struct rig r;
    char kill[64];
    start(&r, state);
    rig_ask(&r, 0, "BLPOP jobs 0\n");
    snprintf(kill, sizeof kill, "CLIENT KILL ID %" PRIu64, rig_leader_wire(&r)->session.id);
    assert_string_equal(pair_command(r.pair, 0, kill), "1");
    rig_run(&r, 500);
    assert_int_equal(r.gateway->counts.leaders, 2);
    rig_ask(&r, 1, "RPUSH jobs first\n");
    assert_non_null(strstr(rig_wait(&r, 0), "first"));
    rig_close(&r);
}

PAIR_TEST(1, carrier_of_a_lone_node_takes_unanswered_input_with_it)
{
    struct rig r;
    start(&r, state);
    rig_ask(&r, 0, "BLPOP jobs 0\n");
    rig_leader_wire(&r)->is_lost = true;
    rig_run(&r, 2500);
    assert_int_equal(r.gateway->counts.resumes.closed[OBSTACLE_DOUBT], 1);
    rig_close(&r);
}

PAIR_TEST(1, carrier_needs_only_its_own_right_and_ends_without_it)
{
    struct rig r;
    struct pair *p = *state;
    char text[NOTICE_TEXT_BYTES];
    rig_start_nodes(p);
    assert_string_equal(pair_command(p, 0, "ACL SETUSER gw on >secret +gateway"), "OK");
    rig_open(&r, p, 1);
    r.gateway->config.user = "gw";
    r.gateway->config.password = "secret";
    assert_non_null(strstr(rig_ask(&r, 0, "ACL WHOAMI\n"), "default"));
    pair_command(p, 0, "ACL SETUSER gw +@all -@dangerous");
    rig_run(&r, 500);
    assert_false(gateway_is_healthy(r.gateway, p->now, text));
    assert_non_null(strstr(text, "+gateway"));
    pair_command(p, 0, "ACL SETUSER gw +gateway");
    rig_run(&r, 2500);
    assert_true(gateway_is_healthy(r.gateway, p->now, text));
    pair_command(p, 0, "ACL DELUSER gw");
    rig_run(&r, 1500);
    assert_false(gateway_is_healthy(r.gateway, p->now, text));
    assert_non_null(strstr(text, "wrong user name or password"));
    rig_close(&r);
}

PAIR_TEST(1, carrier_shows_its_guests_with_the_address_of_the_gateway)
{
    struct rig r;
    start(&r, state);
    assert_non_null(
        strstr(rig_ask(&r, 1, "CLIENT INFO\n"), " addr=" RIG_IP ":5001 laddr=10.0.0.1:6379 "));
    rig_close(&r);
}

PAIR_TEST(1, carrier_gives_the_same_number_of_two_gateways_different_ids)
{
    struct rig first, second;
    struct node *n = start(&first, state);
    rig_open(&second, first.pair, 1);
    rig_ask(&first, 0, "PING\n");
    uint64_t id = guest_of(n)->id;
    rig_ask(&second, 0, "PING\n");
    assert_int_equal(first.apps[0].client.passage.id, second.apps[0].client.passage.id);
    assert_int_not_equal(guest_of(n)->id, id);
    rig_close(&first);
    rig_close(&second);
}

PAIR_TEST(1, carrier_admits_no_guest_over_max_clients)
{
    struct rig r;
    struct node *n = start(&r, state);
    n->replica.config.max_clients = n->clients.session_count + 1;
    assert_string_equal(rig_ask(&r, 0, "PING\n"), "+PONG\n");
    assert_non_null(strstr(rig_ask(&r, 1, "PING\n"), "too many clients"));
    assert_false(r.apps[1].is_open);
    rig_close(&r);
}

PAIR_TEST(1, carrier_is_not_read_while_it_has_too_many_tunnels)
{
    struct rig r;
    start(&r, state);
    struct gateway_carrier *l = r.gateway->leader;
    struct session *s = &rig_leader_wire(&r)->session;
    s->unsent = GREETING_UNSENT_BYTES; /* the gateway takes no refusals */
    for (int opened = 0; session_wants_input(s); opened++) {
        assert_true(opened < 2000);
        struct tunnel *t = tunnel_open(&l->tunnels);
        t->owner = &r;
        tunnel_send(t);
        session_read(s, r.pair->now, buffer_bytes(gateway_carrier_output(l)));
        buffer_close(&l->out);
        t->owner = nullptr;
        node_turn(r.pair->nodes[0].node, r.pair->now);
    }
    rig_close(&r);
}

/* Opens a tunnel by hand, and closes it again. The gateway ignores what comes back for it. Returns the user of its guest. */
static const struct user *try_ticket(struct rig *r, struct bytes ticket)
{
    const uint64_t number = 1000000;
    const struct user *user = nullptr;
    struct buffer frame;
    while (r->gateway->leader == nullptr) /* the last ticket was malformed */
        rig_run(r, PAIR_STEP_MS);
    rig_settle(r);
    struct rig_wire *w = rig_leader_wire(r);
    struct node *n = r->pair->nodes[w->node].node;
    buffer_init(&frame, &r->pair->allocator.allocator);
    size_t begun = frame_begin(&frame);
    frame_put_u64(&frame, number);
    frame_put_u32(&frame, 0); /* no addresses */
    buffer_append(&frame, ticket);
    frame_end(&frame, begun, FRAME_TUNNEL_OPEN);
    session_read(&w->session, r->pair->now, buffer_bytes(&frame));
    rig_run(r, NODE_TICK_MS);
    if (!list_is_empty(&n->clients.routes) && guest_of(n)->tunnel != nullptr &&
        guest_of(n)->tunnel->number == number)
        user = guest_of(n)->session->user;
    buffer_close(&frame);
    begun = frame_begin(&frame);
    frame_put_u64(&frame, number);
    frame_put_u32(&frame, 0);
    frame_put_u16(&frame, 2); /* closes */
    frame_end(&frame, begun, FRAME_TUNNEL);
    if (w->has_session && session_is_carrier(&w->session))
        session_read(&w->session, r->pair->now, buffer_bytes(&frame));
    buffer_close(&frame);
    rig_settle(r);
    return user;
}

static bool has_text(struct bytes bytes, const char *text)
{
    for (size_t at = 0; at + strlen(text) <= bytes.size; at++) {
        if (memcmp(bytes.data + at, text, strlen(text)) == 0)
            return true;
    }
    return false;
}

PAIR_TEST(3, carrier_survives_any_wrong_byte_of_a_ticket_and_logs_in_only_with_the_password)
{
    struct rig r;
    struct buffer ticket;
    uint32_t logins = 0;
    start(&r, state);
    rig_ask(&r, 0, "ACL SETUSER app on >sesame ~* &* +@all\n");
    rig_ask(&r, 0, "AUTH app sesame\nSELECT 1\nCLIENT SETNAME n\nEVAL \"return 1\" 0\n");
    rig_ask(&r, 0, "HELLO 3\nSUBSCRIBE news\nPSUBSCRIBE n*\n");
    rig_send(&r, 0, "INCR n\r\nPUBLISH news hi\r\n");
    struct ticket shown = passage_ticket(&r.apps[0].client.passage, r.pair->now, 0);
    shown.resumes = true;
    buffer_init(&ticket, &r.pair->allocator.allocator);
    ticket_put(&ticket, &shown);
    rig_settle(&r);
    gateway_client_read_end(&r.apps[0].client);
    rig_settle(&r);
    rig_stop(&r, 0);
    rig_run(&r, 500);
    for (size_t at = 0; at < buffer_size(&ticket); at++) {
        for (unsigned flip = 1; flip <= 0x80; flip <<= 7) {
            ticket.data[at] ^= (uint8_t)flip;
            const struct user *user = try_ticket(&r, buffer_bytes(&ticket));
            bool is_logged_in = user != nullptr && bytes_equal(user->name, bytes_text("app"));
            assert_true(!is_logged_in || has_text(buffer_bytes(&ticket), "sesame"));
            logins += is_logged_in;
            ticket.data[at] ^= (uint8_t)flip;
        }
    }
    assert_true(logins > 0);
    buffer_close(&ticket);
    rig_close(&r);
}

PAIR_TEST(3, carrier_admits_no_ticket_of_another_term)
{
    struct rig r;
    struct buffer ticket;
    uint64_t term = start(&r, state)->mesh.election.term;
    rig_ask(&r, 0, "PING\n");
    struct ticket shown = passage_ticket(&r.apps[0].client.passage, r.pair->now, 0);
    shown.id++;
    buffer_init(&ticket, &r.pair->allocator.allocator);
    for (shown.term = term - 1; shown.term <= term + 1; shown.term++) {
        buffer_truncate(&ticket, 0);
        ticket_put(&ticket, &shown);
        assert_int_equal(try_ticket(&r, buffer_bytes(&ticket)) != nullptr, shown.term == term);
    }
    buffer_close(&ticket);
    rig_close(&r);
}
