/* What a receipt has, and what a leader makes of it: rules 5 and 6 of docs/internals/failover.md. */
#include "stage.h"

#include "kv/base/hash.h"
#include "kv/client/guests.h"
#include "kv/data/memos.h"
#include "kv/data/replica_log.h"

static void assert_resumption_closes(struct stage *g, const char *replies, enum obstacle obstacle)
{
    assert_string_equal(stage_resume(g), replies);
    entrance_assert_closed(&g->e, obstacle);
}

/* --- the replies of a receipt --- */

STAGE_TEST(failover_rule_5_a_receipt_has_the_replies_that_have_left_since_the_last_tick)
{
    stage_lose_reply(g, "ECHO first\n");
    stage_tick(g);
    stage_lose_reply(g, "INCR n\n");
    assert_string_equal(stage_resume(g), "first\n1\n");
}

STAGE_TEST(failover_rule_5_a_receipt_has_the_replies_that_are_still_in_the_tunnel)
{
    g->e.flow = OUTPUT_IS_STUCK;
    stage_ask(g, "ECHO first\n");
    stage_tick(g);
    stage_tick(g);
    stage_ask(g, "INCR n\n");
    assert_string_equal(stage_resume(g), "first\n1\n");
}

STAGE_TEST(failover_rule_5_a_leader_keeps_no_replies_of_an_idle_guest)
{
    stage_tick(g);
    stage_tick(g);
    assert_int_equal(stage_route(g)->receipts.sent.capacity, 0);
}

STAGE_TEST(failover_rule_5_a_receipt_has_no_wrong_reply_after_a_failed_copy)
{
    static const uint8_t large[4096];
    struct session *guest = stage_route(g)->session;
    guest->route->receipts.logged -= sizeof large; /* as if these were its last replies */
    failing_allocator_arm(&g->s.pair->allocator, 1);
    receipts_note_sent(guest, bytes_of(large, sizeof large - 1000));
    assert_true(failing_allocator_disarm(&g->s.pair->allocator));
    stage_lose_reply(g, "ECHO a\n");
    stage_lose_reply(g, "INCR n\n");
    assert_string_equal(stage_resume(g), "a\n1\n");
}

STAGE_TEST(failover_rule_5_a_hidden_reply_hides_no_later_one)
{
    stage_ask(g, "CONFIG GET maxmemory\n");
    stage_lose_reply(g, "INCR n\n");
    assert_string_equal(stage_resume(g), "1\n");
}

STAGE_TEST(failover_rule_5_a_closing_guest_has_no_receipt)
{
    stage_lose_reply(g, "INCR n\nQUIT\n");
    assert_resumption_closes(g, "", OBSTACLE_DOUBT);
}

STAGE_TEST(failover_rule_5_a_receipt_is_not_written_into_a_paused_script)
{
    entrance_send(&g->e, "INCR n\n");
    entrance_deliver(&g->e);
    guests_read_all(g->clients, g->s.pair->now);
    stage_begin_script(g);
    stage_wait(g);
    assert_false(list_is_empty(&g->clients->receipts.owed));
}

/* --- replies that wait --- */

STAGE_TEST(failover_rule_5_a_receipt_has_the_reply_to_a_change_of_users)
{
    stage_lose_reply(g, "ACL SETUSER app on\n");
    assert_string_equal(stage_resume(g), "OK\n");
    assert_string_equal(stage_ask(g, "PING\n"), "+PONG\n");
}

STAGE_TEST(failover_rule_5_a_change_of_users_brings_no_hidden_reply_into_the_log)
{
    stage_lose_reply(g, "CONFIG GET maxmemory\nACL SETUSER app on\n");
    assert_resumption_closes(g, "", OBSTACLE_UNFINISHED);
}

STAGE_TEST(failover_rule_5_a_change_of_users_removes_no_other_obstacle)
{
    stage_lose_reply(g, "CLIENT TRACKING on\nACL SETUSER app on\n");
    stage_resume(g);
    entrance_assert_closed(&g->e, OBSTACLE_OBSERVER);
}

static uint64_t a_second_later_us(void *owner)
{
    return *(uint64_t *)owner += 1000000;
}

/* The script pauses, so its job has the reply until the reply before it has left. */
STAGE_TEST(failover_rule_5_a_change_of_users_does_not_finish_the_script_after_it)
{
    g->clients->host.owner = &g->script_us;
    g->clients->host.monotonic_us = a_second_later_us;
    g->s.replica->config.script_timeout_ms = 1000000;
    stage_lose_reply(g, "ACL SETUSER app on\nINCR n\nEVAL \"for i=1,300000 do end\" 0\n");
    while (g->s.replica->request.paused)
        stage_wait(g);
    stage_commit(g);
    assert_true(scene_shows(&g->s, "n"));
    assert_non_null(stage_route(g)->session->job);
    stage_resume(g);
    entrance_assert_closed(&g->e, OBSTACLE_UNFINISHED);
}

STAGE_TEST(failover_rule_5_a_receipt_has_no_reply_that_waits_for_peers)
{
    g->s.replica->config.min_acks = 4;
    stage_lose_reply(g, "INCR n\n");
    assert_resumption_closes(g, "", OBSTACLE_UNFINISHED);
}

/* --- memos that the test writes --- */

/* Begins an entry, to which the test can add memos until the next turn. */
static void begin_entry(struct stage *g)
{
    session_read(&visitor_new(g->s.pair, A)->session, g->s.pair->now, bytes_text("SET k v\n"));
}

/* state_bytes: what the receipt claims to have. */
static void put_receipt(struct stage *g, uint64_t id, struct checkpoint point, uint32_t state_bytes,
                        struct bytes replies)
{
    size_t size = 8 + CHECKPOINT_BYTES + 4 + replies.size;
    struct buffer *out = memos_begin(g->s.log, MEMO_RECEIPT, size);
    frame_put_u64(out, id);
    checkpoint_put(out, &point);
    frame_put_u32(out, state_bytes);
    buffer_append(out, replies);
}

/* The client has sent INCR, and no leader has got it. Returns the checkpoint after that command and the reply "7". */
static struct checkpoint begin_entry_of_lost_request(struct stage *g)
{
    entrance_send(&g->e, "INCR n\n");
    struct checkpoint point = stage_cut(g).point;
    begin_entry(g);
    point.input += strlen("INCR n\n");
    point.output += strlen("7\n");
    point.position.stamp = g->s.log->last;
    return point;
}

static void put_good_receipt(struct stage *g, uint64_t id, struct checkpoint point)
{
    put_receipt(g, id, point, 0, bytes_text("7\n"));
}

STAGE_TEST(failover_rule_6_a_receipt_replaces_its_command)
{
    put_good_receipt(g, g->connections, begin_entry_of_lost_request(g));
    assert_string_equal(stage_resume(g), "7\n");
    assert_false(scene_shows(&g->s, "n"));
}

STAGE_TEST(failover_rule_6_a_malformed_receipt_leaves_its_guest_in_doubt_despite_a_later_one)
{
    enum { SHORT, STATE_TOO_LARGE, REPLIES_TOO_LARGE, INPUT_GOES_BACK, FAULTS };
    for (int fault = 0; fault < FAULTS; fault++) {
        stage_reconnect(g);
        struct checkpoint good = begin_entry_of_lost_request(g), bad = good;
        bad.output = fault == REPLIES_TOO_LARGE ? 1 : UINT64_MAX;
        bad.input = fault == INPUT_GOES_BACK ? 0 : good.input;
        if (fault == SHORT)
            frame_put_u64(memos_begin(g->s.log, MEMO_RECEIPT, 8), g->connections);
        else
            put_receipt(g, g->connections, bad, fault == STATE_TOO_LARGE ? 3 : 0,
                        bytes_text("7\n"));
        put_good_receipt(g, g->connections, good);
        assert_resumption_closes(g, "", OBSTACLE_DOUBT);
    }
}

STAGE_TEST(failover_rule_6_an_entry_with_an_unreadable_memo_leaves_all_input_in_doubt)
{
    static const struct {
        char kind;
        size_t size;
    } memos[] = {{'?', 8}, {MEMO_AUTHOR, 7}, {MEMO_MESSAGE, 8}};
    for (size_t i = 0; i < sizeof memos / sizeof *memos; i++) {
        stage_reconnect(g);
        struct checkpoint point = begin_entry_of_lost_request(g);
        buffer_append(memos_begin(g->s.log, (enum memo_kind)memos[i].kind, memos[i].size),
                      bytes_of("whatever", memos[i].size));
        put_good_receipt(g, g->connections, point);
        assert_resumption_closes(g, "", OBSTACLE_DOUBT);
    }
}

STAGE_TEST(failover_rule_6_a_receipt_at_the_position_of_the_ticket_is_no_news)
{
    struct checkpoint point = begin_entry_of_lost_request(g);
    point.position = g->e.passage.last.point.position;
    put_good_receipt(g, g->connections, point);
    assert_string_equal(stage_resume(g), "1\n");
}

/* Returns another id that the index of memos keeps in the same chain. */
static uint64_t colliding_id(const struct stage *g)
{
    uint64_t id = g->connections + 1, seed = g->clients->awaited.seed;
    while ((uint16_t)hash_mix(id, seed) != (uint16_t)hash_mix(g->connections, seed))
        id++;
    return id;
}

STAGE_TEST(failover_rule_6_the_memos_of_another_connection_do_not_count)
{
    put_good_receipt(g, colliding_id(g), begin_entry_of_lost_request(g));
    assert_string_equal(stage_resume(g), "1\n");

    begin_entry(g);
    memos_name_author(g->s.log, colliding_id(g)); /* as CLIENT KILL does */
    stage_cut(g);
    stage_commit(g);
    stage_resume(g);
    assert_string_equal(stage_ask(g, "PING\n"), "+PONG\n");
}

STAGE_TEST(failover_rule_6_a_receipt_is_no_kill)
{
    struct oplog_position before = g->s.log->merged;
    stage_ask(g, "INCR n\n");
    struct ticket ticket = stage_cut(g);
    ticket.point.position = before;
    stage_show(g, ticket);
    assert_string_equal(stage_ask(g, "PING\n"), "+PONG\n");
}

STAGE_TEST(failover_rule_6_a_gap_in_the_messages_closes_no_client_that_has_not_subscribed)
{
    struct ticket idle = stage_cut(g);
    idle.id++;
    stage_resume(g);
    stage_lose_reply(g, "INCR n\n");
    begin_entry(g);
    frame_put_u64(memos_begin(g->s.log, MEMO_GAP, 8), g->s.log->last);
    assert_string_equal(stage_resume(g), "1\n");

    stage_ask_beside(g, "CLIENT KILL TYPE normal\n");
    assert_int_equal(receipts_find_kill(g->clients, &idle), OBSTACLE_NONE);
}

STAGE_TEST(failover_rule_5_an_entry_with_many_memos_leaves_the_replies_out)
{
    static uint8_t ample[MEMOS_AMPLE_BYTES];
    g->s.replica->config.backlog_bytes = 4 * sizeof ample;
    begin_entry(g);
    put_receipt(g, g->connections + 1, (struct checkpoint){}, 0, bytes_of(ample, sizeof ample));
    stage_lose_reply(g, "INCR n\n");
    assert_resumption_closes(g, "", OBSTACLE_REPLY);
}

/* --- the search --- */

STAGE_TEST(failover_rule_6_a_command_runs_once_whichever_allocation_of_the_search_fails)
{
    bool has_failed = true;
    for (uint64_t n = 1; has_failed; n++) {
        stage_reconnect(g);
        stage_ask(g, "DEL n\n");
        stage_lose_reply(g, "CLIENT SETNAME me\nINCR n\n");
        receipts_drop_index(g->clients);
        stage_show(g, stage_cut(g));
        failing_allocator_arm(&g->s.pair->allocator, n);
        guests_read_all(g->clients, g->s.pair->now);
        has_failed = failing_allocator_disarm(&g->s.pair->allocator);
        const char *replies = stage_ask(g, "CLIENT GETNAME\n");
        if (g->e.passage.state == PASSAGE_OPEN)
            assert_string_equal(replies, "OK\n1\nme\n");
        assert_int_equal(g->e.counts.closed[OBSTACLE_DOUBT] + g->e.counts.closed[OBSTACLE_STATE],
                         0);
        assert_string_equal(pair_command(g->s.pair, A, "GET n"), "1");
    }
}

STAGE_TEST(failover_rule_6_an_idle_connection_resumes_without_memory_for_the_search)
{
    struct ticket ticket = stage_cut(g);
    failing_allocator_arm(&g->s.pair->allocator, 1);
    assert_int_equal(receipts_find_kill(g->clients, &ticket), OBSTACLE_NONE);
    assert_true(failing_allocator_disarm(&g->s.pair->allocator));
}

STAGE_TEST(failover_rule_6_a_search_finds_its_receipts_after_the_log_has_lost_its_entries)
{
    stage_lose_reply(g, "INCR n\n");
    assert_string_equal(stage_resume(g), "1\n");
    stage_ask(g, "SET k v\n");
    oplog_clear(g->s.log);
    entrance_send(&g->e, "INCR n\n");
    assert_string_equal(stage_resume(g), "2\n"); /* the log is empty */
    oplog_clear(g->s.log);
    stage_lose_reply(g, "INCR n\n");
    assert_string_equal(stage_resume(g), "3\n"); /* the log begins at the ticket */
}

STAGE_TEST(failover_rule_6_the_index_of_memos_lives_only_while_tickets_come)
{
    stage_resume(g);
    stage_tick(g);
    assert_non_null(g->clients->receipts.index);
    stage_tick(g);
    assert_null(g->clients->receipts.index);
}

PAIR_TEST(3, failover_rule_6_nodes_keep_their_log_for_guests_only_while_there_are_some)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    const struct replica *leader = &p->nodes[A].node->replica;
    struct visitor *v = visitor_new(p, C);
    visitor_ask(v, "PING\n");
    pair_run(p, NODE_TICK_MS);
    visitor_free(v);
    pair_run(p, replica_resume_ms(leader) - NODE_TICK_MS);
    assert_true(leader->log.has_guests);
    pair_run(p, 3 * NODE_TICK_MS);
    assert_false(leader->log.has_guests);
}
