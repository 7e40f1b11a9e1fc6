/* Which commands wait while a late DEL is trimmed from a large hash, and what they reply. */
#include "pair.h"
#include "unit.h"

#include "kv/client/blocking.h"

#define FIELDS 2000u

/* Node 1 has a hash whose even fields are older than a DEL on node 0. */
static void write_apart(struct pair *p)
{
    char line[64];
    pair_start_all(p);
    pair_run(p, 500);
    for (uint32_t odd = 0; odd < 2; odd++) {
        for (uint32_t i = odd; i < FIELDS; i += 2) {
            snprintf(line, sizeof line, "HINCRBY h f%u %u", i, i);
            pair_command(p, 1, line);
        }
        pair_run(p, 100);
        pair_cut(p, 0, 1);
        if (odd == 0)
            assert_string_equal(pair_command(p, 0, "DEL h"), "1");
        pair_run(p, 100);
    }
}

static void delete_late(struct pair *p)
{
    write_apart(p);
    pair_heal(p, 0, 1);
    pair_settle(p);
    assert_true(store_is_trimming(p->nodes[1].node->replica.store));
}

/* Returns the reply to a command that has waited. */
static const char *finish(struct pair *p)
{
    assert_true(store_is_trimming(p->nodes[1].node->replica.store));
    store_free_removed(p->nodes[1].node->replica.store, UINT64_MAX);
    session_resume(&p->nodes[1].session, pair_now(p, 1));
    return pair_replies(p, 1);
}

PAIR_TEST(2, key_waits_not_for_a_trim_if_the_command_names_its_elements)
{
    static const char *const lines[][2] = {{"HGET h f10", "NOT_FOUND"},
                                           {"HGET h f11", "11"},
                                           {"HSET h f12 a f13 b", "1"},
                                           {"HINCRBY h f14 1", "1"},
                                           {"HINCRBY h f15 1", "16"},
                                           {"HDEL h f16 f17", "1"},
                                           {"HSETNX h f18 a", "1"},
                                           {"TYPE h", "hash"},
                                           {"EXPIRE h 100", "1"},
                                           {"SET other h", "OK"},
                                           {"SADD s h", "1"},
                                           {"SORT s BY nosort GET *->f19", "1\n19"},
                                           {"HLEN h", ""}};
    struct pair *p = *state;
    delete_late(p);
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++)
        assert_string_equal(pair_command(p, 1, lines[i][0]), lines[i][1]);
    assert_string_equal(finish(p), "1002");
    pair_run(p, 1000);
    assert_true(pair_is_equal(p));
}

PAIR_TEST(2, key_waits_for_a_trim_in_a_script_that_declares_the_key)
{
    struct pair *p = *state;
    delete_late(p);
    assert_string_equal(pair_command(p, 1, "EVAL \"return 5\" 1 other"), "5");
    assert_string_equal(pair_command(p, 1, "EVAL \"return redis.call('HLEN', KEYS[1])\" 1 h"), "");
    assert_string_equal(finish(p), "1000");
}

PAIR_TEST(2, key_waits_not_for_a_trim_in_a_script_that_hides_the_key)
{
    struct pair *p = *state;
    delete_late(p);
    assert_string_equal(pair_command(p, 1, "EVAL \"return redis.call('HLEN', 'h')\" 0"), "1000");
}

PAIR_TEST(2, key_waits_for_a_trim_in_a_transaction_that_selects_the_database)
{
    struct pair *p = *state;
    delete_late(p);
    assert_string_equal(pair_command(p, 1, "SELECT 1\nMULTI\nSELECT 0\nHLEN h"),
                        "OK\nOK\nQUEUED\nQUEUED");
    assert_string_equal(pair_command(p, 1, "EXEC"), "");
    assert_string_equal(finish(p), "2\nOK\n1000");
}

PAIR_TEST(2, key_waits_for_a_trim_in_a_copy)
{
    struct pair *p = *state;
    delete_late(p);
    assert_string_equal(pair_command(p, 1, "COPY h copy\nHLEN copy"), "");
    assert_string_equal(finish(p), "1\n1000");
}

/* Blocks two clients before the trim begins. Then their key gets an item, but the first one needs the hash, too. */
static void wake_during_trim(struct pair *p, struct session *second)
{
    write_apart(p);
    assert_string_equal(pair_command(p, 1, "BLMOVE q h LEFT LEFT 1000"), "");
    session_init(second, &p->nodes[1].node->clients);
    session_read(second, pair_now(p, 1), bytes_text("BLPOP q 0\n"));
    pair_command(p, 0, "RPUSH q item");
    pair_heal(p, 0, 1);
    for (int turns = 0; turns < 100; turns++)
        pair_turn(p);
    assert_string_equal(pair_replies(p, 1), "");
    assert_int_equal(buffer_size(session_output(second)), 0);
}

PAIR_TEST(2, key_waits_for_a_trim_in_a_woken_command)
{
    struct pair *p = *state;
    struct session second;
    wake_during_trim(p, &second);
    assert_string_equal(finish(p), "");
    pair_turn(p);
    assert_string_equal(pair_replies(p, 1), "ERROR the key holds a hash");
    assert_bytes_are(buffer_bytes(session_output(&second)), "2\nq\nitem\n");
    session_close(&second);
}

PAIR_TEST(2, key_waits_not_after_a_woken_command_that_has_timed_out)
{
    struct pair *p = *state;
    struct session second;
    wake_during_trim(p, &second);
    blocking_end(&p->nodes[1].session, pair_now(p, 1), BLOCKING_TIMEOUT);
    pair_turn(p);
    assert_bytes_are(buffer_bytes(session_output(&second)), "2\nq\nitem\n");
    session_close(&second);
}

/* The first write shows the fields that another node has written after the expiry. */
PAIR_TEST(2, key_waits_not_for_a_trim_that_the_command_itself_begins)
{
    struct pair *p = *state;
    delete_late(p);
    struct store *store = p->nodes[1].node->replica.store;
    store_free_removed(store, UINT64_MAX);
    pair_run(p, 500);
    pair_cut(p, 0, 1);
    assert_string_equal(pair_command(p, 0, "PEXPIRE h 50"), "1");
    pair_run(p, 200);
    assert_string_equal(pair_command(p, 1, "HSET h a 1 b 2"), "2");
    pair_heal(p, 0, 1);
    pair_settle(p);
    assert_string_equal(pair_command(p, 1, "HSETNX h a 3"), "1");
    assert_string_equal(pair_command(p, 1, "HLEN h"), "");
    assert_string_equal(finish(p), "2");
}
