/* What becomes of the connections of a leader that steps down or stalls: rule 4 of docs/internals/failover.md. */
#include "stage.h"

#include "kv/client/guests.h"

static const struct checkpoint *last_point(const struct stage *g)
{
    return &g->e.passage.last.point;
}

/* The leader has no turn. */
static void read_now(struct visitor *v, const char *text)
{
    session_read(&v->session, v->pair->now, bytes_text(text));
}

/* A client of the leader itself, whose first reply has left. */
static struct visitor *own_client(struct stage *g)
{
    struct visitor *v = scene_ask(&g->s, "PING\n");
    stage_commit(g);
    assert_string_equal(visitor_wait(v), "+PONG\n");
    return v;
}

/* --- guests --- */

STAGE_TEST(failover_rule_4_a_final_checkpoint_is_at_the_end_of_the_log)
{
    stage_ask_beside(g, "SET k v\n");
    struct oplog_position end = g->s.log->merged;
    stage_depose(g);
    stage_wait(g);
    assert_true(g->e.passage.has_yielded);
    assert_position_equal(last_point(g)->position, end);
}

/* Returns how much of the input the next leader must look for in its log. */
static uint64_t doubt_after_step_down(struct stage *g)
{
    stage_depose(g);
    g->e.flow = OUTPUT_ARRIVES;
    stage_wait(g);
    assert_int_equal(g->e.passage.state, PASSAGE_CUT);
    assert_true(g->e.passage.has_yielded);
    return g->e.passage.forwarded - last_point(g)->input;
}

STAGE_TEST(failover_rule_4_no_final_checkpoint_passes_an_unconfirmed_reply)
{
    stage_send(g, "INCR n\n");
    assert_int_equal(doubt_after_step_down(g), strlen("INCR n\n"));
}

STAGE_TEST(failover_rule_4_no_final_checkpoint_passes_an_unconfirmed_reply_in_a_full_tunnel)
{
    g->e.flow = OUTPUT_IS_STUCK;
    stage_ask(g, "PING\n");
    stage_send(g, "INCR n\n");
    assert_int_equal(doubt_after_step_down(g), strlen("INCR n\n"));
}

STAGE_TEST(failover_rule_4_no_final_checkpoint_passes_an_unconfirmed_command_without_a_reply)
{
    stage_ask(g, "CLIENT REPLY OFF\n");
    stage_send(g, "INCR n\n");
    assert_int_equal(doubt_after_step_down(g), strlen("INCR n\n"));
}

STAGE_TEST(failover_rule_4_confirmed_replies_leave_a_full_tunnel_before_the_final_checkpoint)
{
    g->e.flow = OUTPUT_IS_STUCK;
    stage_ask(g, "INCR n\n");
    stage_ask(g, "INCR n\n");
    stage_depose(g);
    g->e.flow = OUTPUT_ARRIVES;
    assert_string_equal(stage_wait(g), "1\n2\n");
    assert_int_equal(stage_cut(g).doubt_term, 0);
}

STAGE_TEST(failover_rule_4_a_ticket_that_still_waits_stays_in_doubt)
{
    stage_send(g, "INCR n\n");
    stage_show(g, stage_cut(g));
    stage_wait(g);
    assert_int_equal(doubt_after_step_down(g), strlen("INCR n\n"));
}

/* An entrance that sends no ticket is too old to read checkpoints. */
STAGE_TEST(failover_rule_4_a_guest_without_a_ticket_gets_no_final_checkpoint)
{
    stage_cut(g);
    stage_wait(g);
    entrance_open(&g->e, g->s.election->term, g->s.log->merged);
    struct tunnel *t = g->e.passage.tunnel;
    buffer_close(&t->ticket);
    stage_wait(g);
    stage_depose(g);
    entrance_deliver(&g->e);
    assert_true(t->yields);
    assert_false(t->has_checkpoints);
}

STAGE_TEST(failover_rule_4_a_guest_that_has_quit_goes_to_no_other_leader)
{
    stage_send(g, "QUIT\n");
    stage_depose(g);
    stage_wait(g);
    entrance_assert_closed(&g->e, OBSTACLE_NONE);
}

/* The leader has asked a quorum to confirm the reply, and closes the connection first. */
STAGE_TEST(failover_rule_2_no_checkpoint_leaves_without_the_replies_before_it)
{
    stage_send(g, "INCR n\n");
    guests_close_all(g->clients);
    assert_string_equal(stage_wait(g), "");
    assert_int_equal(last_point(g)->input, strlen("PING\n"));
}

STAGE_TEST(failover_rule_2_a_killed_or_failed_guest_sends_no_checkpoint)
{
    for (int has_failed = 0; has_failed <= 1; has_failed++) {
        stage_reconnect(g);
        g->e.flow = OUTPUT_IS_STUCK;
        stage_ask(g, "ECHO last\n");
        struct session *guest = stage_route(g)->session;
        *(has_failed ? &guest->failed : &guest->killed) = true;
        guests_close_all(g->clients);
        g->e.flow = OUTPUT_ARRIVES;
        assert_string_equal(stage_wait(g), has_failed ? "" : "last\n");
        assert_int_equal(last_point(g)->input, strlen("PING\n"));
    }
}

/* --- the leader's own clients --- */

STAGE_TEST(failover_rule_4_a_leader_passes_its_blocked_client_on_with_the_command)
{
    struct visitor *v = scene_ask(&g->s, "BLPOP jobs 0\n");
    stage_depose(g);
    assert_bytes_are(buffer_bytes(&v->session.route->passage.kept), "BLPOP jobs 0\n");
}

STAGE_TEST(failover_rule_4_a_leader_closes_its_blocked_client_whose_command_it_could_not_keep)
{
    struct visitor *v = scene_ask(&g->s, "BLPOP jobs 0\n");
    v->session.route->blocked.failed = true;
    stage_depose(g);
    assert_int_equal(g->clients->resumes.closed[OBSTACLE_NO_ROOM], 1);
}

STAGE_TEST(failover_rule_4_a_client_that_could_not_be_passed_on_still_gets_its_confirmed_reply)
{
    struct visitor *v = scene_ask(&g->s, "INCR n\nBLPOP jobs 0\n");
    v->reads = false;
    stage_commit(g);
    v->session.route->blocked.failed = true;
    stage_depose(g);
    v->reads = true;
    assert_string_equal(visitor_wait(v), "1\n");
    assert_true(session_finished(&v->session));
}

STAGE_TEST(failover_rule_4_a_leader_does_not_pass_on_a_blocked_command_that_has_got_its_item)
{
    struct visitor *v = scene_ask(&g->s, "BLPOP jobs 0\n");
    stage_ask(g, "RPUSH jobs one\n");
    visitor_wait(v);
    stage_depose(g);
    assert_int_equal(v->session.route->passage.input, 0);
}

STAGE_TEST(failover_rule_11_input_stays_repeated_when_its_leader_passes_it_on)
{
    struct visitor *fresh = scene_ask(&g->s, "BLPOP jobs 0\nSHUTDOWN\n");
    struct visitor *resumed = scene_ask(&g->s, "BLPOP jobs 0\nSHUTDOWN\n");
    resumed->session.route->repeated = resumed->session.route->input;
    stage_depose(g);
    assert_int_equal(fresh->session.route->passage.repeated, 0);
    assert_int_equal(resumed->session.route->passage.repeated, strlen("BLPOP jobs 0\nSHUTDOWN\n"));
}

STAGE_TEST(failover_rule_4_a_leader_passes_no_client_on_that_is_about_to_close)
{
    struct session *all[5];
    for (size_t i = 0; i < 5; i++)
        all[i] = &own_client(g)->session;
    all[0]->closing = all[1]->failed = all[2]->killed = all[3]->input_ended = true;
    session_stop_waiting(all[4]);
    stage_depose(g);
    for (size_t i = 0; i < 5; i++)
        assert_int_equal(all[i]->route->state, ROUTE_ENDED);
    assert_memory_equal(&g->clients->resumes, &(struct resume_counts){},
                        sizeof(struct resume_counts));
}

STAGE_TEST(failover_rule_4_a_leader_closes_its_client_whose_command_without_a_reply_is_unconfirmed)
{
    struct visitor *v = scene_ask(&g->s, "CLIENT REPLY OFF\nINCR n\n");
    stage_depose(g);
    assert_true(session_finished(&v->session));
    assert_int_equal(g->clients->resumes.closed[OBSTACLE_DOUBT], 1);
}

STAGE_TEST(failover_rule_4_a_leader_sends_no_reply_for_which_it_has_not_asked_a_quorum)
{
    struct visitor *v = own_client(g);
    read_now(v, "INCR n\n");
    list_remove(&v->session.ready); /* the server has taken it, and its socket is full */
    g->s.is_busy = true;
    scene_send_vote(&g->s, C, (struct vote_answer){.promised = scene_term(&g->s, 1)});
    scene_settle(&g->s);
    assert_string_equal(visitor_wait(v), "");
    assert_true(session_finished(&v->session));
}

STAGE_TEST(failover_rule_4_a_leader_still_sends_the_confirmed_replies_of_a_client_that_it_closes)
{
    struct visitor *v = scene_ask(&g->s, "INCR n\n");
    v->reads = false;
    stage_commit(g);
    visitor_ask(v, "INCR n\n");
    stage_depose(g);
    v->reads = true;
    assert_string_equal(visitor_wait(v), "1\n");
    assert_true(session_finished(&v->session));
}

STAGE_TEST(failover_rule_4_a_session_of_an_earlier_lead_runs_nothing)
{
    struct visitor *v = own_client(g);
    v->session.route->began--;
    read_now(v, "INCR n\n");
    assert_false(oplog_has_tail(g->s.log));
}

/* --- a leader that resigns --- */

static bool has_retired(struct stage *g)
{
    election_resign(g->s.mesh, g->s.pair->now);
    scene_settle(&g->s);
    return g->s.election->stage == ELECTION_RETIRED;
}

STAGE_TEST(failover_rule_4_a_leader_retires_only_when_its_delegated_replies_have_left)
{
    stage_route(g)->tunnel->condition = g->s.log->merged;
    assert_false(has_retired(g));
    stage_route(g)->tunnel->condition = (struct oplog_position){};
    assert_true(has_retired(g));
}

STAGE_TEST(failover_rule_4_a_leader_retires_only_when_its_delegated_entries_are_committed)
{
    visitor_free(scene_ask(&g->s, "SET k v\n"));
    election_delegate(scene_link_to(&g->s, B), &(struct election_claim){.written = g->s.log->last});
    assert_false(has_retired(g));
    stage_commit(g);
    assert_int_equal(g->s.election->stage, ELECTION_RETIRED);
}

STAGE_TEST(failover_rule_4_a_leader_retires_only_when_its_messages_are_confirmed)
{
    pair_command(g->s.pair, A, "SUBSCRIBE channel");
    visitor_free(scene_ask(&g->s, "PUBLISH channel text\n"));
    assert_false(has_retired(g));
    stage_commit(g);
    assert_non_null(strstr(pair_replies(g->s.pair, A), "text"));
}

/* --- a stall --- */

static void write_tail(struct stage *g)
{
    scene_ask(&g->s, "XADD s * k v\n");
}

STAGE_TEST(failover_rule_4_a_stall_closes_each_client_that_may_have_seen_the_tail)
{
    struct visitor *unread = own_client(g), *silent = own_client(g);
    visitor_ask(silent, "CLIENT REPLY OFF\n");
    stage_commit(g);
    unread->reads = false;
    write_tail(g);
    visitor_ask(unread, "XLEN s\n");
    visitor_ask(silent, "XLEN s\n");
    stage_send(g, "XLEN s\n");
    stage_stall(g);
    assert_true(session_finished(&unread->session) && session_finished(&silent->session));
    assert_string_equal(stage_wait(g), "");
    entrance_assert_closed(&g->e, OBSTACLE_DOUBT);
}

STAGE_TEST(failover_rule_4_a_stall_closes_a_guest_whose_delegated_reply_has_not_left)
{
    write_tail(g);
    struct route *r = stage_route(g);
    g->e.flow = OUTPUT_IS_STUCK;
    r->tunnel->condition = (struct oplog_position){g->s.log->term, g->s.log->last};
    stage_stall(g);
    assert_true(g->e.leader.carrier.all->released);
}

STAGE_TEST(failover_rule_4_a_stall_closes_a_client_whose_reply_is_unfinished)
{
    g->s.replica->config.min_acks = 4;
    struct visitor *v = scene_ask(&g->s, "SET k v\n");
    stage_stall(g);
    assert_int_equal(v->session.route->state, ROUTE_ENDED);
}

STAGE_TEST(failover_rule_4_a_stall_keeps_the_clients_that_have_not_seen_the_tail)
{
    struct visitor *idle = own_client(g), *reader = scene_ask(&g->s, "XLEN s\n");
    stage_send(g, "BLPOP jobs 0\n");
    write_tail(g);
    stage_stall(g);
    assert_false(session_finished(&idle->session));
    assert_string_equal(visitor_wait(reader), "0\n");
    assert_string_equal(stage_wait(g), "");
    assert_int_equal(g->e.passage.state, PASSAGE_OPEN);
}

STAGE_TEST(failover_rule_4_a_stall_keeps_a_guest_whose_delegated_replies_are_committed_or_gone)
{
    stage_route(g)->tunnel->condition = g->s.log->merged;
    write_tail(g);
    stage_route(g)->older.claim.written = g->s.log->last; /* of a reply that has left */
    stage_stall(g);
    assert_false(g->e.leader.carrier.all->released);
}

STAGE_TEST(failover_rule_4_a_stall_without_a_tail_keeps_a_transaction)
{
    stage_ask(g, "MULTI\n");
    stage_stall(g);
    assert_string_equal(stage_ask(g, "DISCARD\n"), "OK\n");
}

STAGE_TEST(failover_rule_4_a_transaction_that_begins_in_a_stall_stays)
{
    write_tail(g);
    stage_stall(g);
    stage_send(g, "MULTI\n");
    assert_int_equal(g->e.passage.state, PASSAGE_OPEN);
}

STAGE_TEST(failover_rule_4_a_transaction_of_a_new_term_outlasts_the_sessions_of_the_last_one)
{
    stage_ask(g, "MULTI\n");
    g->clients->routes_began--;
    stage_wait(g);
    assert_string_equal(stage_ask(g, "DISCARD\n"), "OK\n");
}

STAGE_TEST(failover_rule_4_a_leader_that_makes_way_keeps_its_tail_hidden)
{
    write_tail(g);
    scene_fail_disk(&g->s);
    g->s.pair->now.mono_ms += 2; /* enough for a reopening */
    stage_send(g, "XLEN s\n");
    assert_false(g->s.log->is_open);
}

STAGE_TEST(failover_rule_4_a_stall_counts_no_client_that_was_about_to_close)
{
    struct session *all[3];
    for (size_t i = 0; i < 3; i++)
        all[i] = &scene_ask(&g->s, "INCR n\n")->session;
    all[0]->closing = all[1]->failed = all[2]->killed = true;
    stage_stall(g);
    assert_int_equal(g->clients->resumes.closed[OBSTACLE_DOUBT], 0);
}

STAGE_TEST(failover_rule_4_a_leader_that_makes_way_sends_no_guest_on_that_has_quit)
{
    stage_send(g, "INCR n\nQUIT\n");
    scene_fail_disk(&g->s);
    stage_wait(g);
    entrance_assert_closed(&g->e, OBSTACLE_NONE);
}
