/* Commands on values as a whole. */
#include "client.h"

#include <inttypes.h>

/* --- as lines ------------------------------------------------------------------------------ */

CLIENT_TEST(get_of_a_missing_key_says_so)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "GET k", "NOT_FOUND");
    assert_answer(p, "SET k ", "OK");
    assert_answer(p, "GET k", "");
}

CLIENT_TEST(keys_and_values_hold_any_bytes)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "SET \"\\x00\\n",
                  "ERROR malformed quoted string; end it with its quote and a space. \"...\" takes "
                  "\\\" \\\\ \\xHH, and '...' takes \\'");
    assert_answer(p, "SET \"\\x00\\x0a\\xff\" v", "OK");
    assert_answer(p, "GET \"\\x00\\x0a\\xff\"", "v");
    assert_answer(p, "KEYS *", "1\n\"\\x00\\x0a\xff\"");
}

CLIENT_TEST(the_last_word_of_a_line_is_its_rest)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "SET k v w", "OK");
    assert_memory_equal(pair_command(p, 0, "SET k v NX"), "ERROR the value would keep", 26);
    assert_answer(p, "GET k", "v w");
    assert_answer(p, "SETEX k 5 a b", "OK");
    assert_answer(p, "PSETEX k 5000 a  b", "OK");
    assert_answer(p, "GET k", "a  b");
    assert_answer(p, "GETSET k c d", "a  b");
    assert_answer(p, "SETNX k x", "0");
    assert_answer(p, "SETNX other x y", "1");
    assert_answer(p, "MGET k other missing", "3\nc d\nx y\nNOT_FOUND");
}

CLIENT_TEST(words_in_single_quotes_are_stored_without_them)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "RPUSH 'my jobs' 'send mail' it's", "2");
    assert_answer(p, "LRANGE \"my jobs\" 0 -1", "2\nsend mail\nit's");
    assert_memory_equal(pair_command(p, 0, "RPUSH j x='a b'"), "ERROR quotes within a word", 26);
    assert_answer(p, "EXISTS j", "0");
    assert_answer(p, "SET 'greeting' hello", "OK");
    assert_answer(p, "GET greeting", "hello");
}

CLIENT_TEST(an_open_quote_aborts_a_transaction)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "MULTI", "OK");
    assert_answer(p, "SET k v", "QUEUED");
    assert_memory_equal(pair_command(p, 0, "RPUSH jobs 'send mail"), "ERROR malformed quoted", 22);
    assert_memory_equal(pair_command(p, 0, "EXEC"), "ERROR", 5);
    assert_answer(p, "EXISTS k jobs", "0");
}

/* --- as arrays ----------------------------------------------------------------------------- */

/* --- limits -------------------------------------------------------------------------------- */

CLIENT_TEST(no_value_is_larger_than_max_value)
{
    struct pair *p = *state;
    p->nodes[0].config.max_value_bytes = 8;
    pair_start(p, 0);
    assert_true(client_is_refused(p, "SET k 123456789",
                                  "value of 9 bytes; a value takes at most 8 (--max-value)"));
    assert_resp(p, "MSET a 1 k 123456789",
                "-ERR string exceeds maximum allowed size (proto-max-bulk-len); raise --max-value");
    assert_resp(p, "MSET k 123456789 a 1",
                "-ERR string exceeds maximum allowed size (proto-max-bulk-len); raise --max-value");
    assert_resp(p, "DBSIZE", ":0");
    assert_resp(p, "SET k 12345678", "+OK");
    assert_resp(p, "APPEND k 9",
                "-ERR string exceeds maximum allowed size (proto-max-bulk-len); raise --max-value");
    assert_resp(p, "SETRANGE k 8 x",
                "-ERR string exceeds maximum allowed size (proto-max-bulk-len); raise --max-value");
    assert_resp(p, "SETRANGE k 9223372036854775807 x",
                "-ERR string exceeds maximum allowed size (proto-max-bulk-len)");
    assert_resp(p, "SETRANGE k 7 x", ":8");
}

CLIENT_TEST(full_memory_refuses_what_adds_to_it)
{
    struct pair *p = *state;
    p->nodes[0].config.max_memory_bytes = 1;
    pair_start(p, 0);
    struct record rec = {
        .key = bytes_text("k"), .value = bytes_text("12345678"), .stamp = 5, .origin = 5};
    assert_int_equal(replica_receive(&p->nodes[0].node->replica, &rec),
                     0); /* peers' records go on */
    static const char *const refused[] = {"SET other 1",    "SETEX other 5 1",  "MSET k 1 other 1",
                                          "MSETNX a 1 b 1", "SETNX other 1",    "INCR other",
                                          "APPEND other 1", "SETRANGE k 99 1",  "COPY k other",
                                          "SETRANGE a 1 1", "INCRBYFLOAT a 1.5"};
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++)
        assert_resp(p, refused[i], "-OOM command not allowed when used memory > 'maxmemory'.");
    assert_resp(p, "GET k", "$8\r\n12345678");
    assert_resp(p, "SET k 87654321", "+OK");
    assert_resp(p, "INCR k", ":87654322");
    assert_resp(p, "EXPIRE k 100", ":1");
    assert_resp(p, "PERSIST k", ":1");
    assert_resp(p, "RENAME k other", "+OK");
    assert_resp(p, "DEL other", ":1");
}

CLIENT_TEST(set_refuses_more_than_the_memory_limit)
{
    struct pair *p = *state;
    char line[64];
    p->nodes[0].config.max_memory_bytes = 200000;
    pair_start(p, 0);
    uint32_t written = 0;
    for (; written < 100000; written++) {
        snprintf(line, sizeof line, "SET key%u some value", written);
        if (strcmp(pair_command(p, 0, line), "OK") != 0)
            break;
    }
    assert_in_range(written, 100, 2000);
    assert_true(store_memory_bytes(p->nodes[0].node->replica.store) <= 200000 + 2000);
    assert_true(
        client_is_refused(p, "SET another value", "memory is full at 200000 bytes (--max-memory)"));
    assert_true(client_is_refused(p, "SETEX another 5 value", "memory is full"));
}

CLIENT_TEST(what_reads_first_is_refused_if_the_node_is_told_to)
{
    struct pair *p = *state;
    static const char *const refused[] = {
        "SET k v NX", "SET k v XX",  "SET k v GET", "SET k v KEEPTTL", "SETNX k v",
        "GETSET k v", "GETDEL k",    "MSETNX k v",  "INCR k",          "INCRBYFLOAT k 1",
        "APPEND k v", "DECRBY k 10", "RENAME k l",  "SETRANGE k 0 v",  "COPY k l"};
    p->nodes[0].config.rmw_reject = true;
    pair_start(p, 0);
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++)
        assert_non_null(strstr(client_send(p, refused[i]), "--rmw reject"));
    assert_resp(p, "SET k v EX 10", "+OK");
    assert_resp(p, "MSET k v l w", "+OK");
    assert_resp(p, "DEL k", ":1");
}

CLIENT_TEST(a_list_that_is_too_long_is_refused)
{
    struct pair *p = *state;
    char set[300], two[600];
    p->nodes[0].config.max_reply_bytes = 500;
    pair_start(p, 0);
    snprintf(set, sizeof set, "SET a %0200d", 1);
    snprintf(two, sizeof two, "*2\r\n$200\r\n%0200d\r\n$200\r\n%0200d", 1, 1);
    assert_resp(p, set, "+OK");
    assert_resp(p, "MGET a a", two);
    assert_resp(p, "MGET a a a",
                "-ERR the answer would be over 500 bytes (--max-reply); ask for less at a time");
    /* Of a transaction that only reads, what does not fit is left out. */
    assert_resp(p, "MULTI", "+OK");
    assert_resp(p, "MGET a a", "+QUEUED");
    assert_resp(p, "GET a", "+QUEUED");
    assert_resp(p, "SELECT 0", "+QUEUED");
    const char *reply = client_send(p, "EXEC");
    assert_memory_equal(reply, "*3\r\n*2\r\n$200", 12);
    assert_non_null(strstr(reply, "\r\n-ERR the answer would be over 500 bytes (--max-reply); ask "
                                  "for less at a time\r\n+OK"));
}

CLIENT_TEST(a_list_that_is_too_long_is_refused_in_a_line_too)
{
    struct pair *p = *state;
    p->nodes[0].config.max_reply_bytes = 60;
    pair_start(p, 0);
    assert_answer(p, "SET a 12345678901234567890", "OK");
    assert_true(client_is_refused(p, "MGET a a a a", "--max-reply"));
    assert_answer(p, "MGET a b", "2\n12345678901234567890\nNOT_FOUND");
}

CLIENT_TEST(what_reads_first_is_refused_with_rmw_reject)
{
    static const char *const LINES[] = {"EXPIRE k 5",    "PEXPIRE k 5", "EXPIREAT k 5",
                                        "PEXPIREAT k 5", "PERSIST k",   "GETEX k PERSIST",
                                        "GETDEL k",      "INCR k",      "APPEND k v",
                                        "SETNX k v",     "MULTI"};
    struct pair *p = *state;
    p->nodes[0].config.rmw_reject = true;
    pair_start(p, 0);
    assert_answer(p, "SETEX k 100 1", "OK");
    for (size_t i = 0; i < sizeof LINES / sizeof LINES[0]; i++)
        assert_true(client_is_refused(p, LINES[i], "--rmw reject"));
    assert_answer(p, "GETEX k", "1");
    assert_answer(p, "TTL k", "100");
    assert_answer(p, "DEL k", "1");
}

/* --- conditions on the value --------------------------------------------------------------- */

CLIENT_TEST(set_ifeq_writes_only_over_this_value)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_resp(p, "SET k v IFEQ ~", "$-1");
    assert_resp(p, "SET k v", "+OK");
    assert_resp(p, "SET k w IFEQ x GET", "$1\r\nv");
    assert_resp(p, "SET k w IFEQ v EX 5", "+OK");
    assert_resp(p, "SET k x IFEQ w GET KEEPTTL", "$1\r\nw");
    assert_resp(p, "TTL k", ":5");
    assert_resp(p, "SET k v IFEQ", "-ERR syntax error");
    assert_resp(p, "SET k v IFEQ x NX", "-ERR syntax error");
    assert_resp(p, "SET k v IFEQ x IFNE y", "-ERR syntax error");
    assert_resp(p, "SET k v XX IFEQ x", "-ERR syntax error");
}

CLIENT_TEST(delex_and_delifeq_compare_all_of_a_long_string)
{
    static char old[3001], call[sizeof old + 32];
    struct pair *p = *state;
    pair_start(p, 0);
    memset(old, 'x', sizeof old - 1);
    snprintf(call, sizeof call, "SET k %s", old);
    assert_resp(p, call, "+OK");
    assert_resp(p, "APPEND k y", ":3001");
    snprintf(call, sizeof call, "DELEX k IFEQ %s", old);
    assert_resp(p, call, ":0");
    snprintf(call, sizeof call, "DELIFEQ k %sx", old);
    assert_resp(p, call, ":0");
    snprintf(call, sizeof call, "DELEX k IFNE %sy", old);
    assert_resp(p, call, ":0");
    assert_resp(p, "DELEX k IFDEQ 0", "-ERR Invalid condition. Use IFEQ or IFNE");
    snprintf(call, sizeof call, "DELIFEQ k %sy", old);
    assert_resp(p, call, ":1");
    assert_resp(p, "DELEX k IFNE x", ":0");
}

CLIENT_TEST(msetex_writes_all_keys_or_none)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_resp(p, "MSETEX 2 a 1 b 2 NX EX 5", ":1");
    assert_resp(p, "MSETEX 2 c 3 b 3 NX", ":0");
    assert_resp(p, "MSETEX 2 b 3 c 3 XX", ":0");
    assert_resp(p, "MSETEX 2 a 4 c 4 KEEPTTL", ":1");
    assert_resp(p, "MGET a b c", "*3\r\n$1\r\n4\r\n$1\r\n2\r\n$1\r\n4");
    assert_resp(p, "TTL a", ":5");
    assert_resp(p, "TTL c", ":-1");
    assert_resp(p, "MSETEX 1 a 5", ":1");
    assert_resp(p, "TTL a", ":-1");
    assert_resp(p, "MSETEX 2 a 1 b", "-ERR wrong number of key-value pairs");
    assert_resp(p, "MSETEX 0 a 1", "-ERR invalid numkeys value");
}

CLIENT_TEST(rmw_reject_refuses_the_conditions_on_strings)
{
    static const char *const refused[] = {"SET k v IFEQ v",  "SET k v IFNE v",
                                          "DELEX k IFNE v",  "DELIFEQ k v",
                                          "MSETEX 1 k v NX", "MSETEX 1 k v KEEPTTL"};
    struct pair *p = *state;
    p->nodes[0].config.rmw_reject = true;
    pair_start(p, 0);
    assert_resp(p, "MSETEX 1 k v EX 5", ":1");
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++)
        assert_non_null(strstr(client_send(p, refused[i]), "(--rmw reject)"));
    assert_resp(p, "DELEX k", ":1");
}
