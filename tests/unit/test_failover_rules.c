/* When a connection may outlive its leader: docs/internals/failover.md. These tests use whole clusters.
 * Those with entrance.h and stage.h reach single clauses. */
#include "scene.h"

#include "kv/leader/bypass.h"

/* A client of C has sent the request to the leader A. */
static struct visitor *guest_after(struct pair *p, const char *request)
{
    pair_start_with_leader(p);
    struct visitor *v = visitor_new(p, C);
    assert_string_not_equal(visitor_ask(v, request), "");
    return v;
}

static void ask_leader(struct pair *p, const char *request)
{
    assert_null(strstr(visitor_ask(visitor_new(p, A), request), "ERR"));
}

/* What A has not delivered is lost. */
static void fail_over(struct pair *p)
{
    pair_reset(p, A, B);
    pair_reset(p, A, C);
    pair_stop(p, A);
    pair_run(p, 4000);
    assert_true(election_is_leader(&p->nodes[B].node->mesh.election));
}

static void assert_failover_closes(struct visitor *v, enum obstacle obstacle)
{
    fail_over(v->pair);
    visitor_wait(v);
    assert_true(session_finished(&v->session));
    assert_int_equal(visitor_node(v)->clients.resumes.closed[obstacle], 1);
}

PAIR_TEST(3, failover_rule_1_a_connection_closes_if_its_entrance_has_dropped_input)
{
    static char value[700001];
    struct pair *p = *state;
    p->nodes[A].config.max_query_bytes = 4U << 20;
    struct visitor *v = guest_after(p, "*1\r\n$4\r\nPING\r\n");
    memset(value, 'x', sizeof value - 1);
    visitor_ask(v, "*5\r\n$4\r\nMSET\r\n$1\r\na\r\n$700000\r\n");
    visitor_ask(v, value);
    visitor_ask(v, "\r\n$1\r\nb\r\n$700000\r\n");
    visitor_ask(v, value);
    assert_failover_closes(v, OBSTACLE_INPUT);
}

PAIR_TEST(3, failover_rule_4_a_deposed_leader_closes_its_client_whose_reply_is_unconfirmed)
{
    struct scene s = scene_of(state, A);
    struct visitor *v = scene_ask(&s, "INCR n\n");
    scene_send_vote(&s, C, (struct vote_answer){.promised = scene_term(&s, 1)});
    assert_string_equal(visitor_wait(v), "");
    assert_int_equal(s.node->node->clients.resumes.closed[OBSTACLE_DOUBT], 1);
}

/* B reads the last entry from its journal, and C never gets it from A. */
static void restart_b_after(struct pair *p, struct visitor *writer, const char *request)
{
    p->stalled[A][C] = true;
    p->nodes[A].disk_hangs = true;
    assert_string_equal(visitor_ask(writer, request), "");
    pair_cut(p, A, B);
    pair_stop(p, B);
    pair_start(p, B);
    pair_run(p, 1000);
}

PAIR_TEST(3, failover_rule_6_an_entry_from_a_journal_leaves_its_guest_in_doubt)
{
    struct pair *p = *state;
    pair_add_disks(p);
    for (uint32_t i = 0; i < p->size; i++)
        p->nodes[i].disk->disk.create_now = memory_disk_create_now;
    struct visitor *v = guest_after(p, "PING\n");
    restart_b_after(p, v, "INCR n\n");
    assert_failover_closes(v, OBSTACLE_DOUBT);
    assert_string_equal(pair_command(p, B, "GET n"), "1");
}

static void assert_kill_lasts(struct pair *p, bool is_log_lost)
{
    struct visitor *v = guest_after(p, "PING\n");
    p->stalled[A][C] = true;
    ask_leader(p, "CLIENT KILL TYPE normal\n");
    if (is_log_lost)
        oplog_clear(&p->nodes[B].node->replica.log);
    fail_over(p);
    visitor_wait(v);
    assert_true(session_finished(&v->session));
}

PAIR_TEST(3, failover_rule_7_a_killed_connection_does_not_resume)
{
    assert_kill_lasts(*state, false);
}

PAIR_TEST(3, failover_rule_7_a_kill_outlasts_the_log)
{
    assert_kill_lasts(*state, true);
}

static void assert_bypass_closes(struct visitor *v, const char *unanswered)
{
    v->pair->stalled[C][A] = true;
    assert_string_equal(visitor_ask(v, unanswered), "");
    bypass_note(&v->pair->nodes[A].node->mesh);
    pair_run(v->pair, 500);
    fail_over(v->pair);
    visitor_wait(v);
    assert_true(session_finished(&v->session));
}

PAIR_TEST(3, failover_rule_14_a_publish_is_not_repeated_after_a_bypass)
{
    assert_bypass_closes(guest_after(*state, "PING\n"), "PUBLISH channel text\n");
}

PAIR_TEST(3, failover_rule_14_a_subscriber_closes_after_a_bypass)
{
    assert_bypass_closes(guest_after(*state, "*2\r\n$9\r\nSUBSCRIBE\r\n$1\r\nc\r\n"),
                         "*1\r\n$4\r\nPING\r\n");
}

/* --- watched keys --- */

static bool exec_runs_after_failover(struct visitor *v)
{
    fail_over(v->pair);
    visitor_ask(v, "MULTI\nSET ran v\nEXEC\n");
    assert_false(session_finished(&v->session));
    return strcmp(pair_command(v->pair, B, "EXISTS ran"), "1") == 0;
}

PAIR_TEST(3, watch_rule_the_next_leader_finds_a_change_in_its_log)
{
    struct visitor *v = guest_after(*state, "WATCH k\n");
    v->pair->stalled[A][C] = true;
    ask_leader(v->pair, "SET k v\nDEL k\n");
    assert_false(exec_runs_after_failover(v));
}

PAIR_TEST(3, watch_rule_no_position_passes_a_change_before_the_state_has_it)
{
    struct visitor *v = guest_after(*state, "WATCH k\n");
    ask_leader(v->pair, "SET k v\nDEL k\n");
    pair_run(v->pair, 500);
    assert_false(exec_runs_after_failover(v));
}

PAIR_TEST(3, watch_rule_a_log_that_does_not_reach_back_closes_the_connection)
{
    struct visitor *v = guest_after(*state, "WATCH k\n");
    v->pair->stalled[A][C] = true;
    ask_leader(v->pair, "SET k v\nDEL k\n");
    oplog_clear(&v->pair->nodes[B].node->replica.log);
    assert_failover_closes(v, OBSTACLE_TRANSACTION);
}

/* A's local port has created the watched key, and C has not heard of it. */
static struct visitor *watch_beside_local_write(struct pair *p)
{
    struct visitor *v = guest_after(p, "WATCH k\n");
    p->stalled[A][C] = true;
    assert_string_equal(pair_command(p, A, "SET k v"), "OK");
    pair_settle(p);
    return v;
}

PAIR_TEST(3, watch_rule_local_writes_that_undo_each_other_close_the_connection)
{
    struct visitor *v = watch_beside_local_write(*state);
    pair_command(v->pair, A, "DEL k");
    pair_settle(v->pair);
    assert_failover_closes(v, OBSTACLE_TRANSACTION);
}

PAIR_TEST(3, watch_rule_a_delete_in_the_log_does_not_hide_a_local_write)
{
    struct visitor *v = watch_beside_local_write(*state);
    ask_leader(v->pair, "DEL k\n");
    assert_failover_closes(v, OBSTACLE_TRANSACTION);
}

PAIR_TEST(3, watch_rule_a_flush_does_not_hide_a_local_write)
{
    struct visitor *v = watch_beside_local_write(*state);
    ask_leader(v->pair, "FLUSHDB\n");
    assert_failover_closes(v, OBSTACLE_TRANSACTION);
}
