/* A guest at its leader: its checkpoints, and the state with which it resumes. docs/internals/failover.md has the rules. */
#include "stage.h"

#include "../../src/client/session/state_items.h"
#include "kv/client/entrance_name.h"
#include "kv/client/guests.h"
#include "kv/client/pubsub.h"

static const struct checkpoint *last_point(const struct stage *g)
{
    return &g->e.passage.last.point;
}

/* --- checkpoints --- */

STAGE_TEST(failover_rule_2_a_checkpoint_has_the_position_of_its_last_write)
{
    stage_ask(g, "INCR n\n");
    assert_position_equal(last_point(g)->position, g->s.log->merged);
}

STAGE_TEST(failover_rule_2_a_checkpoint_passes_input_that_has_no_reply_and_changes_nothing)
{
    stage_ask(g, "CLIENT REPLY OFF\n");
    stage_ask(g, "GET k\n");
    assert_int_equal(last_point(g)->input, g->e.passage.input);
}

static bool lags_at_tick(struct stage *g)
{
    stage_tick(g);
    return stage_route(g)->tunnel->lags;
}

STAGE_TEST(failover_rule_2_progress_leaves_out_a_guest_that_has_not_sent_everything)
{
    assert_false(lags_at_tick(g));
    stage_send(g, "GET k\n");
    assert_true(lags_at_tick(g));
    stage_commit(g);
    assert_false(lags_at_tick(g));

    stage_ask(g, "SET k v\nWAIT 9 0\n");
    assert_true(lags_at_tick(g));
}

PAIR_TEST(3, failover_rule_2_progress_moves_the_position_of_an_idle_client_of_a_node)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    struct visitor *idle = visitor_new(p, B);
    visitor_ask(idle, "PING\n");
    visitor_ask(visitor_new(p, A), "SET k v\n");
    pair_run(p, 2 * NODE_TICK_MS);
    assert_position_equal(idle->session.route->passage.tunnel->progress,
                          p->nodes[A].node->replica.log.merged);
}

STAGE_TEST(failover_rule_2_the_state_is_sent_whole_or_not_at_all_whichever_allocation_fails)
{
    bool has_failed = true;
    for (uint64_t n = 1; has_failed; n++) {
        stage_reconnect(g);
        entrance_send(&g->e, "CLIENT SETNAME me\n");
        entrance_deliver(&g->e);
        failing_allocator_arm(&g->s.pair->allocator, n);
        node_turn(g->s.node->node, g->s.pair->now);
        has_failed = failing_allocator_disarm(&g->s.pair->allocator);
        if (strcmp(stage_commit(g), "OK\n") != 0 || g->e.passage.state != PASSAGE_OPEN)
            continue;
        stage_resume(g);
        assert_string_equal(stage_ask(g, "CLIENT GETNAME\n"), "me\n");
    }
}

STAGE_TEST(failover_rule_3_a_checkpoint_names_the_run_of_a_tool)
{
    struct session *s = stage_route(g)->session;
    s->moves_keys = true;
    assert_int_equal(session_state_obstacle(s), OBSTACLE_STATE);
    s->moves_keys = false;
    uint64_t *runs[] = {&s->transfer_token, &s->reshard_run};
    for (size_t i = 0; i < sizeof runs / sizeof *runs; i++) {
        *runs[i] = 1;
        assert_int_equal(session_state_obstacle(s), OBSTACLE_STATE);
        *runs[i] = 0;
    }
}

static enum obstacle obstacle_after(struct stage *g, const char *request)
{
    stage_reconnect(g);
    stage_ask(g, request);
    return last_point(g)->obstacle;
}

STAGE_TEST(failover_rule_3_a_checkpoint_names_a_transaction_that_no_other_leader_can_queue)
{
    static char large[ITEM_QUEUE_BYTES_MAX + 32] = "MULTI\nECHO ";
    memset(large + strlen(large), 'x', ITEM_QUEUE_BYTES_MAX);
    assert_int_equal(obstacle_after(g, "MULTI\nINCR n\n"), OBSTACLE_NONE);
    assert_int_equal(obstacle_after(g, "MULTI\nNONSENSE\n"), OBSTACLE_NONE);
    assert_int_equal(obstacle_after(g, "MULTI\nCONFIG RESETSTAT\n"), OBSTACLE_TRANSACTION);
    assert_int_equal(obstacle_after(g, strcat(large, "\n")), OBSTACLE_TRANSACTION);
}

STAGE_TEST(failover_rule_3_a_blocked_command_can_resume_while_all_replies_are_off)
{
    assert_int_equal(obstacle_after(g, "CLIENT REPLY OFF\nBLPOP jobs 0\n"), OBSTACLE_NONE);
}

STAGE_TEST(failover_rule_3_a_queue_of_several_batches_resumes_with_each_command_once)
{
    stage_ask(g, "MULTI\nINCR n\n");
    stage_ask(g, "INCR n\n");
    stage_resume(g);
    stage_ask(g, "INCR n\n");
    stage_resume(g);
    assert_string_equal(stage_ask(g, "EXEC\n"), "3\n1\n2\n3\n");
}

STAGE_TEST(failover_rule_3_a_failed_transaction_resumes_and_stays_failed)
{
    stage_ask(g, "MULTI\nINCR n\n");
    stage_ask(g, "NONSENSE\n");
    stage_resume(g);
    stage_ask(g, "INCR n\n");
    stage_resume(g);
    assert_non_null(strstr(stage_ask(g, "EXEC\n"), "discarded"));
    stage_ask(g, "MULTI\nINCR n\n");
    stage_resume(g);
    assert_string_equal(stage_ask(g, "EXEC\n"), "1\n1\n");
}

STAGE_TEST(failover_rule_14_repeated_input_behind_a_blocked_command_stays_in_doubt_after_a_bypass)
{
    stage_send(g, "BLPOP jobs 0\nPUBLISH news text\n");
    g->s.election->bypassed = g->s.log->merged;
    stage_resume(g);
    assert_int_equal(last_point(g)->obstacle, OBSTACLE_DOUBT);

    stage_reconnect(g);
    g->s.election->bypassed = g->s.log->merged;
    stage_resume(g);
    assert_int_equal(last_point(g)->obstacle, OBSTACLE_NONE);
}

/* --- tickets --- */

STAGE_TEST(failover_rule_6_a_guest_skips_input_that_arrives_in_pieces)
{
    stage_lose_reply(g, "INCR n\n");
    stage_show(g, stage_cut(g));
    buffer_truncate(&g->e.guest->in, strlen("INCR"));
    stage_commit(g);
    buffer_append_text(&g->e.guest->in, " n\n");
    assert_string_equal(stage_ask(g, "GET n\n"), "1\n");
}

STAGE_TEST(failover_rule_6_a_leader_holds_its_log_only_for_a_tunnel_that_is_lost)
{
    g->s.log->holds_mono_ms = 0;
    passage_close(&g->e.passage, true);
    stage_wait(g);
    assert_int_equal(g->s.log->holds_mono_ms, 0);

    stage_reconnect(g);
    stage_cut(g);
    stage_wait(g);
    assert_int_equal(g->s.log->holds_mono_ms,
                     g->s.pair->now.mono_ms + replica_resume_ms(g->s.replica));
}

STAGE_TEST(failover_rule_9_a_node_that_leads_no_more_sends_a_ticket_on)
{
    struct ticket ticket = stage_cut(g);
    stage_depose(g);
    ticket.term = g->s.election->term;
    stage_show(g, ticket);
    g->e.guest->carrier->link = scene_link_to(&g->s, B);
    stage_wait(g);
    assert_true(g->e.passage.state == PASSAGE_CUT && g->e.passage.has_yielded);
}

STAGE_TEST(failover_rule_9_a_full_leader_closes_a_resumed_connection_without_an_error)
{
    g->s.replica->config.max_clients = 1;
    assert_string_equal(stage_resume(g), "");
    entrance_assert_closed(&g->e, OBSTACLE_NO_ROOM);
}

STAGE_TEST(guest_without_a_login_closes_after_the_login_timeout)
{
    g->s.replica->config.login_timeout_ms = 2 * NODE_TICK_MS;
    stage_tick(g);
    stage_tick(g);
    assert_string_equal(stage_ask(g, "PING\n"), "+PONG\n");

    stage_reconnect(g);
    stage_route(g)->session->user = nullptr;
    stage_tick(g);
    stage_wait(g);
    assert_int_equal(g->e.passage.state, PASSAGE_OPEN);
    stage_tick(g);
    stage_tick(g);
    stage_wait(g);
    entrance_assert_closed(&g->e, OBSTACLE_NONE);
}

STAGE_TEST(guest_has_the_name_of_its_entrance_and_other_clients_that_of_the_leader)
{
    assert_string_equal(entrance_name_of(stage_route(g)->session), "c");
    assert_string_equal(entrance_name_of(&visitor_new(g->s.pair, A)->session), "a");
}

/* --- the state in a ticket --- */

/* Returns why the leader refuses a ticket whose state ends with this item. */
static enum obstacle refusal_of(struct stage *g, unsigned type, unsigned detail, struct bytes text)
{
    stage_reconnect(g);
    state_put_item(&g->e.passage.last.state, (enum item_type)type, detail, text);
    stage_resume(g);
    enum obstacle refusal = OBSTACLE_NONE;
    for (enum obstacle o = OBSTACLE_NONE; o < OBSTACLES; o++)
        refusal = g->e.counts.closed[o] > 0 ? o : refusal;
    return refusal;
}

STAGE_TEST(failover_rule_9_a_leader_refuses_a_state_with_a_malformed_item)
{
    static uint8_t zeros[ITEM_WATCH_HEAD_BYTES + ITEM_WATCHED_BYTES_MAX + TOPIC_NAME_BYTES_MAX];
    static const struct {
        unsigned type, detail;
        size_t size;
    } items[] = {{ITEM_PREFIXES + 1, 0, 0},
                 {ITEM_LOGOUT, ACCESS_BY_PASSWORD + 1, 0},
                 {ITEM_LABEL, SESSION_LABELS, 0},
                 {ITEM_LABEL, 0, 1},
                 {ITEM_SCRIPT, 0, 9},
                 {ITEM_UNSUBSCRIBE, 0, TOPIC_NAME_BYTES_MAX + 1},
                 {ITEM_WATCH, UINT8_MAX, ITEM_WATCH_HEAD_BYTES + 1},
                 {ITEM_WATCH, 0, ITEM_WATCH_HEAD_BYTES - 1},
                 {ITEM_WATCH, 0, ITEM_WATCH_HEAD_BYTES + ITEM_WATCHED_BYTES_MAX + 1},
                 {ITEM_CHANGE, 0, ITEM_CHANGE_BYTES + 1}};
    for (size_t i = 0; i < sizeof items / sizeof *items; i++) {
        struct bytes text = bytes_of(zeros, items[i].size);
        assert_int_equal(refusal_of(g, items[i].type, items[i].detail, text), OBSTACLE_STATE);
    }
}

STAGE_TEST(failover_rule_9_a_leader_refuses_settings_that_no_session_can_have)
{
    uint8_t good[SETTINGS_BYTES + 1] = {[6] = 1}, bad[SETTINGS_BYTES];
    assert_int_equal(refusal_of(g, ITEM_SETTINGS, 0, bytes_of(good, sizeof good)), OBSTACLE_STATE);
    for (size_t field = SETTINGS_FORM; field <= SETTINGS_WRONG_LOGINS; field++) {
        memcpy(bad, good, sizeof bad);
        bad[8 + field] = UINT8_MAX;
        assert_int_equal(refusal_of(g, ITEM_SETTINGS, 0, bytes_of(bad, sizeof bad)),
                         OBSTACLE_STATE);
    }
    assert_int_equal(refusal_of(g, ITEM_SETTINGS, 0, bytes_of(good, sizeof bad)), OBSTACLE_NONE);
}

STAGE_TEST(failover_rule_9_a_leader_refuses_a_state_that_ends_within_an_item)
{
    buffer_append_text(&g->e.passage.last.state, "x");
    stage_resume(g);
    entrance_assert_closed(&g->e, OBSTACLE_STATE);
}

STAGE_TEST(failover_rule_9_a_leader_refuses_a_queue_that_it_would_not_have_taken)
{
    static const char *const commands[][2] = {
        {nullptr}, {"NONSENSE"}, {"GET"}, {"CLIENT", "SETNAME"}, {"CONFIG", "RESETSTAT"}, {"EXEC"}};
    for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
        uint64_t count = (uint64_t)(commands[i][0] != nullptr) + (commands[i][1] != nullptr);
        struct buffer queue;
        buffer_init(&queue, g->e.replies.allocator);
        frame_put_u64(&queue, count);
        for (size_t k = 0; k < count; k++) {
            frame_put_u64(&queue, strlen(commands[i][k]));
            buffer_append_text(&queue, commands[i][k]);
        }
        stage_reconnect(g);
        stage_ask(g, "MULTI\n");
        state_put_item(&g->e.passage.last.state, ITEM_QUEUE, 0, buffer_bytes(&queue));
        buffer_close(&queue);
        stage_resume(g);
        entrance_assert_closed(&g->e, OBSTACLE_TRANSACTION);
    }
}

STAGE_TEST(failover_rule_9_a_connection_closes_if_the_default_user_has_got_a_password)
{
    stage_cut(g);
    stage_ask_beside(g, "ACL SETUSER default >secret\n");
    stage_resume(g);
    entrance_assert_closed(&g->e, OBSTACLE_LOGIN);
}

STAGE_TEST(failover_rule_9_a_queue_resumes_whole_or_not_at_all_whichever_allocation_fails)
{
    bool has_failed = true;
    for (uint64_t n = 1; has_failed; n++) {
        stage_reconnect(g);
        stage_ask(g, "MULTI\nECHO one\nECHO two\n");
        stage_show(g, stage_cut(g));
        failing_allocator_arm(&g->s.pair->allocator, n);
        guests_read_all(g->clients, g->s.pair->now);
        has_failed = failing_allocator_disarm(&g->s.pair->allocator);
        stage_ask(g, "EXEC\n");
        assert_string_equal(g->got, g->e.passage.state == PASSAGE_OPEN ? "2\none\ntwo\n" : "");
    }
}
