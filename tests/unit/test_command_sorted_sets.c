/* Commands on sorted sets and places: what a comparison with Redis cannot show. */
#include "client.h"

CLIENT_TEST(a_sorted_set_is_readable_as_lines)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "ZADD pets 1.5 \"black cat\" 2 dog", "2");
    assert_answer(p, "ZRANGE pets 0 -1 WITHSCORES", "4\n\"black cat\"\n1.5\ndog\n2");
    assert_answer(p, "ZSCORE pets cat", "NOT_FOUND");
    assert_answer(p, "ZMPOP 1 pets MIN", "3\npets\n\"black cat\"\n1.5");
    assert_answer(p, "ZMPOP 1 other MIN", "NOT_FOUND");
    assert_answer(p, "GEOADD towns 13.4 52.5 Berlin", "1");
    assert_answer(p, "GEOSEARCH towns FROMLONLAT 13 52 BYRADIUS 99 km WITHDIST",
                  "2\nBerlin\n61.9250");
}

/* --- limits -------------------------------------------------------------------------------- */

CLIENT_TEST(a_limit_refuses_all_members_or_none)
{
    struct pair *p = *state;
    struct node_config *config;
    pair_start(p, 0);
    config = &p->nodes[0].node->replica.config;
    assert_resp(p, "ZADD z 1 a 2 b", ":2");
    config->max_memory_bytes = store_memory_bytes(p->nodes[0].node->replica.store) + 100;
    assert_resp(p, "ZADD z 1 0123456789012345678901234567890123456789 2 01234567890123456789 3 c",
                "-OOM command not allowed when used memory > 'maxmemory'.");
    assert_resp(p, "ZCARD z", ":2");
    config->max_memory_bytes = 1;
    assert_resp(p, "ZUNIONSTORE t 1 z", "-OOM command not allowed when used memory > 'maxmemory'.");
    assert_resp(p, "ZPOPMIN z", "*2\r\n$1\r\na\r\n$1\r\n1");
}

CLIENT_TEST(a_refused_reply_removes_nothing)
{
    static const char *const refused[] = {
        "ZRANGE z 0 -1", "ZPOPMIN z 3",
        "ZPOPMAX z 3",   "ZMPOP 1 z MIN COUNT 3",
        "ZUNION 1 z",    "GEOSEARCH z FROMMEMBER a2345678901234567890 BYRADIUS 99 km"};
    struct pair *p = *state;
    p->nodes[0].config.max_reply_bytes = 60;
    pair_start(p, 0);
    assert_resp(p, "ZADD z 1 a2345678901234567890 2 b2345678901234567890 3 c2345678901234567890",
                ":3");
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++)
        assert_resp(p, refused[i],
                    "-ERR the answer would be over 60 bytes (--max-reply); ask for less at a time");
    assert_resp(p, "ZCARD z", ":3");
}

CLIENT_TEST(rmw_reject_refuses_only_what_could_be_lost)
{
    struct pair *p = *state;
    p->nodes[0].config.rmw_reject = true;
    pair_start(p, 0);
    assert_answer(p, "ZADD z 1 a 2 b", "2");
    assert_answer(p, "ZADD z INCR 1 a", "2");
    assert_answer(p, "ZREMRANGEBYRANK z 0 0", "1");
    assert_answer(p, "GEORADIUS z 1 1 1 m", "0");
    assert_true(client_is_refused(p, "ZADD z NX 1 a", "--rmw reject"));
    assert_true(client_is_refused(p, "ZPOPMIN z", "--rmw reject"));
    assert_true(client_is_refused(p, "GEORADIUS z 1 1 1 m STORE y", "--rmw reject"));
}

/* --- two nodes ----------------------------------------------------------------------------- */

PAIR_TEST(2, two_nodes_merge_a_sorted_set_member_by_member)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    client_write_both(p, "ZADD z 1 a 5 b", "ZADD z 2 a 6 c");
    client_assert_both(p, "ZRANGE z 0 -1 WITHSCORES", "6\na\n2\nb\n5\nc\n6");
    client_write_both(p, "ZINCRBY z 1.5 a", "ZINCRBY z 2 a"); /* no increment is lost */
    client_assert_both(p, "ZRANGE z 0 -1 WITHSCORES", "6\nb\n5\na\n5.5\nc\n6");
    client_write_both(p, "ZINCRBY z 1 new", "ZADD z INCR 2 new");
    client_assert_both(p, "ZSCORE z new", "3");
    client_write_both(p, "ZINCRBY z inf a", "ZINCRBY z 1 a");
    client_assert_both(p, "ZREVRANGE z 0 0", "1\na");
    client_write_both(p, "ZADD z 9 d", "ZPOPMIN z 9"); /* only what the second node had seen goes */
    client_assert_both(p, "ZRANGE z 0 -1", "1\nd");
    client_write_both(p, "ZADD z 8 e", "ZUNIONSTORE z 1 z"); /* this is a new life */
    client_assert_both(p, "ZRANGE z 0 -1", "1\nd");
    assert_true(pair_is_equal(p));
}
