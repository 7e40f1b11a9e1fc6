/* Commands on lists: what a comparison with Redis cannot show. */
#include "client.h"

#include "kv/client/blocking.h"

CLIENT_TEST(a_list_is_readable_as_lines)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "RPUSH pets \"black cat\" dog", "2");
    assert_answer(p, "LRANGE pets 0 -1", "2\nblack cat\ndog");
    assert_answer(p, "LMPOP 1 pets LEFT", "2\npets\nblack cat");
    assert_answer(p, "BLPOP pets 0", "2\npets\ndog");
    assert_answer(p, "LPOP pets", "NOT_FOUND");
}

CLIENT_TEST(a_limit_refuses_all_items_or_none)
{
    struct pair *p = *state;
    struct node_config *config;
    pair_start(p, 0);
    config = &p->nodes[0].node->replica.config;
    assert_resp(p, "RPUSH l a b", ":2");
    config->max_memory_bytes = store_memory_bytes(p->nodes[0].node->replica.store) + 100;
    assert_resp(p, "LPUSH l 0123456789012345678901234567890123456789 01234567890123456789 c",
                "-OOM command not allowed when used memory > 'maxmemory'.");
    config->max_memory_bytes = 1;
    assert_resp(p, "LMOVE l m LEFT LEFT",
                "-OOM command not allowed when used memory > 'maxmemory'.");
    assert_resp(p, "LPOP l", "$1\r\na");
    assert_resp(p, "LRANGE l 0 -1", "*1\r\n$1\r\nb");
}

CLIENT_TEST(a_refused_reply_removes_nothing)
{
    static const char *const refused[] = {"LRANGE l 0 -1", "LPOP l 3", "RPOP l 3",
                                          "LMPOP 1 l LEFT COUNT 3", "BLMPOP 0 1 l LEFT COUNT 3"};
    struct pair *p = *state;
    p->nodes[0].config.max_reply_bytes = 60;
    pair_start(p, 0);
    assert_resp(p, "RPUSH l a2345678901234567890 b2345678901234567890 c2345678901234567890", ":3");
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++)
        assert_resp(p, refused[i],
                    "-ERR the answer would be over 60 bytes (--max-reply); ask for less at a time");
    assert_resp(p, "LLEN l", ":3");
}

/* Lets the n-th allocation of a command that is to wait fail. Returns false if it needs fewer. */
static bool fail_to_wait(uint64_t n)
{
    struct pair p;
    pair_open(&p, 1);
    p.nodes[0].peers = 0;
    pair_start(&p, 0);
    struct session *s = &p.nodes[0].session;
    const struct key_changes *changes = &p.nodes[0].node->replica.changes;
    client_send(&p, "PING");
    buffer_reserve(session_output(s), 4096);
    failing_allocator_arm(&p.allocator, n);
    session_read(s, p.now, bytes_text("BLPOP a b a 0\r\n"));
    bool failed = failing_allocator_disarm(&p.allocator);
    assert_true(failed != blocking_is_blocked(s));
    assert_int_equal(changes->listeners, failed ? 0 : 2);
    if (failed)
        assert_true(s->failed || strstr(pair_replies(&p, 0), "out of memory") != nullptr);
    else
        blocking_end(s, p.now, BLOCKING_TIMEOUT);
    assert_int_equal(changes->listeners, 0);
    pair_close(&p);
    return failed;
}

CLIENT_TEST(a_wait_that_cannot_begin_leaves_no_trace)
{
    uint64_t n = 1;
    while (fail_to_wait(n))
        n++;
    assert_true(n > 3);
}

/* --- two nodes ----------------------------------------------------------------------------- */

PAIR_TEST(2, items_that_two_nodes_push_at_once_both_stay)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_command(p, 0, "RPUSH l a b");
    pair_run(p, 1000);
    client_write_both(p, "LPOP l\nRPUSH l c", "RPUSH l d\nLPUSH l e");
    client_assert_both(p, "LRANGE l 0 -1", "4\ne\nb\nc\nd");
    client_write_both(p, "LTRIM l 1 0", "RPUSH l f");
    client_assert_both(p, "LRANGE l 0 -1", "1\nf");
    client_write_both(p, "RPUSH l g", "LTRIM l 100 -1");
    client_assert_both(p, "LRANGE l 0 -1", "1\ng");
}

/* Within the first seconds, peers may link that know this node, and have the same list. */
TEST(what_a_lone_node_removes_leaves_no_tombstone)
{
    struct pair p;
    pair_open(&p, 2);
    p.nodes[0].peers = 0;
    pair_start(&p, 0);
    assert_answer(&p, "RPUSH l a b c d", "4");
    assert_answer(&p, "LPOP l", "a");
    assert_int_equal(pair_info(&p, 0, "tombstones"), 1);
    pair_run(&p, 2 * p.nodes[0].config.max_clock_drift_ms);
    assert_answer(&p, "LPOP l", "b");
    assert_int_equal(pair_info(&p, 0, "tombstones"), 0);
    pair_start(&p, 1);
    pair_run(&p, 5000);
    assert_answer(&p, "LPOP l", "c");
    assert_int_equal(pair_info(&p, 0, "tombstones"), 1);
    pair_run(&p, 1000);
    assert_string_equal(pair_command(&p, 1, "LRANGE l 0 -1"), "1\nd");
    assert_true(pair_is_equal(&p));
    pair_close(&p);
}
