/* The gateway finds the leader, and serves its clients like a leader port. The simulator checks it under faults. */
#include "rig.h"
#include "unit.h"

#include "kv/client/session.h"
#include "kv/peer/roles.h"

#define ALL_NODES 7u

static void start(struct rig *r, void **state, uint32_t nodes)
{
    rig_start_nodes(*state);
    rig_open(r, *state, nodes);
    rig_settle(r);
}

static void assert_health(const struct rig *r, bool is_healthy, const char *part)
{
    char text[NOTICE_TEXT_BYTES];
    bool is = gateway_is_healthy(r->gateway, r->pair->now, text);
    if (is != is_healthy || strstr(text, part) == nullptr)
        fail_msg("the health is %d: %s", is, text);
}

/* --- the way to the leader ------------------------------------------------------------------- */

PAIR_TEST(3, gateway_follows_the_hint_of_its_only_node_and_outlives_it)
{
    struct rig r;
    start(&r, state, 1u << 2);
    assert_health(&r, true, "10.0.0.1:6379");
    assert_string_equal(rig_ask(&r, 0, "INCR n\n"), "1\n");
    rig_stop(&r, 2);
    pair_start(r.pair, 2);
    rig_run(&r, 3000);
    r.stalled[2] = true;
    rig_stop(&r, 0);
    rig_run(&r, 500);
    assert_true(r.gateway->leader == nullptr || rig_leader_wire(&r)->node == 1);
    r.stalled[2] = false;
    rig_run(&r, 500);
    assert_string_equal(rig_ask(&r, 0, "INCR n\n"), "2\n");
    assert_int_equal(r.gateway->counts.resumes.resumed, 1);
    rig_close(&r);
}

PAIR_TEST(3, gateway_remembers_the_members_that_it_was_not_given)
{
    struct rig r;
    start(&r, state, 1u << 0);
    rig_ask(&r, 0, "INCR n\n");
    rig_stop(&r, 0);
    rig_run(&r, 500);
    assert_string_equal(rig_ask(&r, 0, "INCR n\n"), "2\n");
    assert_int_equal(r.gateway->counts.clients_opened, 1);
    rig_close(&r);
}

PAIR_TEST(3, gateway_with_a_leader_dials_no_more)
{
    struct rig r;
    start(&r, state, ALL_NODES);
    uint32_t dials = r.dials;
    rig_run(&r, 12000);
    assert_int_equal(r.dials, dials);
    assert_int_equal(r.gateway->counts.leaders, 1);
    rig_close(&r);
}

PAIR_TEST(3, gateway_leaves_a_silent_leader_as_soon_as_another_one_leads)
{
    struct rig r;
    struct pair *p = *state;
    start(&r, state, ALL_NODES);
    rig_ask(&r, 0, "PING\n");
    r.stalled[0] = true;
    pair_cut(p, 0, 1);
    pair_cut(p, 0, 2);
    while (!election_is_leader(&p->nodes[1].node->mesh.election) &&
           !election_is_leader(&p->nodes[2].node->mesh.election))
        rig_run(&r, PAIR_STEP_MS);
    rig_run(&r, PAIR_STEP_MS);
    assert_int_not_equal(rig_leader_wire(&r)->node, 0);
    assert_string_equal(rig_ask(&r, 0, "PING\n"), "+PONG\n");
    assert_int_equal(r.gateway->counts.clients_opened, 1);
    rig_close(&r);
}

PAIR_TEST(1, gateway_waits_for_a_leader_that_is_only_busy)
{
    struct rig r;
    start(&r, state, 1);
    rig_ask(&r, 0, "PING\n");
    r.stalled[0] = r.is_frozen = true;
    rig_send(&r, 0, "INCR n\n");
    rig_run(&r, 40000);
    r.stalled[0] = r.is_frozen = false;
    rig_run(&r, 3000);
    assert_string_equal(rig_wait(&r, 0), "1\n");
    assert_int_equal(r.gateway->counts.leaders, 1);
    rig_close(&r);
}

PAIR_TEST(3, gateway_waits_for_a_busy_leader_that_only_one_follower_has_lost)
{
    struct rig r;
    start(&r, state, ALL_NODES);
    rig_ask(&r, 0, "PING\n");
    pair_cut(r.pair, 0, 2);
    pair_cut(r.pair, 1, 2);
    rig_run(&r, 12000);
    r.stalled[0] = r.stalled[1] = r.is_frozen = true;
    rig_run(&r, r.gateway->election_ms - 1000);
    assert_non_null(r.gateway->leader);
    rig_run(&r, 4000); /* the other follower may be frozen */
    assert_null(r.gateway->leader);
    rig_close(&r);
}

PAIR_TEST(3, gateway_gives_up_a_silent_leader_that_has_no_majority_and_no_successor)
{
    struct rig r;
    start(&r, state, ALL_NODES);
    rig_ask(&r, 0, "BLPOP jobs 0\n");
    r.stalled[0] = true;
    pair_cut(r.pair, 0, 1);
    rig_stop(&r, 2);
    rig_run(&r, 15000);
    assert_false(r.apps[0].is_open);
    assert_health(&r, false, "no leader: ");
    rig_close(&r);
}

PAIR_TEST(1, gateway_replaces_a_lost_connection_to_its_only_node)
{
    struct rig r;
    start(&r, state, 1);
    rig_ask(&r, 0, "PING\n");
    rig_leader_wire(&r)->is_lost = true;
    rig_run(&r, 2500);
    assert_int_equal(r.gateway->counts.leaders, 2);
    assert_string_equal(rig_ask(&r, 0, "PING\n"), "+PONG\n");
    assert_int_equal(r.gateway->counts.clients_opened, 1);
    rig_close(&r);
}

PAIR_TEST(1, gateway_serves_a_lone_node_again_that_has_lost_all)
{
    struct rig r;
    start(&r, state, 1);
    rig_ask(&r, 0, "INCR n\n");
    rig_stop(&r, 0);
    rig_run(&r, 300);
    pair_start(r.pair, 0);
    rig_run(&r, 1000);
    assert_false(r.apps[0].is_open);
    assert_string_equal(rig_ask(&r, 1, "INCR n\n"), "1\n");
    rig_close(&r);
}

PAIR_TEST(3, gateway_keeps_its_clients_when_a_lone_node_gets_peers_and_dies)
{
    struct rig r;
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    p->size = 1;
    start(&r, state, 1);
    assert_int_equal(r.gateway->term, 0);
    rig_ask(&r, 0, "BLPOP jobs 0\n");
    for (p->size = 2; p->size <= 3; p->size++) {
        struct pair_node *n = &p->nodes[p->size - 1];
        n->config = p->nodes[0].config;
        n->config.name = n->name;
        n->config.advertise_host = n->host;
        n->peers = 1;
        pair_start(p, p->size - 1);
        rig_run(&r, 500);
        assert_string_equal(rig_ask(&r, p->size, "PING\n"), "+PONG\n");
    }
    p->size = 3;
    rig_run(&r, 5000);
    rig_stop(&r, 0);
    rig_run(&r, 500);
    assert_string_equal(rig_ask(&r, 2, "RPUSH jobs first\n"), "1\n");
    assert_non_null(strstr(rig_wait(&r, 0), "first"));
    assert_int_equal(r.gateway->counts.resumes.resumed, 3);
    rig_close(&r);
}

/* --- addresses that do not fit --------------------------------------------------------------- */

PAIR_TEST(2, gateway_never_goes_to_another_cluster_of_the_same_name)
{
    struct rig r;
    struct pair *p = *state;
    p->nodes[0].peers = p->nodes[1].peers = 0;
    start(&r, state, 3);
    assert_health(&r, true, "10.0.0.2:6379: it is of another cluster");
    rig_ask(&r, 0, "INCR n\n");
    rig_stop(&r, 0);
    rig_run(&r, 10000);
    assert_health(&r, false, "another cluster");
    assert_false(r.apps[0].is_open);
    assert_non_null(strstr(rig_ask(&r, 1, "INCR n\n"), "ERROR no leader: "));
    assert_string_equal(pair_command(p, 1, "EXISTS n"), "0");
    rig_close(&r);
}

PAIR_TEST(1, gateway_says_that_it_was_given_a_local_port)
{
    struct rig r;
    start(&r, state, 0);
    assert_true(gateway_add_address(r.gateway, "10.0.0.1", 8080));
    rig_settle(&r);
    assert_health(&r, false,
                  "this is a local port; give the gateway this node's leader port, 6379");
    rig_close(&r);
}

PAIR_TEST(1, gateway_says_that_a_server_lacks_its_command)
{
    struct rig r;
    start(&r, state, 0);
    command_index_rename(&r.pair->nodes[0].node->clients.commands, bytes_text("GATEWAY"), "");
    assert_true(gateway_add_address(r.gateway, "10.0.0.1", RIG_PORT));
    rig_settle(&r);
    assert_health(&r, false, "it does not know GATEWAY");
    rig_close(&r);
}

PAIR_TEST(1, gateway_that_others_can_reach_refuses_a_cluster_without_logins)
{
    struct rig r;
    start(&r, state, 0);
    r.gateway->config.needs_logins = true;
    assert_true(gateway_add_address(r.gateway, "10.0.0.1", RIG_PORT));
    rig_settle(&r);
    assert_health(&r, false, "its clients need no password");
    rig_close(&r);
}

/* --- clients --------------------------------------------------------------------------------- */

PAIR_TEST(3, gateway_tells_clients_in_their_protocol_why_there_is_no_leader)
{
    struct rig r;
    start(&r, state, ALL_NODES);
    rig_ask(&r, 2, "PING\n");
    rig_stop(&r, 0);
    rig_stop(&r, 1);
    rig_settle(&r);
    rig_send(&r, 0, "*1\r\n$4\r\nPING\r\n");
    rig_send(&r, 1, "PING\n");
    rig_run(&r, 500);
    assert_string_equal(rig_wait(&r, 0), "");
    rig_run(&r, 2000);
    assert_non_null(strstr(rig_wait(&r, 0), "-LOADING no leader: "));
    assert_non_null(strstr(rig_wait(&r, 1), "ERROR no leader: "));
    assert_string_equal(rig_wait(&r, 2), "");
    assert_true(r.apps[2].is_open);
    rig_run(&r, r.gateway->election_ms);
    assert_int_equal(r.gateway->client_count, 0);
    assert_int_equal(r.gateway->counts.resumes.closed[OBSTACLE_NO_LEADER], 1);
    rig_close(&r);
}

PAIR_TEST(1, gateway_does_not_send_the_write_of_a_client_that_has_gone)
{
    struct rig r;
    rig_start_nodes(*state);
    rig_open(&r, *state, 1);
    r.stalled[0] = true;
    rig_send(&r, 0, "SET gone 1\n");
    rig_send(&r, 1, "SET waits 1\n");
    gateway_client_read_end(&r.apps[1].client);
    rig_run(&r, 500);
    r.apps[0].has_gone = true;
    r.stalled[0] = false;
    assert_string_equal(rig_wait(&r, 1), "OK\n");
    assert_false(r.apps[1].is_open);
    assert_string_equal(pair_command(r.pair, 0, "EXISTS gone"), "0");
    rig_close(&r);
}

PAIR_TEST(1, gateway_follows_the_inline_setting_of_the_leader)
{
    struct rig r;
    ((struct pair *)*state)->nodes[0].config.inline_as_redis = true;
    start(&r, state, 1);
    assert_string_equal(rig_ask(&r, 0, "INCR n\r\n"), ":1\r\n");
    for (const char *at = SESSION_ASKS_FOR_LINES; *at != 0; at++)
        rig_ask(&r, 1, (char[]){*at, 0});
    assert_string_equal(rig_ask(&r, 1, "INCR n\n"), "2\n");
    rig_close(&r);
}

PAIR_TEST(1, gateway_passes_no_tls_handshake_to_a_parser)
{
    struct rig r;
    ((struct pair *)*state)->nodes[0].config.inline_as_redis = true;
    start(&r, state, 1);
    assert_int_equal(rig_ask(&r, 0, "\x16\x03\x01\r\nSET k v\r\n")[0], 0x15);
    assert_false(r.apps[0].is_open);
    assert_string_equal(rig_ask(&r, 1, "EXISTS k\r\n"), ":0\r\n");
    rig_close(&r);
}

PAIR_TEST(1, gateway_holds_little_for_a_client_that_does_not_read)
{
    struct rig r;
    start(&r, state, 1);
    rig_ask(&r, 0, "SETRANGE large 700000 x\n");
    r.apps[0].reads = false;
    rig_ask(&r, 0, "GET large\nGET large\nGET large\n");
    const struct gateway_client *c = &r.apps[0].client;
    assert_in_range(buffer_size(&c->out) + buffer_size(&c->passage.tunnel->in), TUNNEL_WINDOW_BYTES,
                    3 * TUNNEL_WINDOW_BYTES);
    assert_string_equal(rig_ask(&r, 1, "PING\n"), "+PONG\n");
    r.apps[0].reads = true;
    rig_settle(&r);
    assert_true(buffer_size(&r.apps[0].got) > 3 * 700000);
    rig_close(&r);
}

PAIR_TEST(1, gateway_refuses_a_client_over_its_own_limit)
{
    struct rig r;
    start(&r, state, 1);
    r.gateway->config.max_clients = 1;
    rig_ask(&r, 0, "PING\n");
    assert_string_equal(rig_ask(&r, 1, "*1\r\n"), "-ERR max number of clients reached\r\n");
    assert_int_equal(r.gateway->client_count, 1);
    rig_close(&r);
}

PAIR_TEST(1, gateway_answers_rightly_or_closes_whichever_allocation_fails)
{
    struct pair *p = *state;
    rig_start_nodes(p);
    bool has_failed = true;
    for (uint64_t n = 1; has_failed; n++) {
        struct rig r;
        rig_open(&r, p, 1);
        assert_non_null(buffer_reserve(&r.apps[0].got, 256));
        failing_allocator_arm(&p->allocator, n);
        rig_send(&r, 0, "ECHO hello\n");
        rig_run(&r, 100);
        has_failed = failing_allocator_disarm(&p->allocator);
        rig_run(&r, 100);
        const char *got = rig_wait(&r, 0);
        if (strstr(got, "hello") == nullptr && strstr(got, "ERROR") == nullptr)
            assert_true(has_failed && got[0] == 0 && !r.apps[0].is_open);
        rig_close(&r);
    }
}
