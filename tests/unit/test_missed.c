/* What has happened while a connection had no leader: rule 13 and "Watched keys" in docs/internals/failover.md. */
#include "stage.h"

#include "kv/client/guests.h"
#include "kv/data/memos.h"

static bool resumes(struct stage *g)
{
    stage_resume(g);
    return g->e.passage.state == PASSAGE_OPEN;
}

/* The leader reads the ticket in the same turn as this request, whose entry is not sealed yet. */
static void show_ticket_after(struct stage *g, const char *request)
{
    stage_show(g, stage_cut(g));
    session_read(&visitor_new(g->s.pair, A)->session, g->s.pair->now, bytes_text(request));
}

/* --- events outside the log --- */

static bool resumes_after(struct stage *g, const char *request)
{
    stage_reconnect(g);
    stage_ask(g, request);
    return resumes(g);
}

STAGE_TEST(failover_rule_13_a_subscriber_closes_exactly_if_it_may_hear_of_removals_outside_the_log)
{
    static const char *const close[] = {"SUBSCRIBE __keyspace@0__:k\n",
                                        "SUBSCRIBE __keyevent@0__:evicted\n",
                                        "SUBSCRIBE __keyevent@0__:del\n",
                                        "PSUBSCRIBE *\n",
                                        "PSUBSCRIBE _?keyspace*\n",
                                        "PSUBSCRIBE [_]*\n",
                                        "PSUBSCRIBE \\_*\n",
                                        "PSUBSCRIBE __keyspace@0__:k\n",
                                        "PSUBSCRIBE __keyevent@0__:*\n"};
    static const char *const resume[] = {"SUBSCRIBE jobs:expired\n", "SUBSCRIBE *\n",
                                         "PSUBSCRIBE jobs*\n", "PSUBSCRIBE __other*\n"};
    stage_ask_beside(g, "CONFIG SET notify-keyspace-events Ex\nSETEX k 100 v\n");
    for (size_t i = 0; i < sizeof close / sizeof *close; i++)
        assert_false(resumes_after(g, close[i]));
    for (size_t i = 0; i < sizeof resume / sizeof *resume; i++)
        assert_true(resumes_after(g, resume[i]));
}

static bool listener_resumes_after(struct stage *g, const char *request)
{
    stage_ask_beside(g, request);
    return resumes_after(g, "SUBSCRIBE __keyspace@0__:k\n");
}

STAGE_TEST(failover_rule_13_a_subscriber_of_removals_resumes_while_none_can_be_announced)
{
    assert_true(listener_resumes_after(g, "CONFIG SET notify-keyspace-events Kxe\n"));
    assert_false(
        listener_resumes_after(g, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru\n"));
    assert_true(listener_resumes_after(g, "CONFIG SET notify-keyspace-events K$\nSETEX k 100 v\n"));

    g->clients->logged.expired_mono_ms = g->s.pair->now.mono_ms;
    assert_false(listener_resumes_after(g, "PING\n"));
    g->clients->logged.expired_mono_ms -= replica_resume_ms(g->s.replica);
    assert_true(listener_resumes_after(g, "PING\n"));
}

/* --- messages --- */

static size_t count_of(const char *part, const char *text)
{
    size_t count = 0;
    for (; (text = strstr(text, part)) != nullptr; text++)
        count++;
    return count;
}

STAGE_TEST(failover_rule_13_a_subscriber_gets_a_message_of_an_entry_that_is_not_sealed_yet)
{
    stage_ask(g, "SUBSCRIBE news\n");
    stage_cut(g);
    stage_wait(g);
    show_ticket_after(g, "PUBLISH news text\n");
    memos_name_author(g->s.log, g->connections + 1);
    assert_int_equal(count_of("text", stage_commit(g)), 1);
}

STAGE_TEST(failover_rule_13_a_subscriber_closes_if_the_unsealed_entry_may_lack_a_message)
{
    stage_ask(g, "SUBSCRIBE news\n");
    show_ticket_after(g, "SET k v\n");
    g->s.log->lacks_memos = true;
    stage_commit(g);
    entrance_assert_closed(&g->e, OBSTACLE_MESSAGE);

    for (uint64_t is_after_ticket = 0; is_after_ticket <= 1; is_after_ticket++) {
        stage_reconnect(g);
        stage_ask(g, "SUBSCRIBE news\n");
        uint64_t gap = g->e.passage.last.point.position.stamp - 1 + is_after_ticket;
        show_ticket_after(g, "SET k v\n");
        frame_put_u64(memos_begin(g->s.log, MEMO_GAP, 8), gap);
        session_read(&visitor_new(g->s.pair, A)->session, g->s.pair->now,
                     bytes_text("PUBLISH news text\n"));
        stage_commit(g);
        assert_int_equal(g->e.counts.closed[OBSTACLE_MESSAGE], is_after_ticket);
    }
}

STAGE_TEST(failover_rule_13_a_subscriber_gets_no_message_again_from_the_entry_of_its_position)
{
    stage_ask(g, "SUBSCRIBE news\n");
    struct ticket ticket = stage_cut(g);
    struct session *publisher = &visitor_new(g->s.pair, A)->session;
    session_read(publisher, g->s.pair->now, bytes_text("PUBLISH news first\n"));
    ticket.point.position.stamp = g->s.log->last;
    session_read(publisher, g->s.pair->now, bytes_text("PUBLISH news second\n"));
    stage_commit(g);
    stage_show(g, ticket);
    stage_commit(g);
    assert_true(count_of("first", g->got) == 0 && count_of("second", g->got) == 1);
}

STAGE_TEST(failover_rule_13_a_subscriber_of_a_name_as_channel_and_shard_gets_each_message_once)
{
    stage_ask(g, "SUBSCRIBE news\nSSUBSCRIBE news\n");
    g->e.flow = OUTPUT_IS_LATE;
    stage_ask_beside(g, "PUBLISH news text\n");
    assert_int_equal(count_of("text", stage_resume(g)), 1);
}

STAGE_TEST(failover_rule_13_a_subscriber_closes_in_a_stall)
{
    stage_ask(g, "SUBSCRIBE news\n");
    stage_cut(g);
    stage_stall(g);
    stage_show(g, stage_cut(g));
    stage_wait(g);
    entrance_assert_closed(&g->e, OBSTACLE_MESSAGE);
}

STAGE_TEST(failover_rule_13_a_subscriber_misses_no_message_whichever_allocation_fails)
{
    bool has_failed = true;
    for (uint64_t n = 1; has_failed; n++) {
        stage_reconnect(g);
        stage_ask(g, "SUBSCRIBE news\n");
        struct receipts_found found = {.point = g->e.passage.last.point};
        struct session *guest = stage_route(g)->session;
        stage_ask_beside(g, "PUBLISH news text\n");
        buffer_close(&guest->out);
        failing_allocator_arm(&g->s.pair->allocator, n);
        enum obstacle obstacle = receipts_resume(guest, g->s.pair->now, &found);
        has_failed = failing_allocator_disarm(&g->s.pair->allocator);
        assert_true(obstacle != OBSTACLE_NONE || buffer_size(&guest->out) > 0);
    }
}

/* --- watched keys --- */

enum outcome { RUNS, ABORTS, CLOSES };

static enum outcome outcome_of_exec(struct stage *g)
{
    const char *replies = stage_ask(g, "MULTI\nECHO ran\nEXEC\n");
    if (g->e.passage.state != PASSAGE_OPEN)
        return CLOSES;
    return strstr(replies, "ran") != nullptr ? RUNS : ABORTS;
}

static void watch_and_cut(struct stage *g, const char *request)
{
    stage_reconnect(g);
    stage_ask(g, request);
    stage_cut(g);
    stage_wait(g);
}

static enum outcome exec_after(struct stage *g, const char *watch, const char *missed)
{
    watch_and_cut(g, watch);
    stage_ask_beside(g, missed);
    stage_resume(g);
    return outcome_of_exec(g);
}

STAGE_TEST(watch_rule_only_a_missed_change_of_the_key_in_its_database_aborts)
{
    assert_int_equal(exec_after(g, "WATCH a\n", "SET other v\nSELECT 1\nSET a v\n"), RUNS);
    assert_int_equal(exec_after(g, "SET b v\nWATCH b\n", "SELECT 1\nFLUSHDB\n"), RUNS);
    assert_int_equal(exec_after(g, "SET c v\nWATCH c\n", "SET c v\n"), ABORTS);
    assert_int_equal(exec_after(g, "SET d v\nWATCH d\n", "FLUSHDB\nSET other v\n"), ABORTS);
}

STAGE_TEST(watch_rule_a_change_before_its_watch_does_not_abort)
{
    assert_int_equal(exec_after(g, "WATCH a\nSET b v\nWATCH b\n", "PING\n"), RUNS);
}

STAGE_TEST(watch_rule_a_change_in_an_entry_that_is_not_sealed_yet_aborts)
{
    watch_and_cut(g, "SET k v\nWATCH k\n");
    show_ticket_after(g, "SET k v\n");
    assert_int_equal(outcome_of_exec(g), ABORTS);
}

STAGE_TEST(watch_rule_a_committed_change_in_the_state_aborts_without_the_log)
{
    stage_ask(g, "WATCH k\n");
    stage_ask_beside(g, "SET k v\nDEL k\n");
    stage_ask(g, "PING\n");
    stage_cut(g);
    oplog_clear(g->s.log);
    assert_true(resumes(g));
    assert_int_equal(outcome_of_exec(g), ABORTS);
}

static enum outcome exec_after_local(struct stage *g, const char *watch, const char *first,
                                     const char *second)
{
    watch_and_cut(g, watch);
    pair_command(g->s.pair, A, first);
    scene_settle(&g->s);
    pair_command(g->s.pair, A, second);
    scene_settle(&g->s);
    stage_resume(g);
    return outcome_of_exec(g);
}

STAGE_TEST(watch_rule_a_local_write_aborts_if_the_key_is_gone_and_otherwise_closes)
{
    assert_int_equal(exec_after_local(g, "SET a v\nWATCH a\n", "DEL a", "PING"), ABORTS);
    assert_int_equal(exec_after_local(g, "WATCH b\n", "SET b v", "PING"), CLOSES);
    assert_int_equal(exec_after_local(g, "SADD c v\nWATCH c\n", "SADD c w", "SREM c w"), CLOSES);
}

STAGE_TEST(watch_rule_a_local_write_before_the_watch_matters_only_within_the_clock_drift)
{
    g->s.replica->config.max_clock_drift_ms = NODE_TICK_MS / 2;
    pair_command(g->s.pair, A,
                 "EVAL redis.call('SET','s','v','EX',99)redis.call('SADD','t','v') 0");
    scene_settle(&g->s);
    assert_int_equal(exec_after(g, "WATCH s\n", "PING\n"), RUNS); /* a plain string */
    assert_int_equal(exec_after(g, "WATCH t\n", "PING\n"), CLOSES);
    stage_tick(g);
    assert_int_equal(exec_after(g, "WATCH t\n", "PING\n"), RUNS);
}

STAGE_TEST(watch_rule_a_missed_change_counts_whichever_allocation_fails)
{
    bool has_failed = true;
    for (uint64_t n = 1; has_failed; n++) {
        watch_and_cut(g, "WATCH j k\n");
        stage_ask_beside(g, "SET k v\nDEL k\n");
        stage_show(g, stage_cut(g));
        failing_allocator_arm(&g->s.pair->allocator, n);
        guests_read_all(g->clients, g->s.pair->now);
        has_failed = failing_allocator_disarm(&g->s.pair->allocator);
        assert_int_not_equal(outcome_of_exec(g), RUNS);
    }
}
