/* When a route waits for a leader, and when its replies and checkpoints leave: docs/internals/failover.md. */
#include "stage.h"

#include "kv/client/guests.h"
#include "kv/client/migration.h"

/* One turn of the real node. Returns true if the server would then look at the session. */
static bool turn_wakes(struct scene *s, struct visitor *v)
{
    list_remove(&v->session.ready);
    s->election->due = true;
    node_turn(s->node->node, s->pair->now);
    return !list_is_empty(&v->session.ready);
}

/* --- a client that waits for a leader --- */

PAIR_TEST(3, failover_rule_8_a_client_waits_for_the_election_and_little_of_it_is_read)
{
    static char line[PASSAGE_WAITING_BYTES];
    struct scene s = scene_of_candidate(state);
    struct visitor *v = scene_ask(&s, memset(line, ' ', sizeof line - 1));
    assert_false(turn_wakes(&s, v));
    assert_true(session_wants_input(&v->session));
    visitor_ask(v, " ");
    assert_false(session_wants_input(&v->session) || session_finished(&v->session));
}

PAIR_TEST(3, failover_rule_8_the_wait_for_a_leader_counts_from_the_first_byte)
{
    struct scene s = scene_of_candidate(state);
    struct visitor *v = scene_ask(&s, "PI");
    uint64_t began_ms = s.pair->now.mono_ms;
    pair_tick(s.pair);
    visitor_ask(v, "NG\n");
    assert_int_equal(v->session.route->waits_mono_ms, began_ms);
}

PAIR_TEST(3, failover_rule_8_a_waiting_client_goes_on_when_a_leader_appears)
{
    struct scene s = scene_of_candidate(state);
    struct visitor *v = scene_ask(&s, "PING\n");
    s.is_busy = true;
    scene_lead(&s, C, scene_term(&s, 1), s.start);
    assert_true(turn_wakes(&s, v));
    assert_int_equal(v->session.route->passage.state, PASSAGE_OPEN);
    assert_false(turn_wakes(&s, v));
}

PAIR_TEST(3, failover_rule_8_a_client_whose_input_was_lost_goes_to_no_leader)
{
    struct scene s = scene_of(state, B);
    struct visitor *v = visitor_new(s.pair, B);
    failing_allocator_arm(&s.pair->allocator, 1);
    session_read(&v->session, s.pair->now, bytes_text("INCR n\n"));
    assert_true(session_finished(&v->session));
    assert_int_equal(v->session.route->state, ROUTE_WAITS);
}

PAIR_TEST(3, failover_rule_8_a_client_that_leaves_without_a_word_gets_no_tunnel)
{
    struct scene s = scene_of(state, B);
    struct visitor *v = visitor_new(s.pair, B);
    session_read_end(&v->session, s.pair->now);
    assert_null(v->session.route->passage.tunnel);
}

PAIR_TEST(3, failover_rule_8_the_leader_learns_that_a_blocked_client_has_left)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    struct visitor *v = visitor_new(p, B);
    visitor_ask(v, "BLPOP jobs 0\n");
    session_read_end(&v->session, p->now);
    visitor_wait(v);
    assert_string_equal(visitor_ask(visitor_new(p, A), "RPUSH jobs one\nLLEN jobs\n"), "1\n1\n");
}

PAIR_TEST(3, failover_rule_8_a_node_that_stops_refuses_the_clients_that_it_reads_no_more)
{
    struct scene s = scene_of_candidate(state);
    struct visitor *v = scene_ask(&s, "PING\n"), *other = scene_ask(&s, "PING\n");
    session_stop_waiting(&v->session);
    scene_settle(&s);
    assert_string_equal(visitor_wait(v), "");
    election_resign(s.mesh, s.pair->now);
    scene_settle(&s);
    assert_non_null(strstr(visitor_wait(v), "no leader"));
    assert_string_equal(visitor_wait(other), "");
}

PAIR_TEST(3, failover_rule_8_a_leader_that_stops_lets_its_last_clients_wait_for_its_successor)
{
    struct scene s = scene_of(state, B);
    scene_campaign(&s, C, scene_term(&s, 1));
    struct visitor *v = scene_ask(&s, "PING\n");
    session_stop_waiting(&v->session);
    election_resign(s.mesh, s.pair->now);
    s.election->hands_over = true;
    scene_settle(&s);
    assert_string_equal(visitor_wait(v), "");
}

PAIR_TEST(3, failover_rule_8_a_refusal_has_the_clients_protocol_and_names_nodes_only_after_a_login)
{
    struct scene s = scene_of(state, B);
    pair_run(s.pair, 4000);
    struct visitor *stranger = visitor_new(s.pair, B), *user = visitor_new(s.pair, B);
    stranger->session.user = nullptr;
    assert_memory_equal(visitor_ask(stranger, "*1\r\n$4\r\nPING\r\n"), "-LOADING no leader", 18);
    assert_memory_equal(visitor_ask(user, "PING\n"), "ERROR ", 6);
    assert_true(user->got_bytes > stranger->got_bytes);
}

PAIR_TEST(3, failover_rule_1_a_node_reads_no_client_whose_tunnel_is_full)
{
    static char line[2 * TUNNEL_WINDOW_BYTES + 1];
    struct scene s = scene_of(state, B);
    struct visitor *v = scene_ask(&s, "PING\n");
    assert_true(session_wants_input(&v->session));
    visitor_ask(v, memset(line, ' ', sizeof line - 1));
    assert_false(session_wants_input(&v->session));
}

/* --- a client that has lost its leader --- */

/* B's client has sent INCR to A, and B has lost its tunnel and its leader. */
static struct visitor *cut_client(struct scene *s)
{
    struct visitor *v = scene_ask(s, "INCR n\n");
    scene_request(s, A, (struct vote_request){});
    tunnels_cut_all(&scene_link_from(s, A)->tunnels);
    scene_settle(s);
    assert_int_equal(v->session.route->passage.state, PASSAGE_CUT);
    return v;
}

PAIR_TEST(3, failover_rule_8_a_failed_client_stops_waiting_and_goes_to_no_leader)
{
    struct scene s = scene_of(state, B);
    struct visitor *passed = cut_client(&s);
    struct visitor *waiting = scene_ask(&s, "INCR n\n");
    passed->session.failed = waiting->session.failed = s.is_busy = true;
    scene_lead(&s, C, scene_term(&s, 1), s.start);
    scene_settle(&s);
    assert_null(scene_link_from(&s, C)->tunnels.all);
    assert_true(list_is_empty(&s.node->node->clients.routes_waiting));
}

static bool has_asked_to_end(void *owner, const struct session *s)
{
    return s == owner;
}

PAIR_TEST(3, failover_rule_8_an_entrance_takes_only_clients_that_are_still_there_to_the_next_leader)
{
    struct scene s = scene_of(state, B);
    struct clients *clients = &s.node->node->clients;
    struct visitor *killed = scene_ask(&s, "INCR n\n"), *gone = scene_ask(&s, "INCR n\n");
    struct visitor *ended = scene_ask(&s, "INCR n\n"), *there = cut_client(&s);
    session_read_end(&ended->session, s.pair->now);
    assert_true(session_finished(&ended->session));
    killed->session.killed = true;
    clients->host.owner = &gone->session;
    clients->host.has_ended = has_asked_to_end;
    scene_lead(&s, C, scene_term(&s, 1), s.start);
    assert_true(session_finished(&gone->session));
    assert_int_equal(clients->resumes.closed[OBSTACLE_ENDED], 3);
    assert_int_equal(there->session.route->passage.state, PASSAGE_OPEN);
}

PAIR_TEST(3, failover_rule_8_a_node_gives_up_soon_if_no_election_can_succeed)
{
    struct scene s = scene_of(state, B);
    struct visitor *v = cut_client(&s);
    pair_run(s.pair, 4000);
    assert_true(session_finished(&v->session));
    assert_int_equal(s.node->node->clients.resumes.closed[OBSTACLE_NO_LEADER], 1);
}

PAIR_TEST(3,
          failover_rule_8_a_node_that_has_lost_only_its_link_waits_while_the_leader_holds_its_log)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    struct visitor *v = visitor_new(p, B);
    visitor_ask(v, "PING\n");
    pair_cut(p, A, B);
    pair_reset(p, A, B);
    pair_run(p, replica_resume_ms(&p->nodes[A].node->replica) - 500);
    assert_false(session_finished(&v->session));
    pair_run(p, 1000);
    assert_true(session_finished(&v->session));
}

PAIR_TEST(3, failover_rule_1_a_new_tunnel_has_the_protocol_and_the_end_of_a_client_that_has_waited)
{
    struct scene s = scene_of_candidate(state);
    struct visitor *v = visitor_new(s.pair, B);
    v->session.form = REPLY_RESP2;
    visitor_ask(v, "PING\r\n");
    session_stop_waiting(&v->session);
    scene_lead(&s, C, scene_term(&s, 1), s.start);
    assert_bytes_are(buffer_bytes(&v->session.route->passage.kept), "*0\r\nPING\r\n");
    assert_true(v->session.route->passage.tunnel->ends);
}

/* --- replies and checkpoints --- */

/* Only the requests that the leader has sent so far are confirmed. */
static void confirm_once(struct stage *g, struct vote_answer votes[2])
{
    scene_send_vote(&g->s, B, votes[0]);
    scene_send_vote(&g->s, D, votes[1]);
}

static void note_votes(const struct stage *g, struct vote_answer votes[2])
{
    votes[0] = scene_next_vote(&g->s, B);
    votes[1] = scene_next_vote(&g->s, D);
    votes[0].kept = votes[1].kept = g->s.log->last;
}

STAGE_TEST(failover_rule_2_a_checkpoint_comes_with_its_replies_while_later_ones_wait)
{
    struct vote_answer votes[2];
    stage_send(g, "INCR a\n");
    note_votes(g, votes);
    stage_send(g, "INCR b\n");
    confirm_once(g, votes);
    assert_string_equal(stage_wait(g), "1\n");
    assert_int_equal(g->e.passage.last.point.input, strlen("PING\nINCR a\n"));
}

STAGE_TEST(failover_rule_2_the_leader_wakes_a_client_exactly_when_it_has_something_to_send)
{
    struct visitor *v = scene_ask(&g->s, "INCR a\n");
    v->reads = false;
    visitor_ask(v, "INCR b\n");
    assert_false(turn_wakes(&g->s, v));
    stage_commit(g);
    for (int left = 1; left >= 0; left--) {
        list_remove(&v->session.ready);
        struct buffer *out = route_output(&v->session, g->s.pair->now);
        assert_bytes_are(buffer_bytes(out), "1\n");
        buffer_close(out);
        assert_int_equal(!list_is_empty(&v->session.ready), left);
    }
    assert_true(list_is_empty(&v->session.route->waiting));
}

STAGE_TEST(failover_rule_2_a_confirmation_wakes_a_client_whose_socket_was_full)
{
    struct visitor *v = visitor_new(g->s.pair, A);
    v->reads = false;
    visitor_ask(v, "INCR n\n");
    g->s.is_busy = true;
    scene_acknowledge(&g->s, B);
    scene_acknowledge(&g->s, D);
    assert_true(turn_wakes(&g->s, v));
}

STAGE_TEST(failover_rule_2_a_reply_stays_confirmed_when_one_of_its_voters_is_gone)
{
    struct visitor *v = scene_ask(&g->s, "INCR a\n");
    v->reads = false;
    scene_acknowledge(&g->s, B);
    scene_acknowledge(&g->s, D);
    visitor_ask(v, "INCR b\n");
    scene_silence(&g->s, D);
    stage_wait(g);
    assert_true(scene_leads(&g->s));
    assert_true(g->s.election->confirmed < v->session.route->older.claim.round);
    v->reads = true;
    assert_string_equal(visitor_wait(v), "1\n");
}

/* A delegation needs room in the tunnel, so without a round the reply would stay unconfirmed. */
STAGE_TEST(failover_rule_2_a_reply_that_waits_for_room_in_its_tunnel_gets_a_round)
{
    struct link *entrance = scene_link_to(&g->s, C);
    g->e.flow = OUTPUT_IS_STUCK;
    stage_ask(g, "PING\n");
    entrance_send(&g->e, "PING\n");
    entrance_deliver(&g->e);
    guests_read_all(g->clients, g->s.pair->now);
    entrance->vote.is_pair = true; /* as with three voters */
    assert_true(
        election_may_delegate(entrance, &(struct election_claim){.written = g->s.log->last}));
    stage_commit(g);
    assert_true(stage_route(g)->newer.confirmed);
}

PAIR_TEST(3, failover_rule_2_an_entrance_asks_no_voter_about_the_replies_that_it_passes_on)
{
    pair_start_with_leader(*state);
    struct visitor *v = visitor_new(*state, B);
    v->reads = false;
    visitor_ask(v, "PING\n");
    assert_int_equal(v->session.route->newer.claim.round, 0);
}

STAGE_TEST(failover_rule_2_a_failed_session_sends_nothing_more)
{
    struct visitor *v = scene_ask(&g->s, "INCR n\n");
    stage_commit(g);
    v->session.failed = true;
    assert_int_equal(buffer_size(route_output(&v->session, g->s.pair->now)), 0);
}

STAGE_TEST(failover_rule_2_a_piece_of_a_reply_releases_no_unconfirmed_output_before_it)
{
    struct visitor *v = scene_ask(&g->s, "PING\n");
    struct session *s = &v->session;
    stage_commit(g);
    visitor_wait(v);
    session_read(s, g->s.pair->now, bytes_text("GET k\n"));
    route_extend_reply(s, 0, buffer_size(&s->out)); /* the command has not been claimed */
    assert_string_equal(visitor_wait(v), "");
    stage_commit(g);
    visitor_wait(v);

    buffer_append_text(&s->out, "message");
    route_extend_reply(s, 1, buffer_size(&s->out)); /* the first byte has not been claimed */
    assert_string_equal(visitor_wait(v), "");
}

STAGE_TEST(failover_rule_2_a_piece_of_a_reply_waits_for_the_beginning_of_that_reply)
{
    struct visitor *v = scene_ask(&g->s, "PING\n");
    stage_commit(g);
    visitor_wait(v);
    v->reads = false;
    visitor_ask(v, "INCR n\n");
    buffer_append_text(&v->session.out, "rest");
    route_extend_reply(&v->session, strlen("1\n"), strlen("rest"));
    v->reads = true;
    assert_string_equal(visitor_wait(v), "");
    stage_commit(g);
    assert_string_equal(visitor_wait(v), "1\nrest");
}

/* --- a leader that may not run commands for a while --- */

static void set_last_leaders_clock_ahead(struct stage *g, bool is_ahead)
{
    g->s.election->led_ms = is_ahead ? g->s.pair->now.wall_ms + 100 : 0;
}

STAGE_TEST(failover_rule_7_a_command_waits_in_silence_until_the_leader_may_run_it)
{
    set_last_leaders_clock_ahead(g, true);
    struct visitor *v = scene_ask(&g->s, "INCR n\n");
    assert_false(turn_wakes(&g->s, v));
    set_last_leaders_clock_ahead(g, false);
    assert_true(turn_wakes(&g->s, v));
    assert_false(v->session.waits_for_leader);
}

STAGE_TEST(failover_rule_12_a_blocked_command_gets_its_item_once_the_leader_may_run_it)
{
    stage_ask(g, "BLPOP jobs 0\n");
    set_last_leaders_clock_ahead(g, true);
    pair_command(g->s.pair, A, "RPUSH jobs one");
    assert_string_equal(stage_commit(g), "");
    set_last_leaders_clock_ahead(g, false);
    assert_string_equal(stage_commit(g), "2\njobs\none\n");
}

/* --- scripts --- */

static void make_script_late(struct stage *g)
{
    stage_begin_script(g);
    g->script_us += 1000 * g->s.replica->config.script_timeout_ms;
    stage_wait(g);
    assert_true(g->clients->script_is_late);
}

STAGE_TEST(failover_rule_2_busy_does_not_wait_for_the_end_of_the_script)
{
    make_script_late(g);
    assert_non_null(strstr(stage_ask(g, "GET k\n"), "script"));
}

STAGE_TEST(failover_rule_2_busy_releases_no_earlier_write_before_its_commit)
{
    struct visitor *v = visitor_new(g->s.pair, A);
    session_read(&v->session, g->s.pair->now, bytes_text("INCR n\n"));
    list_remove(&v->session.ready); /* the server has taken it, and its socket is full */
    make_script_late(g);
    session_read(&v->session, g->s.pair->now, bytes_text("GET k\n"));
    stage_commit(g);
    assert_int_equal(buffer_size(route_output(&v->session, g->s.pair->now)), 0);
}

/* The voters answer, and have no new entry. */
static void confirm_rounds_only(struct stage *g)
{
    for (int round = 0; round < 3; round++) {
        stage_wait(g);
        scene_vote(&g->s, B);
        scene_vote(&g->s, D);
    }
}

STAGE_TEST(failover_rule_2_busy_brings_no_checkpoint_after_an_unconfirmed_command_without_a_reply)
{
    stage_send(g, "CLIENT REPLY SKIP\nINCR n\n");
    make_script_late(g);
    entrance_send(&g->e, "GET k\n");
    confirm_rounds_only(g);
    stage_wait(g);
    assert_true(g->e.passage.output > strlen("+PONG\n"));
    assert_int_equal(g->e.passage.last.point.input, strlen("PING\n"));
}

STAGE_TEST(failover_rule_2_busy_releases_no_pending_reply_before_its_commit)
{
    struct moment now = g->s.pair->now;
    g->s.replica->config.min_acks = 4;
    g->s.replica->config.ack_timeout_ms = 1000;
    struct visitor *v = scene_ask(&g->s, "INCR n\nGET n\n");
    make_script_late(g);
    session_read(&v->session, now, bytes_text("GET k\n"));
    now.mono_ms += g->s.replica->config.ack_timeout_ms;
    session_release(&v->session, now);
    assert_false(session_is_waiting(&v->session));
    confirm_rounds_only(g);
    stage_wait(g);
    assert_int_equal(buffer_size(route_output(&v->session, now)), 0);
}

STAGE_TEST(failover_rule_4_busy_does_not_take_the_place_of_an_unconfirmed_reply)
{
    struct visitor *v = scene_ask(&g->s, "INCR n\n");
    make_script_late(g);
    session_read(&v->session, g->s.pair->now, bytes_text("GET k\n"));
    confirm_rounds_only(g);
    assert_true(v->session.route->newer.confirmed);
    stage_depose(g);
    assert_int_equal(buffer_size(route_output(&v->session, g->s.pair->now)), 0);
}

/* --- XREAD with $ --- */

#define XREAD "XREAD BLOCK 0 STREAMS s $\n"

STAGE_TEST(failover_rule_3_xread_can_resume_only_once_its_ids_are_confirmed)
{
    stage_send(g, XREAD);
    assert_int_equal(g->e.passage.last.point.obstacle, OBSTACLE_NEWEST_ENTRY);
    stage_commit(g);
    assert_int_equal(g->e.passage.last.point.obstacle, OBSTACLE_NONE);
}

STAGE_TEST(failover_rule_3_xread_may_get_its_entry_before_its_ids_are_confirmed)
{
    stage_send(g, XREAD);
    scene_ask(&g->s, "XADD s 1-1 k v\n");
    assert_non_null(strstr(stage_commit(g), "1-1"));
}

STAGE_TEST(failover_rule_3_the_ids_of_a_refused_xread_do_not_pass_to_the_next_one)
{
    stage_ask(g, XREAD);
    struct ticket ticket = stage_cut(g);
    stage_ask_beside(g, "XADD s 1-1 k v\nACL SETUSER default -xread\n");
    stage_show(g, ticket);
    assert_non_null(strstr(stage_commit(g), "xread"));
    stage_ask_beside(g, "ACL SETUSER default +xread\n");
    assert_string_equal(stage_ask(g, XREAD), "");
}

STAGE_TEST(failover_rule_3_the_ids_of_xread_outlast_its_wait_at_the_next_leader)
{
    stage_ask(g, XREAD);
    struct ticket ticket = stage_cut(g);
    stage_ask_beside(g, "XADD s 1-1 k v\n");
    pair_command(g->s.pair, A, "CLIENT PAUSE 50 ALL");
    stage_show(g, ticket);
    assert_string_equal(stage_commit(g), "");
    stage_tick(g);
    assert_non_null(strstr(stage_commit(g), "1-1"));
}

STAGE_TEST(failover_rule_3_the_ids_of_xread_outlast_a_read_without_a_command)
{
    struct buffer late;
    stage_ask(g, XREAD);
    struct ticket ticket = stage_cut(g);
    stage_ask_beside(g, "XADD s 1-1 k v\n");
    stage_show(g, ticket);
    struct tunnel *t = g->e.leader.carrier.all;
    buffer_init(&late, t->in.allocator);
    buffer_move(&late, &t->in); /* the ticket has arrived, and the input is still on its way */
    stage_commit(g);
    session_read(stage_route(g)->session, g->s.pair->now, bytes_of(nullptr, 0));
    buffer_move(&t->in, &late);
    buffer_close(&late);
    tunnel_note_change(t);
    assert_non_null(strstr(stage_commit(g), "1-1"));
}

/* --- shards --- */

/* The keys of its commands may have moved before the next leader queues them again. */
STAGE_TEST(failover_rule_3_a_transaction_in_a_shard_can_resume)
{
    struct shard_map *map = allocator_zalloc(g->s.replica->allocator, sizeof *map);
    shard_map_init_whole(map, "a");
    shard_map_seal(map);
    migration_use_file(g->clients, map, g->s.pair->now);
    stage_reconnect(g);
    assert_string_equal(stage_ask(g, "MULTI\n"), "OK\n");
    stage_ask(g, "INCR n\n");
    stage_resume(g);
    assert_string_equal(stage_ask(g, "EXEC\n"), "1\n1\n");
}
