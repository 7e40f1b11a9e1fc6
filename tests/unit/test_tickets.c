/* When and how a leader judges a ticket: rules 7 and 12 of docs/internals/failover.md. */
#include "stage.h"

#include "kv/client/guests.h"
#include "kv/data/cluster_records.h"

static bool ticket_waits(struct stage *g)
{
    assert_string_equal(stage_wait(g), "");
    return stage_route(g)->state == ROUTE_RESUMES;
}

/* --- a ticket of an earlier term --- */

/* B has won the election, and has not committed its first entry. */
static struct scene new_leader(void **state)
{
    struct scene s = scene_of_candidate(state);
    s.is_busy = true;
    scene_vote(&s, C);
    scene_vote(&s, D);
    scene_settle(&s);
    scene_elect(&s, C);
    scene_elect(&s, D);
    scene_vote(&s, C);
    assert_true(scene_leads(&s) && s.log->merged.term != s.log->term);
    return s;
}

#define NEW_LEADER_TEST(name) STAGE_TEST_OF(5, name, new_leader(state))

/* The last leader may have run the request. */
static void show_doubt(struct stage *g, const char *request)
{
    entrance_send(&g->e, request);
    struct ticket ticket = stage_cut(g);
    ticket.doubt_term = g->s.start.term;
    stage_show(g, ticket);
}

NEW_LEADER_TEST(failover_rule_7_a_ticket_waits_for_the_first_entry_of_the_term)
{
    show_doubt(g, "INCR n\n");
    assert_true(ticket_waits(g));
    assert_string_equal(stage_commit(g), "1\n");
}

/* Its next step would end the term. */
static void read_ticket_in_stall(struct stage *g)
{
    g->s.election->is_stalled = g->s.election->hides_tail = true;
    guests_read_all(g->clients, g->s.pair->now);
}

NEW_LEADER_TEST(failover_rule_7_input_is_in_doubt_if_the_first_entry_cannot_be_committed)
{
    show_doubt(g, "INCR n\n");
    read_ticket_in_stall(g);
    assert_int_equal(stage_route(g)->tunnel->refusal, OBSTACLE_DOUBT);
}

NEW_LEADER_TEST(failover_rule_7_a_connection_without_unanswered_input_needs_no_fence)
{
    stage_show(g, stage_cut(g));
    read_ticket_in_stall(g);
    assert_int_equal(stage_route(g)->state, ROUTE_LED);
}

NEW_LEADER_TEST(failover_rule_7_a_ticket_is_in_doubt_if_a_later_term_has_run_its_input)
{
    show_doubt(g, "INCR n\n");
    g->e.flow = OUTPUT_IS_LATE;
    stage_commit(g);
    struct ticket ticket = stage_cut(g);
    ticket.doubt_term = g->s.start.term;
    stage_show(g, ticket);
    assert_string_equal(stage_commit(g), "");
    entrance_assert_closed(&g->e, OBSTACLE_DOUBT);
}

NEW_LEADER_TEST(failover_rule_7_new_input_does_not_overtake_the_ticket_of_the_leaders_own_client)
{
    struct visitor *v = visitor_new(g->s.pair, B);
    struct route *r = v->session.route;
    struct checkpoint_news last = {.point.position = g->s.start};
    r->state = ROUTE_PASSED;
    passage_take_over(&r->passage, g->s.pair->now, g->s.start.term, &last, nullptr);
    assert_string_equal(visitor_ask(v, "INCR n\n"), "");
    assert_int_equal(r->state, ROUTE_PASSED);
    stage_commit(g);
    visitor_wait(v);
    stage_commit(g);
    assert_string_equal(visitor_wait(v), "1\n");
}

NEW_LEADER_TEST(failover_rule_12_wait_needs_only_the_first_entry_for_writes_of_earlier_terms)
{
    stage_commit(g);
    stage_ask_beside(g, "SET k v\n");
    stage_resume(g);
    assert_int_equal(stage_route(g)->session->last_write, g->s.election->first);
}

/* --- a ticket of the leader's own term --- */

STAGE_TEST(failover_rule_7_later_writes_do_not_move_the_fence)
{
    stage_send(g, "INCR n\n");
    struct vote_answer has_fence = scene_next_vote(&g->s, B);
    has_fence.kept = g->s.log->last;
    stage_show(g, stage_cut(g));
    assert_true(ticket_waits(g));
    scene_ask(&g->s, "SET k v\n");
    scene_send_vote(&g->s, B, has_fence);
    has_fence.number = scene_next_vote(&g->s, D).number;
    scene_send_vote(&g->s, D, has_fence);
    assert_false(ticket_waits(g));
}

STAGE_TEST(failover_rule_7_input_is_in_doubt_if_a_stall_keeps_the_fence_from_its_commit)
{
    stage_send(g, "INCR n\n");
    stage_show(g, stage_cut(g));
    assert_true(ticket_waits(g));
    stage_stall(g);
    assert_string_equal(stage_wait(g), "");
    entrance_assert_closed(&g->e, OBSTACLE_DOUBT);
}

STAGE_TEST(failover_rule_7_input_that_a_later_term_may_have_run_is_in_doubt)
{
    entrance_send(&g->e, "INCR n\n");
    struct ticket ticket = stage_cut(g);
    ticket.doubt_term = scene_term(&g->s, 1);
    ticket.output++; /* the doubt is still the reason */
    stage_show(g, ticket);
    stage_commit(g);
    entrance_assert_closed(&g->e, OBSTACLE_DOUBT);
}

static struct visitor *gateway_before_hello(struct stage *g)
{
    return scene_ask(&g->s, "*2\r\n$7\r\nGATEWAY\r\n$1\r\n1\r\n");
}

STAGE_TEST(failover_rule_7_a_ticket_waits_for_each_older_carrier_that_has_sent_no_hello)
{
    struct visitor *older = gateway_before_hello(g);
    stage_lose_reply(g, "INCR n\n");
    assert_string_equal(stage_resume(g), "");
    assert_true(ticket_waits(g));
    gateway_before_hello(g);
    visitor_free(older);
    assert_string_equal(stage_commit(g), "1\n");
}

STAGE_TEST(failover_rule_7_a_ticket_waits_for_the_end_of_a_script)
{
    stage_lose_reply(g, "INCR n\n");
    stage_begin_script(g);
    stage_show(g, stage_cut(g));
    assert_true(ticket_waits(g));
}

STAGE_TEST(failover_rule_7_a_ticket_waits_for_the_next_tick_if_searches_have_had_their_share)
{
    stage_lose_reply(g, "INCR n\n");
    g->clients->receipts.work = UINT32_MAX;
    assert_string_equal(stage_resume(g), "");
    stage_tick(g);
    assert_string_equal(stage_commit(g), "1\n");
}

/* --- a guest without a tunnel --- */

STAGE_TEST(failover_rule_7_a_guest_without_a_tunnel_takes_no_item)
{
    struct visitor *producer = visitor_new(g->s.pair, A);
    stage_ask(g, "BLPOP jobs 0\n");
    stage_cut(g);
    session_read(&producer->session, g->s.pair->now, bytes_text("RPUSH jobs one\nLLEN jobs\n"));
    visitor_wait(producer);
    stage_commit(g);
    assert_string_equal(visitor_wait(producer), "1\n1\n");
    assert_string_equal(stage_resume(g), "2\njobs\none\n");
}

STAGE_TEST(failover_rule_7_a_guest_without_a_tunnel_does_not_resume)
{
    g->clients->receipts.work = UINT32_MAX;
    stage_resume(g);
    const struct route *r = stage_route(g);
    stage_cut(g);
    g->clients->receipts.work = 0;
    g->s.election->due = true;
    routes_turn(g->clients, g->s.pair->now);
    assert_int_equal(r->state, ROUTE_RESUMES);
}

/* --- kills --- */

STAGE_TEST(failover_rule_7_a_kill_before_its_ticket_leaves_a_connection_without_doubt)
{
    stage_ask_beside(g, "CLIENT KILL TYPE normal\n");
    stage_reconnect(g);
    struct ticket ticket = stage_cut(g);
    ticket.point.position.stamp++; /* so the log cannot cover it */
    stage_show(g, ticket);
    assert_string_equal(stage_ask(g, "PING\n"), "+PONG\n");
}

STAGE_TEST(failover_rule_7_a_record_of_the_last_kill_with_another_size_does_not_count)
{
    uint8_t latest[17];
    memset(latest, 0xff, sizeof latest);
    struct ticket ticket = stage_cut(g);
    ticket.point.position.stamp++; /* so the log cannot cover it */
    assert_int_equal(cluster_records_write(g->s.replica, g->s.pair->now, CLUSTER_RECORD_KILL,
                                           bytes_of(latest, sizeof latest)),
                     0);
    assert_int_equal(receipts_find_kill(g->clients, &ticket), OBSTACLE_NONE);
}

static bool kill_is_logged(struct stage *g)
{
    struct replica *r = g->s.replica;
    size_t before = buffer_size(&r->log.memos);
    r->request.logged = true;
    receipts_note_kill(stage_route(g)->session, g->s.pair->now);
    r->request.logged = false;
    return buffer_size(&r->log.memos) > before;
}

STAGE_TEST(failover_rule_7_a_kill_enters_the_log_only_while_that_takes_entries)
{
    bool *obstacles[] = {&g->s.replica->request.paused, &g->s.replica->outbox.blocked,
                         &g->s.election->is_stalled, &g->s.election->hides_tail};
    for (size_t i = 0; i < sizeof obstacles / sizeof *obstacles; i++) {
        *obstacles[i] = true;
        assert_false(kill_is_logged(g));
        *obstacles[i] = false;
    }
    assert_true(kill_is_logged(g));
}

STAGE_TEST(failover_rule_7_a_kill_without_memory_for_an_entry_leaves_no_memo)
{
    oplog_clear(g->s.log);
    buffer_close(&g->s.log->entries);
    failing_allocator_arm(&g->s.pair->allocator, 1);
    assert_false(kill_is_logged(g));
    assert_true(failing_allocator_disarm(&g->s.pair->allocator));
}

/* --- rule 11: repeated input --- */

STAGE_TEST(failover_rule_11_a_connection_closes_for_its_first_reason)
{
    route_refuse_repeat(stage_route(g)->session, OBSTACLE_REPEAT);
    route_refuse_repeat(stage_route(g)->session, OBSTACLE_MESSAGE);
    assert_string_equal(stage_ask(g, "PING\n"), "");
    entrance_assert_closed(&g->e, OBSTACLE_REPEAT);
}

STAGE_TEST(failover_rule_11_a_refused_command_that_has_a_job_sends_no_reply)
{
    stage_ask(g, "BLPOP jobs 0.01\n");
    route_refuse_repeat(stage_route(g)->session, OBSTACLE_REPEAT);
    stage_tick(g);
    assert_string_equal(stage_commit(g), "");
    entrance_assert_closed(&g->e, OBSTACLE_REPEAT);
}

/* --- rule 12: promises --- */

STAGE_TEST(failover_rule_12_a_blocked_command_does_not_inherit_the_wait_of_a_skipped_one)
{
    stage_lose_reply(g, "INCR n\nBLPOP jobs 1\n");
    g->e.now.mono_ms += 5000;
    assert_string_equal(stage_resume(g), "1\n");
    stage_tick(g);
    assert_string_equal(stage_commit(g), "");
}

STAGE_TEST(failover_rule_12_a_client_has_its_id_before_its_first_command)
{
    struct visitor *v = visitor_new(g->s.pair, A);
    uint64_t id = client_id_of(&v->session);
    visitor_ask(v, "CLIENT ID\n");
    stage_commit(g);
    assert_int_equal(strtoull(visitor_wait(v), nullptr, 10), id);

    struct visitor *at_follower = visitor_new(g->s.pair, B); /* only a leader gives out ids */
    assert_int_equal(at_follower->session.route->client_id.value, 0);
}
