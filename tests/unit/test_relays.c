/* A follower relays a gateway, which the test plays: "Relays" in docs/internals/failover.md. A leads. */
#include "scene.h"

#include "kv/client/carriers.h"
#include "kv/client/route.h"
#include "kv/peer/greeting.h"

#define ASKS_FOR_RELAY "*2\r\n$7\r\nGATEWAY\r\n$1\r\n2\r\n"

/* The gateway's end of a carrier. */
struct way {
    bool delegates; /* says its greeting */
    struct session *session; /* at the node that it has dialled */
    uint32_t node, heartbeats;
    struct buffer in, out;
    struct tunnels tunnels;
    bool is_held; /* its output stays on its way */
    bool has_yielded;
};

/* A gateway with one client. */
struct play {
    struct pair *pair;
    struct way ways[2];
    size_t way_count;
    struct list changed;
    struct resume_counts counts;
    struct passage client;
    struct buffer got;
};

static void play_open(struct play *g, struct pair *p)
{
    *g = (struct play){.pair = p};
    pair_add_disks(p);
    pair_start_with_leader(p);
    list_init(&g->changed);
    passage_init(&g->client, &p->wire_allocator, &g->counts, 1);
    buffer_init(&g->got, &p->wire_allocator);
}

static void play_close(struct play *g)
{
    passage_close(&g->client, true);
    buffer_close(&g->got);
    for (struct way *w = g->ways; w < g->ways + g->way_count; w++) {
        tunnels_cut_all(&w->tunnels);
        buffer_close(&w->in);
        buffer_close(&w->out);
    }
}

#define RELAY_TEST(nodes, name)                                                                    \
    static void name##_play(struct play *g);                                                       \
    PAIR_TEST(nodes, name)                                                                         \
    {                                                                                              \
        struct play g;                                                                             \
        play_open(&g, *state);                                                                     \
        name##_play(&g);                                                                           \
        play_close(&g);                                                                            \
    }                                                                                              \
    static void name##_play(struct play *g)

static struct node *node_at(const struct play *g, uint32_t node)
{
    return g->pair->nodes[node].node;
}

static void send_frames(struct play *g, struct way *w)
{
    while (tunnels_have_output(&w->tunnels))
        tunnels_step(&w->tunnels, 0);
    if (w->is_held)
        return;
    session_read(w->session, g->pair->now, buffer_bytes(&w->out));
    buffer_close(&w->out);
}

static void receive(struct play *g, struct way *w)
{
    struct buffer *out = node_reply(node_at(g, w->node), w->session, g->pair->now);
    buffer_append(&w->in, buffer_bytes(out));
    buffer_close(out);
}

static void read_frames(struct play *g, struct way *w)
{
    struct frame_reader payload;
    enum frame_type type;
    int outcome;
    receive(g, w);
    struct bytes rest = buffer_bytes(&w->in);
    while ((outcome = greeting_take_frame(&rest, &type, &payload)) > 0) {
        w->heartbeats += type == FRAME_HEARTBEAT;
        w->has_yielded |= type == FRAME_REFUSED;
        if (type == FRAME_TUNNEL)
            assert_int_equal(tunnels_read(&w->tunnels, &payload), 0);
    }
    assert_int_equal(outcome, 0);
    buffer_consume(&w->in, buffer_size(&w->in) - rest.size);
}

/* Returns the client's new replies. Borrowed until the next call. */
static const char *replies(struct play *g)
{
    buffer_truncate(&g->got, 0);
    for (int round = 0; round < 4; round++) {
        for (struct way *w = g->ways; w < g->ways + g->way_count; w++) {
            send_frames(g, w);
            pair_settle(g->pair);
            read_frames(g, w);
        }
        if (g->client.state == PASSAGE_OPEN)
            passage_receive(&g->client, g->pair->now, &g->got, true);
    }
    buffer_append(&g->got, bytes_of("", 1));
    return (const char *)buffer_bytes(&g->got).data;
}

static const char *ask(struct play *g, const char *text)
{
    assert_true(passage_send(&g->client, g->pair->now, bytes_text(text)));
    return replies(g);
}

/* Gets a welcome through this node, and moves the client there. HELLO has not left yet. */
static struct way *take_way(struct play *g, uint32_t node)
{
    static const uint8_t secret[GREETING_SECRET_BYTES];
    struct way *w = &g->ways[g->way_count++];
    *w = (struct way){.session = &visitor_new(g->pair, node)->session, .node = node};
    buffer_init(&w->in, &g->pair->wire_allocator);
    buffer_init(&w->out, &g->pair->wire_allocator);
    tunnels_init(&w->tunnels, &w->out, &g->changed, false);
    session_read(w->session, g->pair->now, bytes_text(ASKS_FOR_RELAY));
    for (int round = 0; round < 3; round++) {
        pair_settle(g->pair);
        receive(g, w);
    }
    assert_memory_equal(buffer_bytes(&w->in).data, "+OK\r\n", 5);
    struct greeting news;
    struct frame_reader payload = {.rest =
                                       bytes_after(buffer_bytes(&w->in), 5 + FRAME_HEADER_BYTES)};
    assert_true(greeting_read(&payload, &news));
    assert_int_equal(news.is_relayed, !election_is_leader(&node_at(g, node)->mesh.election));
    w->delegates = news.delegates;
    buffer_close(&w->in);
    greeting_put_frame(&w->out, FRAME_HELLO, bytes_of(secret, sizeof secret));
    assert_true(passage_open(&g->client, g->pair->now, &w->tunnels, news.term, news.committed));
    g->client.tunnel->owner = g;
    return w;
}

static void leave_way(struct play *g, struct way *w)
{
    tunnels_cut_all(&w->tunnels);
    passage_receive(&g->client, g->pair->now, &g->got, true);
}

static struct way *relay_through_b(struct play *g)
{
    struct way *w = take_way(g, B);
    assert_string_equal(ask(g, "PING\n"), "+PONG\n");
    return w;
}

static struct tunnel *relay_at_leader(const struct play *g)
{
    return pair_link(g->pair, A, B, LINK_SENDER)->tunnels.all;
}

/* --- who is relayed --------------------------------------------------------------------------- */

static void assert_sent_elsewhere(struct play *g, uint32_t node, const char *request)
{
    assert_memory_equal(visitor_ask(visitor_new(g->pair, node), request), "-ELSEWHERE", 10);
}

RELAY_TEST(3, relay_begins_only_for_a_gateway_that_asks_for_it)
{
    assert_sent_elsewhere(g, B, "*2\r\n$7\r\nGATEWAY\r\n$1\r\n1\r\n");
}

RELAY_TEST(3, relay_is_recommended_with_three_voters)
{
    assert_true(take_way(g, A)->delegates);
    leave_way(g, &g->ways[0]);
    assert_true(take_way(g, B)->delegates);
}

RELAY_TEST(3, relay_is_not_recommended_while_it_rests)
{
    node_at(g, B)->mesh.election.lateness.rests = LATE_NETWORK;
    assert_string_equal(visitor_ask(visitor_new(g->pair, A), "*1\r\n$6\r\nDBSIZE\r\n"), ":0\r\n");
    assert_false(take_way(g, B)->delegates);
}

RELAY_TEST(5, relay_is_not_recommended_with_five_voters)
{
    assert_false(take_way(g, A)->delegates);
    leave_way(g, &g->ways[0]);
    assert_false(take_way(g, B)->delegates);
}

RELAY_TEST(3, relay_that_stops_gives_its_gateway_a_limited_time)
{
    const struct session *s = relay_through_b(g)->session;
    struct moment now = g->pair->now;
    node_begin_stop(node_at(g, B), now);
    pair_run(g->pair, 2 * (uint64_t)NODE_TICK_MS);
    assert_true(carrier_relay_stops(((struct route *)relay_at_leader(g)->owner)->session));
    assert_true(carrier_is_moving_away(s, now));
    now.mono_ms += node_at(g, B)->replica.config.leader_timeout_ms / 2;
    assert_false(carrier_is_moving_away(s, now));
}

RELAY_TEST(3, relay_takes_no_carrier_inside_a_carrier)
{
    relay_through_b(g);
    assert_memory_equal(ask(g, ASKS_FOR_RELAY), "-ELSEWHERE", 10);
}

RELAY_TEST(3, relay_of_a_late_follower_ends_and_does_not_begin_again)
{
    struct way *w = relay_through_b(g);
    pair_link(g->pair, A, B, LINK_SENDER)->vote.slow_ms =
        node_at(g, A)->replica.config.leader_timeout_ms;
    carriers_tick(&node_at(g, A)->clients, g->pair->now);
    replies(g);
    assert_true(session_finished(w->session));
    assert_sent_elsewhere(g, B, ASKS_FOR_RELAY);
    leave_way(g, w);
    take_way(g, C);
    assert_string_equal(ask(g, "PING\n"), "+PONG\n");
}

/* --- replies ---------------------------------------------------------------------------------- */

/* A runs the request, and then hears no more. Its reply is on its way to B. */
static void ask_one_way(struct play *g, const char *request)
{
    pair_cut(g->pair, A, C);
    g->pair->stalled[A][B] = true;
    assert_string_equal(ask(g, request), "");
    g->pair->stalled[B][A] = true;
    g->pair->stalled[A][B] = false;
}

RELAY_TEST(3, relay_holds_a_reply_until_the_follower_has_stored_its_entry)
{
    relay_through_b(g);
    ask_one_way(g, "SET k v\n");
    g->pair->nodes[B].disk_hangs = true;
    assert_string_equal(replies(g), "");
    g->pair->nodes[B].disk_hangs = false;
    assert_string_equal(replies(g), "OK\n");
}

RELAY_TEST(3, relay_holds_a_short_reply_that_overtakes_its_large_entry)
{
    struct way *w = relay_through_b(g);
    const char *script =
        "EVAL \"for i = 1, 16 do redis.call('SET', i, ('x'):rep(500001)) end\" 0\n";
    assert_true(passage_send(&g->client, g->pair->now, bytes_text(script)));
    send_frames(g, w);
    for (int turn = 0; buffer_size(&g->client.tunnel->in) == 0; turn++) {
        assert_true(turn < 1000);
        pair_turn(g->pair);
        read_frames(g, w);
    }
    pair_cut_power(g->pair, A);
    pair_run(g->pair, 5000);
    assert_string_equal(visitor_ask(visitor_new(g->pair, B), "STRLEN 8\n"), "500001\n");
}

RELAY_TEST(3, relay_drops_a_read_after_the_follower_has_promised_a_later_term)
{
    struct way *w = relay_through_b(g);
    ask_one_way(g, "EXISTS k\n");
    assert_int_equal(replica_promise(&node_at(g, B)->replica,
                                     g->client.term + (UINT64_C(1) << OPLOG_RANDOM_BITS)),
                     0);
    assert_string_equal(replies(g), "");
    assert_true(session_finished(w->session));
}

RELAY_TEST(5, relay_of_five_voters_gets_a_reply_only_after_a_quorum)
{
    relay_through_b(g);
    for (uint32_t node = C; node <= E; node++)
        pair_cut(g->pair, A, node);
    assert_string_equal(ask(g, "INCR n\n"), "");
    pair_heal(g->pair, A, E);
    pair_run(g->pair, UINT64_C(2) * NODE_TICK_MS);
    assert_string_equal(replies(g), "1\n");
}

RELAY_TEST(3, relay_gets_a_reply_in_the_turn_of_its_request)
{
    struct way *w = relay_through_b(g);
    assert_true(passage_send(&g->client, g->pair->now, bytes_text("PING\n")));
    send_frames(g, w);
    for (int step = 0; step < 2; step++)
        pair_deliver(g->pair);
    node_turn(node_at(g, A), g->pair->now);
    assert_int_not_equal(buffer_size(&relay_at_leader(g)->out), 0);
}

/* --- the window, and signs of life ------------------------------------------------------------ */

RELAY_TEST(3, relay_has_room_for_the_windows_of_several_clients)
{
    struct way *w = relay_through_b(g);
    ask(g, "SETRANGE k 200000 x\n");
    for (int i = 0; i < 10; i++) {
        struct tunnel *t = tunnel_open(&w->tunnels);
        buffer_append_text(&t->out, "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n");
        tunnel_send(t);
    }
    send_frames(g, w);
    for (int turn = 0; turn < 100; turn++)
        pair_turn(g->pair);
    const struct tunnel *at_follower = w->session->route->passage.tunnel;
    assert_true(buffer_size(&w->session->out) + buffer_size(&at_follower->in) > 2000000);
    assert_true(at_follower->room > TUNNEL_WINDOW_BYTES);
}

RELAY_TEST(3, relay_flag_of_a_gateway_widens_no_window)
{
    relay_through_b(g);
    g->client.tunnel->is_relay = true;
    ask(g, "PING\n");
    const struct route *guest = container_of(node_at(g, A)->clients.routes.prev, struct route, all);
    assert_true(guest->tunnel->room <= TUNNEL_WINDOW_BYTES);
}

static void say_busy(struct play *g, enum link_role role)
{
    greeting_put_frame(&pair_link(g->pair, A, B, role)->out, FRAME_BUSY, bytes_of(nullptr, 0));
    assert_string_equal(replies(g), "");
}

RELAY_TEST(3, relay_passes_on_the_signs_of_life_of_a_busy_leader)
{
    struct way *w = relay_through_b(g);
    struct visitor *other = visitor_new(g->pair, B);
    visitor_ask(other, "PING\n");
    say_busy(g, LINK_SENDER);
    say_busy(g, LINK_RECEIVER);
    assert_int_equal(w->heartbeats, 2);
    assert_int_equal(buffer_size(&other->session.out), 0);
}

/* Only so many bytes of the reply leave the leader. */
static void ask_with_room(struct play *g, const char *request, size_t room)
{
    relay_at_leader(g)->room = room;
    g->ways[0].session->route->passage.tunnel->taken = 0;
    assert_string_equal(ask(g, request), "");
}

static void make_room(struct play *g)
{
    relay_at_leader(g)->room = TUNNEL_WINDOW_BYTES;
    tunnel_send(relay_at_leader(g));
}

RELAY_TEST(3, relay_puts_no_sign_of_life_into_a_frame)
{
    relay_through_b(g);
    ask_with_room(g, "PING\n", 20);
    say_busy(g, LINK_SENDER);
    make_room(g);
    assert_string_equal(replies(g), "+PONG\n");
}

/* --- the end of a relay ----------------------------------------------------------------------- */

RELAY_TEST(3, relay_is_no_client_that_the_follower_resumes_or_counts)
{
    struct way *w = relay_through_b(g);
    const struct passage *p = &w->session->route->passage;
    assert_int_equal(p->last.point.obstacle, OBSTACLE_STATE);
    assert_int_equal(buffer_size(&p->kept), 0);
    assert_int_equal(node_at(g, B)->replica.counters.forwarded, 1);
    pair_reset(g->pair, A, B);
    replies(g);
    assert_true(session_finished(w->session));
    assert_true(list_is_empty(&node_at(g, A)->clients.carriers));
    assert_int_equal(node_at(g, B)->clients.resumes.closed[OBSTACLE_STATE], 0);
}

/* The gateway changes its way while a write is still on the old one. Returns the replies until that write arrives. */
static const char *overtake(struct play *g, uint32_t node)
{
    g->ways[0].is_held = true;
    ask(g, "INCR n\n");
    leave_way(g, &g->ways[0]);
    take_way(g, node);
    const char *early = replies(g);
    g->ways[0].is_held = false;
    return early;
}

static void assert_one_write(struct play *g)
{
    replies(g);
    assert_string_equal(pair_command(g->pair, A, "GET n"), "1");
}

RELAY_TEST(3, relay_ends_with_the_hello_of_the_direct_way)
{
    relay_through_b(g);
    assert_string_equal(overtake(g, A), "1\n");
    assert_one_write(g);
    assert_true(session_finished(g->ways[0].session));
}

RELAY_TEST(3, relay_ends_the_direct_way_with_its_hello)
{
    take_way(g, A);
    ask(g, "PING\n");
    assert_string_equal(overtake(g, B), "1\n");
    assert_one_write(g);
    assert_true(session_finished(g->ways[0].session));
}

RELAY_TEST(3, relay_without_a_hello_delays_the_fence_of_the_direct_way)
{
    take_way(g, B);
    assert_string_equal(overtake(g, A), "");
    assert_one_write(g);
}

static void clog_with_heartbeat(struct play *g)
{
    relay_at_leader(g)->room = 0;
    carriers_tick(&node_at(g, A)->clients, g->pair->now);
    replies(g);
}

static void assert_whole_handover(struct play *g)
{
    struct way *w = &g->ways[0];
    ask_with_room(g, "INCR n\n", 0);
    node_begin_stop(node_at(g, A), g->pair->now);
    replies(g);
    assert_true(election_is_leader(&node_at(g, A)->mesh.election));
    make_room(g);
    assert_string_equal(ask(g, "INCR n\n"), "1\n");
    pair_run(g->pair, UINT64_C(5) * NODE_TICK_MS);
    replies(g);
    assert_true(w->has_yielded && session_finished(w->session));
    assert_int_equal(g->client.repeated, 0);
    take_way(g, C);
    assert_string_equal(replies(g), "2\n");
}

RELAY_TEST(3, relay_brings_the_last_reply_and_a_final_checkpoint_in_a_handover)
{
    relay_through_b(g);
    assert_whole_handover(g);
}

RELAY_TEST(3, relay_delays_a_handover_for_a_reply_that_queues_behind_other_frames)
{
    relay_through_b(g);
    clog_with_heartbeat(g);
    assert_whole_handover(g);
}

static void fail_disks_of_followers(struct play *g)
{
    for (uint32_t node = B; node <= C; node++)
        g->pair->nodes[node].disk->dials.write_error_one_in = 1;
}

static void await_stall(struct play *g)
{
    pair_run(g->pair, UINT64_C(5) * NODE_TICK_MS);
    assert_true(node_at(g, A)->mesh.election.hides_tail);
}

static void assert_end_in_stall(struct play *g)
{
    fail_disks_of_followers(g);
    g->pair->stalled[A][B] = true; /* or B would report its disk before the delegation */
    ask_with_room(g, "SET k v\n", 0);
    g->pair->stalled[A][B] = false;
    await_stall(g);
    assert_true(list_is_empty(&node_at(g, A)->clients.carriers));
    make_room(g);
    assert_string_equal(replies(g), "");
}

RELAY_TEST(3, relay_ends_in_a_stall_if_a_reply_from_the_tail_has_not_left)
{
    relay_through_b(g);
    assert_end_in_stall(g);
}

RELAY_TEST(3, relay_ends_in_a_stall_if_such_a_reply_queues_behind_other_frames)
{
    relay_through_b(g);
    clog_with_heartbeat(g);
    assert_end_in_stall(g);
}

RELAY_TEST(3, relay_serves_reads_in_a_stall)
{
    relay_through_b(g);
    fail_disks_of_followers(g);
    visitor_ask(visitor_new(g->pair, A), "SET k v\n");
    await_stall(g);
    assert_string_equal(ask(g, "EXISTS k\n"), "0\n");
}
