/* MULTI, EXEC and WATCH. */
#include "client.h"

#include "kv/client/transaction.h"

static struct session *session_of(struct pair *p)
{
    return &p->nodes[0].session;
}

/* Somebody else writes. */
static void write_key(struct pair *p, const char *key, const char *value)
{
    struct record rec = {.key = bytes_text(key), .value = bytes_text(value)};
    assert_int_equal(replica_write(&p->nodes[0].node->replica, pair_now(p, 0), &rec), 0);
}

/* A key that is not there is the same to it as one that is deleted, or has expired. */
CLIENT_TEST(watch_knows_when_a_key_expires)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "PSETEX a 100 1\nWATCH a\nMULTI\nPING", "OK\nOK\nOK\nQUEUED");
    p->now.wall_ms += 100;
    assert_answer(p, "EXEC", "NOT_FOUND");
    assert_answer(p, "WATCH a\nDEL a\nMULTI\nPING\nEXEC", "OK\n0\nOK\nQUEUED\n1\n+PONG");
}

CLIENT_TEST(watch_notices_a_key_that_comes_and_expires)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "WATCH a\nPSETEX a 100 1\nMULTI\nPING", "OK\nOK\nOK\nQUEUED");
    pair_run(p, 500);
    assert_answer(p, "EXEC", "NOT_FOUND");
}

CLIENT_TEST(watch_ignores_the_fields_of_an_expired_key)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "HSETEX h PX 200 FIELDS 1 f v\nPEXPIRE h 100", "1\n1");
    p->now.wall_ms += 100;
    assert_answer(p, "WATCH h\nMULTI\nPING", "OK\nOK\nQUEUED");
    p->now.wall_ms += 100;
    assert_answer(p, "EXEC", "1\n+PONG");
}

CLIENT_TEST(exec_promises_as_much_as_its_writes)
{
    static const char *const transactions[] = {"MULTI\nSET a 1\nGET a", "MULTI\nGET a\nSET a 1"};
    struct pair *p = *state;
    p->nodes[0].config.min_acks = 1;
    p->nodes[0].config.ack_timeout_ms = 1000;
    pair_start(p, 0);
    for (size_t i = 0; i < 2; i++) {
        assert_answer(p, transactions[i], "OK\nQUEUED\nQUEUED");
        assert_answer(p, "EXEC", "");
        pair_run(p, 1500);
        assert_non_null(strstr(pair_replies(p, 0), "0 of 1 peers confirmed within"));
    }
    assert_answer(p, "MULTI\nGET a\nEXEC", "OK\nQUEUED\n1\n1");
}

CLIENT_TEST(exec_runs_while_the_node_loads_what_may_run_then)
{
    struct pair *p = *state;
    pair_start(p, 0);
    p->nodes[0].node->replica.joining = true;
    client_send(p, "MULTI");
    assert_resp(p, "ECHO a", "+QUEUED");
    assert_resp(p, "EXEC", "*1\r\n$1\r\na");
    client_send(p, "MULTI");
    assert_memory_equal(client_send(p, "GET a"), "-LOADING ", 9);
    assert_resp(p, "EXEC", "-EXECABORT Transaction discarded because of previous errors.");
    p->nodes[0].node->replica.joining = false;
}

static void fill_memory(struct pair *p, bool on)
{
    p->nodes[0].node->replica.config.max_memory_bytes = on ? 1 : 0;
}

static void break_clock(struct pair *p, bool on)
{
    p->nodes[0].node->mesh.clock_disagrees = on;
}

/* Otherwise the old key would be deleted, and the new one not written. */
CLIENT_TEST(a_node_that_refuses_writes_runs_no_half_of_a_transaction)
{
    static const struct {
        void (*set)(struct pair *p, bool on);
        const char *reason;
    } CAUSES[] = {{fill_memory, "memory is full at 1 bytes"}, {break_clock, "this node's clock"}};
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "SET old data", "OK");
    for (size_t i = 0; i < sizeof CAUSES / sizeof CAUSES[0]; i++) {
        CAUSES[i].set(p, true);
        pair_command(p, 0, "MULTI\nDEL old");
        assert_true(client_is_refused(p, "SET new data", CAUSES[i].reason));
        assert_answer(p, "EXEC", "ERROR Transaction discarded because of previous errors.");
        CAUSES[i].set(p, false);
        assert_answer(p, "MULTI\nDEL old\nSET new data", "OK\nQUEUED\nQUEUED");
        CAUSES[i].set(p, true);
        assert_true(client_is_refused(p, "EXEC", "Transaction discarded because of: "));
        CAUSES[i].set(p, false);
        assert_answer(p, "GET old\nEXISTS new", "data\n0");
    }
}

CLIENT_TEST(a_transaction_that_has_begun_is_not_stopped_by_full_memory)
{
    struct pair *p = *state;
    char line[1100];
    pair_start(p, 0);
    uint64_t empty = store_memory_bytes(p->nodes[0].node->replica.store);
    p->nodes[0].node->replica.config.max_memory_bytes = empty + 1500;
    snprintf(line, sizeof line, "MULTI\nSET a %0*d\nSET b %0*d", 500, 0, 500, 0);
    assert_answer(p, line, "OK\nQUEUED\nQUEUED");
    write_key(p, "c", "written meanwhile");
    assert_answer(p, "EXEC", "2\nOK\nOK");
}

CLIENT_TEST(waiting_does_not_wait_within_exec)
{
    struct pair *p = *state;
    pair_start(p, 0);
    client_send(p, "MULTI");
    assert_resp(p, "WAIT 5 0", "+QUEUED");
    assert_resp(p, "WAITAOF 0 5 0", "+QUEUED");
    assert_resp(p, "EXEC", "*2\r\n:0\r\n*2\r\n:0\r\n:0");
}

CLIENT_TEST(exec_may_end_its_own_connection)
{
    struct pair *p = *state;
    pair_start(p, 0);
    client_send(p, "MULTI");
    assert_resp(p, "CLIENT KILL ID 1 SKIPME no", "+QUEUED");
    assert_resp(p, "PING", "+QUEUED");
    assert_resp(p, "EXEC", "*2\r\n:1\r\n+PONG");
    assert_true(session_finished(session_of(p)));
}

CLIENT_TEST(exec_runs_nothing_after_a_watch_that_was_refused)
{
    struct pair *p = *state;
    p->nodes[0].config.max_query_bytes = 100;
    pair_start(p, 0);
    assert_answer(p, "WATCH a b", "OK");
    assert_answer(p, "WATCH c d e f", "ERROR watched keys take at most 100 bytes (--max-query)");
    assert_answer(p, "MULTI\nSET a 1\nEXEC",
                  "OK\nQUEUED\nERROR Transaction discarded because of previous errors.");
    assert_answer(p, "WATCH a\nMULTI\nSET a 1\nEXEC", "OK\nOK\nQUEUED\n1\nOK");
}

CLIENT_TEST(what_is_queued_is_limited)
{
    struct pair *p = *state;
    p->nodes[0].config.max_query_bytes = 100;
    pair_start(p, 0);
    /* 8 for how many words, and 8 each: 8 + (8 + 3) + (8 + 1) + (8 + 4) = 40 */
    assert_answer(p, "MULTI\nSET a 1234\nSET b 1234", "OK\nQUEUED\nQUEUED");
    assert_answer(p, "SET c 1234", "ERROR a transaction takes at most 100 bytes (--max-query)");
    assert_answer(p, "EXEC", "ERROR Transaction discarded because of previous errors.");
}

/* The last reply of a transaction completes its list, which inserts the number of lines before it. */
CLIENT_TEST(a_last_reply_that_is_too_long_leaves_the_others_whole)
{
    struct pair *p = *state;
    char value[201], expected[2048];
    memset(value, 'v', 200);
    value[200] = 0;
    p->nodes[0].config.max_reply_bytes = 300;
    pair_start(p, 0);
    write_key(p, "big", value);
    write_key(p, "small", "12345");
    const char *const last[] = {"GET big", "MGET big big"};
    for (unsigned i = 0; i < 2; i++) {
        assert_answer(p, "MULTI\nGET big\nGET small", "OK\nQUEUED\nQUEUED");
        assert_answer(p, last[i], "QUEUED");
        const char *answer = pair_command(p, 0, "EXEC");
        snprintf(expected, sizeof expected, "3\n%s\n12345\nERROR ", value);
        assert_memory_equal(answer, expected, strlen(expected));
        assert_null(strchr(answer + strlen(expected), '\n'));
    }
}

CLIENT_TEST(a_transaction_that_writes_gets_its_whole_reply)
{
    struct pair *p = *state;
    char line[300], expected[600];
    p->nodes[0].config.max_reply_bytes = 300;
    pair_start(p, 0);
    snprintf(line, sizeof line, "RPUSH jobs %0200d", 0);
    pair_command(p, 0, line);
    pair_command(p, 0, line);
    assert_true(client_is_refused(p, "LPOP jobs 2", "--max-reply"));
    assert_answer(p, "MULTI\nLRANGE jobs 0 -1\nDEL jobs", "OK\nQUEUED\nQUEUED");
    snprintf(expected, sizeof expected, "3\n%0200d\n%0200d\n1", 0, 0);
    assert_answer(p, "EXEC", expected);
}

CLIENT_TEST(random_elements_end_also_in_a_transaction_that_writes)
{
    struct pair *p = *state;
    p->nodes[0].config.max_reply_bytes = 300;
    pair_start(p, 0);
    assert_answer(p, "MULTI\nSADD s a\nSRANDMEMBER s -100000", "OK\nQUEUED\nQUEUED");
    assert_non_null(strstr(pair_command(p, 0, "EXEC"), "over 300 bytes (--max-reply)"));
}

/* Returns whether an allocation failed. All is run then or nothing, and what was watched is not forgotten
 * in silence. */
static bool check_memory(uint64_t n)
{
    struct pair p;
    pair_open(&p, 1);
    pair_start(&p, 0);
    buffer_reserve(session_output(&p.nodes[0].session), 1u << 10);
    failing_allocator_arm(&p.allocator, n);
    session_read(&p.nodes[0].session, p.now, bytes_text("WATCH w\nMULTI\nSET a 1\nSET b 2\n"));
    bool failed = failing_allocator_disarm(&p.allocator);
    if (!p.nodes[0].session.failed) {
        write_key(&p, "w", "1");
        pair_command(&p, 0, "EXEC");
        uint64_t count = store_live_count(p.nodes[0].node->replica.store);
        assert_true(count == 1 || (count == 3 && failed));
    }
    pair_close(&p);
    return failed;
}

TEST(without_memory_nothing_is_forgotten_in_silence)
{
    uint64_t n = 1;
    while (check_memory(n))
        n++;
    assert_true(n > 3);
}
