/* The empty key is a key like any other, although a flush has no key either. */
#include "client.h"

/* How to write it, how to read it, and the answer. */
static const char *const TYPES[][3] = {{"SET \"\" 7", "GET \"\"", "7"},
                                       {"INCRBY \"\" 7", "GET \"\"", "7"},
                                       {"HSET \"\" \"\" 7", "HGET \"\" \"\"", "7"},
                                       {"SADD \"\" m", "SISMEMBER \"\" m", "1"},
                                       {"RPUSH \"\" 7", "LINDEX \"\" 0", "7"},
                                       {"ZADD \"\" 7 m", "ZSCORE \"\" m", "7"}};
#define TYPE_COUNT (sizeof TYPES / sizeof TYPES[0])

static struct pair *meshed(void **state)
{
    pair_start_all(*state);
    pair_run(*state, 3000);
    return *state;
}

PAIR_TEST(2, empty_key_holds_every_type_and_its_delete_is_no_flush)
{
    struct pair *p = meshed(state);
    pair_command(p, 0, "SET other v");
    for (size_t i = 0; i < TYPE_COUNT; i++) {
        pair_command(p, 0, TYPES[i][0]);
        assert_answer(p, "EXPIRE \"\" 100\nRENAME \"\" k\nRENAME k \"\"", "1\nOK\nOK");
        pair_settle(p);
        client_assert_both(p, TYPES[i][1], TYPES[i][2]);
        client_assert_both(p, "DBSIZE\nTTL \"\"", "2\n100");
        assert_answer(p, "DEL \"\"", "1");
        pair_run(p, 8000);
        client_assert_both(p, "DBSIZE\nGET other", "1\nv");
    }
}

PAIR_TEST(2, empty_key_ends_with_a_flush_and_can_begin_again)
{
    struct pair *p = meshed(state);
    for (size_t i = 0; i < TYPE_COUNT; i++) {
        pair_command(p, 0, "FLUSHDB");
        client_finish(p, 0);
        pair_settle(p);
        client_assert_both(p, "EXISTS \"\"", "0");
        pair_command(p, 1, TYPES[i][0]);
        pair_settle(p);
        client_assert_both(p, TYPES[i][1], TYPES[i][2]);
    }
}

PAIR_TEST(2, empty_key_reaches_a_new_node_in_a_delta)
{
    struct pair *p = meshed(state);
    for (size_t i = 0; i < TYPE_COUNT; i++) {
        pair_command(p, 1, "FLUSHDB");
        client_finish(p, 1);
        pair_command(p, 1, TYPES[i][0]);
        pair_settle(p);
        pair_stop(p, 1);
        pair_start(p, 1);
        pair_run(p, 5000);
        client_assert_both(p, TYPES[i][1], TYPES[i][2]);
    }
}

/* The parts of a large key are compared by themselves, in frames that name the key. */
PAIR_TEST(2, empty_key_with_many_parts_is_compared)
{
    struct pair *p = *state;
    char line[40];
    p->nodes[0].config.tombstone_memory_bytes = 1;
    meshed(state);
    pair_command(p, 0, "SADD \"\" gone");
    pair_settle(p);
    pair_cut(p, 0, 1);
    pair_reset(p, 0, 1);
    pair_command(p, 0, "SREM \"\" gone");
    for (uint32_t i = 0; i < 40000; i++) {
        snprintf(line, sizeof line, "SADD \"\" %u", i);
        pair_command(p, 0, line);
    }
    pair_run(p, 7000);
    pair_heal(p, 0, 1);
    pair_run(p, 10000);
    client_assert_both(p, "SCARD \"\"", "40000");
}

CLIENT_TEST(empty_key_can_be_watched)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "WATCH \"\"\nSET \"\" 1\nMULTI\nSET \"\" 2", "OK\nOK\nOK\nQUEUED");
    pair_command(p, 0, "EXEC");
    assert_answer(p, "GET \"\"", "1");
}
