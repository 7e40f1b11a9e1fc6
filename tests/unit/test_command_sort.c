/* SORT: what a comparison with Redis cannot show. */
#include "client.h"

CLIENT_TEST(a_limit_refuses_the_whole_list)
{
    struct pair *p = *state;
    p->nodes[0].config.max_reply_bytes = 60;
    pair_start(p, 0);
    assert_resp(p, "SADD s 3 1 2", ":3");
    assert_resp(p, "SET w3 a-text-of-21-bytes-ab", "+OK");
    assert_resp(p, "SORT s GET w* GET w* GET w*",
                "-ERR the answer would be over 60 bytes (--max-reply); ask for less at a time");
    p->nodes[0].node->replica.config.max_memory_bytes = 1;
    assert_resp(p, "SORT s STORE t", "-OOM command not allowed when used memory > 'maxmemory'.");
    assert_resp(p, "EXISTS t", ":0");
    assert_resp(p, "SORT t STORE s", ":0");
    assert_resp(p, "EXISTS s", ":0");
}

CLIENT_TEST(rmw_reject_refuses_only_what_writes)
{
    struct pair *p = *state;
    p->nodes[0].config.rmw_reject = true;
    pair_start(p, 0);
    assert_answer(p, "SADD s 3 1 2", "3");
    assert_answer(p, "SORT s DESC", "3\n3\n2\n1");
    assert_true(client_is_refused(p, "SORT s STORE t", "--rmw reject"));
}

PAIR_TEST(2, a_sorted_list_has_the_same_order_on_all_nodes)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_command(p, 0, "SADD s 3 1 2 10");
    pair_command(p, 0, "SORT s DESC STORE l");
    pair_settle(p);
    for (uint32_t i = 0; i < 2; i++)
        assert_string_equal(pair_command(p, i, "SORT l BY nothing"), "4\n10\n3\n2\n1");
}

CLIENT_TEST(sort_refuses_a_stream)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_command(p, 0, "XADD s 1-1 f v");
    assert_resp(p, "SORT s", "-WRONGTYPE Operation against a key holding the wrong kind of value");
}
