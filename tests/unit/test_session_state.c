/* What a connection takes to its next leader, and what closes it instead. */
#include "unit.h"
#include "visitor.h"

#include "kv/client/pubsub.h"
#include "kv/client/transaction.h"
#include "kv/data/rdb_origin.h"
#include "kv/peer/roles.h"

#include <stdio.h>

/* The first node leads, the second one is next, and the third one passes its clients on. */
enum { OLD, NEXT, ENTRANCE };

#define RETURN_1_SHA "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"

static struct pair *begin_on(void **state, struct visitor *v, uint32_t node, const char *lines)
{
    pair_start_with_leader(*state);
    assert_true(visitor_open(v, *state, node));
    visitor_ask(v, lines);
    return *state;
}

static const char *ask_once(struct pair *p, uint32_t node, const char *lines)
{
    static struct visitor v;
    assert_true(visitor_open(&v, p, node));
    visitor_ask(&v, lines);
    session_close(&v.session);
    return v.got;
}

static void fail_over(struct pair *p)
{
    pair_reset(p, OLD, NEXT); /* a stalled link would not even bring its end */
    pair_reset(p, OLD, ENTRANCE);
    pair_stop(p, OLD);
    pair_run(p, 300);
    assert_true(election_is_leader(&p->nodes[NEXT].node->mesh.election));
}

static void hand_over(struct pair *p)
{
    ask_once(p, OLD, "FAILOVER\n");
    pair_run(p, 500);
    assert_false(election_is_leader(&p->nodes[OLD].node->mesh.election));
}

static void assert_closed(struct visitor *v, enum obstacle obstacle)
{
    assert_string_equal(visitor_wait(v), "");
    assert_true(session_finished(&v->session));
    assert_int_equal(visitor_node(v)->clients.resumes.closed[obstacle], 1);
    session_close(&v->session);
}

static void assert_last_reply(struct visitor *v, const char *lines, const char *replies)
{
    assert_string_equal(visitor_ask(v, lines), replies);
    assert_false(session_finished(&v->session));
    session_close(&v->session);
}

static struct session *guest_of(struct pair *p, uint32_t node)
{
    struct session *last = nullptr;
    list_for_each (item, &p->nodes[node].node->clients.sessions) {
        struct session *s = container_of(item, struct session, all);
        last = s->is_guest && !s->killed ? s : last;
    }
    assert_non_null(last);
    return last;
}

/* --- settings and ids ------------------------------------------------------------------------ */

static void check_settings(void **state, uint32_t node, void (*change)(struct pair *p))
{
    struct visitor v;
    char id[32];
    struct pair *p =
        begin_on(state, &v, node,
                 "SELECT 3\nSET k three\nCLIENT SETNAME me\n"
                 "CLIENT SETINFO LIB-NAME lib\nCLIENT NO-TOUCH ON\nCLIENT NO-EVICT ON\n");
    snprintf(id, sizeof id, "%.31s", visitor_ask(&v, "CLIENT ID\n"));
    visitor_ask(&v, "CLIENT REPLY SKIP\n");
    change(p);
    assert_string_equal(visitor_ask(&v, "PING\nGET k\nCLIENT GETNAME\n"), "three\nme\n");
    assert_string_equal(visitor_ask(&v, "CLIENT ID\n"), id);
    assert_in_range(strtoull(ask_once(p, NEXT, "CLIENT ID\n"), nullptr, 10),
                    strtoull(id, nullptr, 10) + 1, UINT64_C(1) << 53);
    const struct session *s = node == NEXT ? &v.session : guest_of(p, NEXT);
    assert_true(s->no_touch && s->no_evict && s->begun);
    assert_true(bytes_equal(session_label(s, SESSION_LIBRARY_NAME), bytes_text("lib")));
    session_close(&v.session);
}

PAIR_TEST(3, state_of_a_guest_outlives_its_leader)
{
    check_settings(state, ENTRANCE, fail_over);
}

PAIR_TEST(3, state_comes_back_to_an_entrance_that_leads)
{
    check_settings(state, NEXT, fail_over);
}

PAIR_TEST(3, state_of_a_client_of_the_leader_goes_with_the_lead)
{
    check_settings(state, OLD, hand_over);
}

PAIR_TEST(3, state_keeps_the_protocol_and_a_refused_database)
{
    struct visitor v;
    fail_over(begin_on(state, &v, ENTRANCE, "HELLO 3\n*2\r\n$6\r\nSELECT\r\n$3\r\n999\r\n"));
    assert_non_null(strstr(visitor_ask(&v, "GET k\r\n"), "the last SELECT failed"));
    assert_last_reply(&v, "SELECT 0\r\nGET k\r\n", "+OK\r\n_\r\n");
}

PAIR_TEST(3, state_keeps_its_id_after_a_broken_link)
{
    struct visitor v;
    char id[32];
    struct pair *p = begin_on(state, &v, ENTRANCE, "INCR n\n");
    snprintf(id, sizeof id, "%.31s", visitor_ask(&v, "CLIENT ID\n"));
    uint64_t written = guest_of(p, OLD)->last_write;
    pair_reset(p, OLD, ENTRANCE);
    pair_run(p, 1000);
    assert_true(guest_of(p, OLD)->last_write >= written);
    assert_last_reply(&v, "CLIENT ID\n", id);
}

PAIR_TEST(3, state_of_an_unchanged_session_sends_no_news)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "EVAL \"return 1\" 0\n");
    size_t bytes = buffer_size(&v.session.route->passage.last.state);
    uint32_t number = guest_of(p, OLD)->route->state_notes.number;
    visitor_ask(&v, "SELECT 0\nEVAL \"return 1\" 0\nMULTI\nINCR n\nEXEC\n");
    assert_int_equal(buffer_size(&v.session.route->passage.last.state), bytes);
    assert_int_equal(guest_of(p, OLD)->route->state_notes.number, number);
    session_close(&v.session);
}

/* --- receipts -------------------------------------------------------------------------------- */

PAIR_TEST(3, state_of_a_new_connection_comes_with_its_receipt)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "");
    p->stalled[OLD][ENTRANCE] = true;
    visitor_ask(&v, "SELECT 2\nEVAL \"return redis.call('INCR','n')\" 0\n");
    fail_over(p);
    assert_string_equal(visitor_wait(&v), "OK\n1\n");
    assert_last_reply(&v, "GET n\n", "1\n");
}

PAIR_TEST(3, state_with_a_login_that_only_a_receipt_numbers_is_lost)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "ACL SETUSER app on >secret +@all ~*\n");
    pair_run(p, 200); /* receipts hide the replies that may be those of ACL */
    p->stalled[OLD][ENTRANCE] = true;
    visitor_ask(&v, "AUTH app secret\nINCR n\n");
    fail_over(p);
    assert_string_equal(visitor_wait(&v), "OK\n1\n");
    assert_closed(&v, OBSTACLE_STATE);
}

/* --- subscriptions --------------------------------------------------------------------------- */

PAIR_TEST(3, state_keeps_subscriptions_of_all_kinds_without_a_reply)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "SUBSCRIBE a b\nPSUBSCRIBE p*\nSSUBSCRIBE s\n");
    visitor_ask(&v, "UNSUBSCRIBE a\n");
    fail_over(p);
    assert_string_equal(visitor_wait(&v), "");
    assert_string_equal(ask_once(p, NEXT, "PUBLISH a x\nPUBLISH b x\nPUBLISH pq x\nSPUBLISH s x\n"),
                        "0\n1\n1\n1\n");
    session_close(&v.session);
}

static void subscribe_to_many(struct visitor *v, const char *command, int first, int count)
{
    static char lines[1 << 20];
    size_t size = 0;
    for (int i = first; i < first + count; i++)
        size += (size_t)snprintf(lines + size, sizeof lines - size, "%s %050d\n", command, i);
    visitor_ask(v, lines);
}

PAIR_TEST(3, state_of_many_subscriptions_costs_each_change_little)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "PING\n");
    const struct buffer *kept = &v.session.route->passage.last.state;
    size_t sent = 0;
    subscribe_to_many(&v, "SUBSCRIBE", 0, 200);
    for (int i = 0; i < 600; i++) {
        size_t before = buffer_size(kept);
        subscribe_to_many(&v, i % 2 == 0 ? "UNSUBSCRIBE" : "SUBSCRIBE", i / 2 + i % 2 * 200, 1);
        sent += buffer_size(kept) - (buffer_size(kept) == before + 56 ? before : 0);
        assert_in_range(buffer_size(kept), 199 * 56, 3 * 200 * 56);
    }
    assert_in_range(sent, 600 * 56, 3 * 600 * 56);
    fail_over(p);
    assert_int_equal(pubsub_count(guest_of(p, NEXT), TOPIC_CHANNEL), 200);
    session_close(&v.session);
}

PAIR_TEST(3, state_that_is_too_large_is_an_obstacle_until_it_has_shrunk)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "PING\n");
    subscribe_to_many(&v, "SUBSCRIBE", 0, 15000);
    assert_int_equal(v.session.route->passage.last.point.obstacle, OBSTACLE_STATE);
    subscribe_to_many(&v, "UNSUBSCRIBE", 0, 10000);
    fail_over(p);
    assert_int_equal(pubsub_count(guest_of(p, NEXT), TOPIC_CHANNEL), 5000);
    session_close(&v.session);
}

/* --- obstacles ------------------------------------------------------------------------------- */

TEST(state_that_no_leader_could_restore_closes_the_connection)
{
    static const struct {
        const char *lines;
        enum obstacle obstacle;
    } cases[] = {{"MULTI\nCONFIG RESETSTAT\n", OBSTACLE_TRANSACTION},
                 {"HELLO 2\nCLIENT TRACKING ON\r\n", OBSTACLE_OBSERVER},
                 {"MONITOR\n", OBSTACLE_OBSERVER},
                 {"CLIENT PAUSE 100000 WRITE\n", OBSTACLE_STATE},
                 {"TRANSFER USERS\n", OBSTACLE_STATE},
                 {"CLIENT REPLY SKIP\nBLPOP jobs 0\n", OBSTACLE_UNFINISHED}};
    for (size_t i = 0; i < 2 * (sizeof cases / sizeof cases[0]); i++) {
        struct pair p;
        struct visitor v;
        pair_open(&p, 3);
        begin_on((void *[]){&p}, &v, i % 2 == 0 ? ENTRANCE : OLD, cases[i / 2].lines);
        if (i % 2 == 0)
            pair_stop(&p, OLD);
        else
            ask_once(&p, OLD, "FAILOVER\n");
        pair_run(&p, 500);
        visitor_wait(&v);
        if (!session_finished(&v.session))
            fail_msg("case %zu is resumed", i);
        assert_closed(&v, cases[i / 2].obstacle);
        pair_close(&p);
    }
}

PAIR_TEST(3, state_of_a_target_of_invalidations_is_an_obstacle_at_once)
{
    struct visitor target, tracker;
    char lines[64];
    struct pair *p = begin_on(state, &target, ENTRANCE, "CLIENT ID\n");
    snprintf(lines, sizeof lines, "HELLO 2\nCLIENT TRACKING ON REDIRECT %.20s", target.got);
    assert_true(visitor_open(&tracker, p, NEXT));
    assert_non_null(strstr(visitor_ask(&tracker, lines), "+OK"));
    fail_over(p);
    assert_closed(&target, OBSTACLE_OBSERVER);
    session_close(&tracker.session);
}

PAIR_TEST(3, state_of_a_subscriber_of_sentinel_closes_it_after_the_news)
{
    struct visitor v;
    fail_over(begin_on(state, &v, ENTRANCE, "SUBSCRIBE +switch-master\n"));
    assert_non_null(strstr(visitor_wait(&v), "+switch-master"));
    assert_closed(&v, OBSTACLE_OBSERVER);
}

PAIR_TEST(3, state_closes_a_subscriber_of_sentinel_at_the_leader)
{
    struct visitor v;
    hand_over(begin_on(state, &v, OLD, "PSUBSCRIBE +slave\n"));
    assert_closed(&v, OBSTACLE_OBSERVER);
}

/* --- transactions ---------------------------------------------------------------------------- */

PAIR_TEST(3, state_keeps_the_commands_after_multi)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "WATCH k\nUNWATCH\nMULTI\nINCR old\n");
    visitor_ask(&v, "EXEC\nMULTI\nINCR n\n");
    visitor_ask(&v, "INCRBY n 10\n");
    fail_over(p);
    assert_string_equal(visitor_ask(&v, "INCRBY n 100\n"), "QUEUED\n");
    assert_last_reply(&v, "EXEC\nGET old\n", "3\n1\n11\n111\n1\n");
}

PAIR_TEST(3, state_drops_the_commands_of_an_exec_that_has_run)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "MULTI\nINCR n\n");
    p->stalled[OLD][ENTRANCE] = true;
    visitor_ask(&v, "EXEC\n");
    fail_over(p);
    assert_string_equal(visitor_wait(&v), "1\n1\n");
    assert_last_reply(&v, "GET n\n", "1\n");
}

PAIR_TEST(3, state_takes_no_old_commands_into_the_multi_of_a_receipt)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "MULTI\nINCR n\n");
    p->stalled[OLD][ENTRANCE] = true;
    visitor_ask(&v, "EXEC\nMULTI\nINCR other\n");
    fail_over(p);
    visitor_wait(&v);
    assert_closed(&v, OBSTACLE_TRANSACTION);
}

/* --- watched keys ---------------------------------------------------------------------------- */

PAIR_TEST(3, state_takes_a_watch_from_a_receipt)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "WATCH old\n");
    p->stalled[OLD][ENTRANCE] = true;
    visitor_ask(&v, "UNWATCH\nSET k 1\nWATCH k\nSET old 1\n");
    fail_over(p);
    visitor_wait(&v);
    assert_int_equal(transaction_watch_count(guest_of(p, NEXT)->transaction), 1);
    assert_last_reply(&v, "MULTI\nINCR k\nEXEC\n", "OK\nQUEUED\n1\n2\n");
}

/* The stamp is older than the WATCH, like one of an import, or of a node that was cut off. */
PAIR_TEST(3, state_closes_a_watch_of_a_key_that_the_next_leader_has_in_another_form)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "HSET k a 1\nWATCH k\n");
    struct record field = {.key = bytes_text("k"),
                           .kind = RECORD_FIELD,
                           .part = bytes_text("b"),
                           .value = bytes_text("2"),
                           .origin = 77,
                           .stamp = RDB_STAMPS_END + 2};
    assert_int_equal(replica_merge(&p->nodes[NEXT].node->replica, &field, false), STORE_MERGED);
    fail_over(p);
    assert_closed(&v, OBSTACLE_TRANSACTION);
}

PAIR_TEST(3, state_stays_small_while_watches_begin_and_end)
{
    struct visitor v;
    begin_on(state, &v, ENTRANCE, "PING\n");
    const struct buffer *kept = &v.session.route->passage.last.state;
    size_t size = buffer_size(kept);
    for (int i = 0; i < 1000; i++) {
        visitor_ask(&v, "WATCH k\n");
        assert_true(buffer_size(kept) > size);
        visitor_ask(&v, "UNWATCH\n");
        assert_in_range(buffer_size(kept), size, 8192);
    }
    session_close(&v.session);
}

PAIR_TEST(3, state_has_no_room_for_thousands_of_watches)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "PING\n");
    char line[32];
    for (unsigned i = 0; i < 1000; i++) {
        (void)snprintf(line, sizeof line, "WATCH a%u b%u\n", i, i);
        visitor_ask(&v, line);
    }
    fail_over(p);
    assert_closed(&v, OBSTACLE_TRANSACTION);
}

/* --- commands that wait ---------------------------------------------------------------------- */

PAIR_TEST(3, state_gives_a_blocked_command_the_rest_of_its_timeout)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "BLPOP jobs 3\nBLPOP jobs 3\n");
    pair_run(p, 2000);
    fail_over(p);
    pair_run(p, 500);
    assert_string_equal(visitor_wait(&v), "");
    pair_run(p, 400);
    assert_string_not_equal(visitor_wait(&v), "");
    pair_run(p, 2600);
    assert_string_equal(visitor_wait(&v), "");
    session_close(&v.session);
}

PAIR_TEST(3, state_lets_xread_go_on_from_the_entry_that_was_the_newest)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "XADD s 1-1 f old\nXREAD BLOCK 0 STREAMS s $\n");
    p->stalled[OLD][ENTRANCE] = true;
    ask_once(p, OLD, "XADD s 2-1 f new\n");
    fail_over(p);
    assert_non_null(strstr(visitor_wait(&v), "2-1"));
    assert_null(strstr(v.got, "1-1"));
    assert_last_reply(&v, "XREAD BLOCK 0 STREAMS s $\n", "");
}

PAIR_TEST(3, state_has_no_ids_for_xread_that_a_quorum_has_not_confirmed)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "PING\n");
    p->stalled[OLD][NEXT] = true;
    session_read(&v.session, pair_now(p, ENTRANCE), bytes_text("XREAD BLOCK 0 STREAMS s $\n"));
    while (guest_of(p, OLD)->job == nullptr)
        pair_turn(p);
    p->stalled[ENTRANCE][OLD] = true;
    visitor_wait(&v);
    assert_int_equal(v.session.route->passage.last.point.obstacle, OBSTACLE_NEWEST_ENTRY);
    fail_over(p);
    assert_closed(&v, OBSTACLE_NEWEST_ENTRY);
}

PAIR_TEST(3, state_lets_wait_count_only_peers_that_have_the_new_term)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "INCR n\n");
    pair_cut(p, OLD, NEXT);
    pair_cut(p, OLD, ENTRANCE);
    pair_run(p, 2600);
    assert_int_equal(guest_of(p, NEXT)->last_write, p->nodes[NEXT].node->mesh.election.first);
    assert_last_reply(&v, "WAIT 1 0\n", "1\n");
}

/* --- repeated input -------------------------------------------------------------------------- */

/* The lines never reach the old leader. The entrance cannot know that, so it marks them as repeated. */
static void repeat(struct pair *p, struct visitor *v, const char *lines)
{
    begin_on((void *[]){p}, v, ENTRANCE, "PING\n");
    p->stalled[ENTRANCE][OLD] = true;
    visitor_ask(v, lines);
    fail_over(p);
}

TEST(repeated_input_ends_before_a_command_that_acts_outside_the_log)
{
    static const char *const cases[][2] = {
        {"INCR n\nSHUTDOWN NOSAVE\nINCR n\n", "1\n"},
        {"INCR n\nFAILOVER\n", "1\n"},
        {"INCR n\nCLIENT UNBLOCK 1\n", "1\n"},
        {"INCR n\nSCRIPT FLUSH\n", "1\n"},
        {"INCR n\nFUNCTION KILL\n", "1\n"},
        {"INCR n\nRESTORE\n", "1\n"},
        {"INCR n\nMULTI\nINCR n\nCONFIG RESETSTAT\nEXEC\n", "1\nOK\nQUEUED\n"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct pair p;
        struct visitor v;
        pair_open(&p, 3);
        repeat(&p, &v, cases[i][0]);
        assert_string_equal(visitor_wait(&v), cases[i][1]);
        assert_closed(&v, OBSTACLE_REPEAT);
        assert_false(p.nodes[NEXT].node->clients.shutdown_wanted);
        assert_string_equal(pair_command(&p, NEXT, "GET n"), "1");
        pair_close(&p);
    }
}

PAIR_TEST(3, repeated_input_runs_commands_that_use_the_log_and_later_input_runs_all)
{
    struct visitor v;
    repeat(*state, &v, "FLUSHALL\nFUNCTION FLUSH\nPUBLISH c x\nBLPOP jobs 0.5\n");
    assert_string_equal(visitor_wait(&v), "OK\nOK\n0\n");
    pair_run(*state, 500);
    visitor_wait(&v);
    assert_last_reply(&v, "CONFIG RESETSTAT\n", "OK\n");
}

PAIR_TEST(3, repeated_xread_does_not_begin_at_a_later_entry)
{
    struct visitor v;
    repeat(*state, &v, "XREAD BLOCK 0 STREAMS s $\n");
    assert_closed(&v, OBSTACLE_NEWEST_ENTRY);
}

/* --- logins ---------------------------------------------------------------------------------- */

#define LOG_IN "ACL SETUSER app on >secret +@all ~* &news\nAUTH app secret\n"

PAIR_TEST(3, state_keeps_a_login_and_gives_a_node_no_password)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, LOG_IN);
    struct bytes kept = buffer_bytes(&v.session.route->passage.last.state);
    for (size_t at = 0; at + 6 <= kept.size; at++)
        assert_memory_not_equal(kept.data + at, "secret", 6);
    fail_over(p);
    assert_last_reply(&v, "ACL WHOAMI\n", "app\n");
}

PAIR_TEST(3, state_forgets_a_login_at_reset)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, LOG_IN);
    visitor_ask(&v, "RESET\n");
    fail_over(p);
    assert_last_reply(&v, "ACL WHOAMI\n", "default\n");
}

TEST(state_is_refused_if_its_login_would_fail_now)
{
    static const char *const changes[] = {"ACL DELUSER app\n", "ACL SETUSER app off\n",
                                          "ACL SETUSER app resetpass >other\n",
                                          "ACL SETUSER app resetchannels\n"};
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        struct pair p;
        struct visitor v;
        pair_open(&p, 3);
        begin_on((void *[]){&p}, &v, ENTRANCE, LOG_IN "SUBSCRIBE news\n");
        p.stalled[OLD][ENTRANCE] = true;
        ask_once(&p, OLD, changes[i]);
        fail_over(&p);
        assert_closed(&v, OBSTACLE_LOGIN);
        pair_close(&p);
    }
}

/* --- scripts --------------------------------------------------------------------------------- */

PAIR_TEST(3, scripts_reach_the_next_leader_but_not_its_local_port)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "SCRIPT LOAD \"return 1\"\n");
    fail_over(p);
    assert_string_equal(pair_command(p, NEXT, "SCRIPT EXISTS " RETURN_1_SHA), "1\n0");
    assert_last_reply(&v, "SCRIPT EXISTS " RETURN_1_SHA "\nEVALSHA " RETURN_1_SHA " 0\n",
                      "1\n1\n1\n");
}

static bool has_copy(struct pair *p, uint32_t node)
{
    return script_copies_find_sha(&p->nodes[node].node->mesh.scripts, RETURN_1_SHA) != nullptr;
}

PAIR_TEST(3, scripts_reach_a_node_that_restarts)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "EVAL \"return 1\" 0\n");
    pair_stop(p, NEXT);
    pair_start(p, NEXT);
    pair_run(p, 1000);
    assert_true(has_copy(p, NEXT));
    session_close(&v.session);
}

PAIR_TEST(3, scripts_that_the_next_leader_lacks_close_the_connection)
{
    struct visitor v;
    struct pair *p = begin_on(state, &v, ENTRANCE, "PING\n");
    ask_once(p, OLD, "EVAL \"return 1\" 0\n");
    visitor_ask(&v, "SCRIPT EXISTS " RETURN_1_SHA "\n");
    script_copies_close(&p->nodes[NEXT].node->mesh.scripts);
    fail_over(p);
    assert_closed(&v, OBSTACLE_SCRIPT);
}

PAIR_TEST(3, scripts_stay_flushed_when_a_node_returns)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    ask_once(p, OLD, "SCRIPT LOAD \"return 1\"\n");
    pair_cut(p, OLD, ENTRANCE);
    pair_cut(p, NEXT, ENTRANCE);
    ask_once(p, OLD, "SCRIPT FLUSH\n");
    for (uint32_t node = OLD; node <= NEXT; node++) {
        pair_reset(p, node, ENTRANCE);
        pair_heal(p, node, ENTRANCE);
    }
    assert_true(has_copy(p, ENTRANCE));
    pair_run(p, 1000);
    assert_false(has_copy(p, OLD) || has_copy(p, NEXT) || has_copy(p, ENTRANCE));
}

static void check_flood(struct pair *p, const char *first, const char *often)
{
    static char line[128 << 10];
    pair_start_with_leader(p);
    ask_once(p, OLD, first);
    for (int i = 0; i < 50; i++) {
        snprintf(line, sizeof line, "EVAL --%0100000d 0\n%s", i, often);
        ask_once(p, OLD, line);
    }
    assert_true(has_copy(p, NEXT));
    assert_in_range(p->nodes[NEXT].node->mesh.scripts.bytes[SCRIPT_SHELF_EVAL],
                    SCRIPT_SHELF_BYTES / 2, SCRIPT_SHELF_BYTES);
}

PAIR_TEST(3, scripts_that_are_in_use_outlast_a_flood_of_others)
{
    check_flood(*state, "EVAL \"return 1\" 0\n", "EVALSHA " RETURN_1_SHA " 0\n");
}

PAIR_TEST(3, scripts_that_are_loaded_outlast_a_flood_of_others)
{
    check_flood(*state, "EVAL \"return 1\" 0\nSCRIPT LOAD \"return 1\"\n", "");
}

PAIR_TEST(3, scripts_in_great_number_close_the_connection)
{
    static char lines[32 * (SESSION_STATE_SCRIPTS_MAX + 1)];
    struct visitor v;
    size_t size = 0;
    for (unsigned i = 0; i <= SESSION_STATE_SCRIPTS_MAX; i++)
        size += (size_t)snprintf(lines + size, sizeof lines - size, "EVAL --%u 0\n", i);
    fail_over(begin_on(state, &v, ENTRANCE, lines));
    assert_closed(&v, OBSTACLE_SCRIPT);
}

/* --- memory ---------------------------------------------------------------------------------- */

TEST(state_is_whole_or_the_connection_ends_whichever_allocation_fails)
{
    bool failed = true;
    for (uint64_t n = 1; failed; n++) {
        struct pair p;
        struct visitor v;
        pair_open(&p, 2);
        begin_on((void *[]){&p}, &v, 1, LOG_IN "SELECT 1\nCLIENT SETNAME me\nMULTI\nINCR n\n");
        pair_reset(&p, OLD, 1);
        while (list_is_empty(&p.nodes[OLD].node->mesh.tunnels_changed)) {
            if (!pair_turn(&p))
                pair_tick(&p);
            pair_deliver(&p);
        }
        failing_allocator_arm(&p.allocator, n);
        node_turn(p.nodes[OLD].node, pair_now(&p, OLD));
        failed = failing_allocator_disarm(&p.allocator);
        pair_run(&p, 1000);
        visitor_ask(&v, "EXEC\nCLIENT GETNAME\nACL WHOAMI\n");
        if (!failed || !session_finished(&v.session))
            assert_string_equal(v.got, "1\n1\nme\napp\n");
        session_close(&v.session);
        pair_close(&p);
    }
}

PAIR_TEST(3, state_counts_a_repeated_watch_once)
{
    struct visitor v;
    char line[32];
    struct pair *p = begin_on(state, &v, ENTRANCE, "PING\n");
    for (unsigned i = 0; i < 4000; i++) {
        (void)snprintf(line, sizeof line, "WATCH k%u\n", i % 20);
        visitor_ask(&v, line);
    }
    visitor_ask(&v, "SELECT 1\nWATCH k0 k19\n");
    assert_int_equal(transaction_watch_count(guest_of(p, OLD)->transaction), 22);
    fail_over(p);
    assert_string_equal(visitor_ask(&v, "WATCH k0 k19\n"), "OK\n");
    assert_int_equal(transaction_watch_count(guest_of(p, NEXT)->transaction), 22);
    session_close(&v.session);
}
