/* Commands on sets: what a comparison with Redis cannot show. */
#include "client.h"

CLIENT_TEST(a_set_is_readable_as_lines)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "SADD pets \"black cat\"", "1");
    assert_answer(p, "SMEMBERS pets", "1\n\"black cat\"");
    assert_answer(p, "SSCAN pets 0", "2\n0\n\"black cat\"");
    assert_answer(p, "SMISMEMBER pets dog \"black cat\"", "2\n0\n1");
    assert_answer(p, "SINTER pets other", "0");
    assert_answer(p, "SPOP pets", "\"black cat\"");
    assert_answer(p, "SPOP pets", "NOT_FOUND");
}

/* --- limits -------------------------------------------------------------------------------- */

CLIENT_TEST(a_limit_refuses_all_members_or_none)
{
    struct pair *p = *state;
    struct node_config *config;
    pair_start(p, 0);
    config = &p->nodes[0].node->replica.config;
    assert_resp(p, "SADD s a b", ":2");
    config->max_memory_bytes = store_memory_bytes(p->nodes[0].node->replica.store) + 100;
    assert_resp(p, "SADD s 0123456789012345678901234567890123456789 01234567890123456789 c",
                "-OOM command not allowed when used memory > 'maxmemory'.");
    assert_resp(p, "SCARD s", ":2");
    config->max_memory_bytes = 1;
    assert_resp(p, "SUNIONSTORE t s", "-OOM command not allowed when used memory > 'maxmemory'.");
    assert_resp(p, "SMOVE s t a", ":1");
    assert_resp(p, "SMEMBERS t", "*1\r\n$1\r\na");
}

CLIENT_TEST(a_refused_reply_removes_nothing)
{
    static const char *const refused[] = {"SMEMBERS s",        "SPOP s 3",   "SRANDMEMBER s 3",
                                          "SRANDMEMBER s -99", "SUNION s t", "SDIFF s t"};
    struct pair *p = *state;
    p->nodes[0].config.max_reply_bytes = 60;
    pair_start(p, 0);
    assert_resp(p, "SADD s a2345678901234567890 b2345678901234567890 c2345678901234567890", ":3");
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++)
        assert_resp(p, refused[i],
                    "-ERR the answer would be over 60 bytes (--max-reply); ask for less at a time");
    assert_resp(p, "SCARD s", ":3");
}

/* --- random members ------------------------------------------------------------------------ */

/* A few of many members are drawn in another way than some of a few. */
CLIENT_TEST(random_members_are_equally_likely)
{
    struct pair *p = *state;
    unsigned drawn[100] = {};
    char words[32];
    pair_start(p, 0);
    p->nodes[0].node->replica.random.state = unit_seed("random_members_are_equally_likely");
    for (unsigned i = 0; i < 100; i++) {
        snprintf(words, sizeof words, "SADD s %u", i);
        pair_command(p, 0, words);
    }
    for (unsigned i = 0; i < 5000; i++) {
        const char *reply = strchr(pair_command(p, 0, "SRANDMEMBER s 4"), '\n');
        unsigned long last = 100;
        for (; reply != nullptr; reply = strchr(reply + 1, '\n')) {
            unsigned long member = strtoul(reply + 1, nullptr, 10);
            assert_true(member != last);
            last = member;
            drawn[member]++;
        }
    }
    for (unsigned i = 0; i < 100; i++) /* seven standard deviations */
        assert_in_range(drawn[i], 200 - 97, 200 + 97);
}

/* --- two nodes ----------------------------------------------------------------------------- */

PAIR_TEST(2, two_nodes_merge_a_set_member_by_member)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    client_write_both(p, "SADD s a", "SADD s b");
    client_assert_both(p, "SMISMEMBER s a b", "2\n1\n1");
    client_write_both(p, "SREM s a", "SADD s a"); /* it was there, but the newest write wins */
    client_assert_both(p, "SMISMEMBER s a b", "2\n1\n1");
    client_write_both(p, "SADD s c", "SPOP s 9"); /* only what the second node had seen goes */
    client_assert_both(p, "SMEMBERS s", "1\nc");
    client_write_both(p, "SADD s d", "SUNIONSTORE s s"); /* this is a new life */
    client_assert_both(p, "SMEMBERS s", "1\nc");
    assert_string_equal(pair_command(p, 0, "SADD s 1 2 3 4 5 6 7 8 9"), "9");
    assert_int_equal(strlen(pair_command(p, 0, "SPOP s 4")), strlen("4\n1\n2\n3\n4"));
    pair_settle(p);
    client_assert_both(p, "SCARD s", "6");
    assert_true(pair_is_equal(p));
}
