/* Commands on hashes: what a comparison with Redis cannot show. */
#include "client.h"

#include <inttypes.h>

/* --- replies ------------------------------------------------------------------------------- */

CLIENT_TEST(a_hash_is_readable_as_lines)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "HSET user name Ann", "1");
    assert_answer(p, "HGETALL user", "2\nname\nAnn");
    assert_answer(p, "HSETNX user name x", "0");
    assert_answer(p, "HSETNX user \"full name\" Ann  Lee", "1");
    assert_answer(p, "HGET user \"full name\"", "Ann  Lee");
    assert_answer(p, "HMGET user name missing", "2\nAnn\nNOT_FOUND");
    assert_answer(p, "HDEL user name missing", "1");
    assert_answer(p, "HGETALL user", "2\n\"full name\"\nAnn  Lee");
    assert_answer(p, "HRANDFIELD user 1 WITHVALUES", "2\n\"full name\"\nAnn  Lee");
    assert_answer(p, "HSCAN user 0", "3\n0\n\"full name\"\nAnn  Lee");
    assert_answer(p, "HGETALL other", "0");
}

CLIENT_TEST(hgetdel_gives_each_field_once)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "HSET h a 1 b 2", "2");
    assert_true(client_is_refused(p, "HGETDEL h FIELDS 2 a", "must match the number"));
    assert_answer(p, "HGETDEL h FIELDS 3 a a x", "3\n1\nNOT_FOUND\nNOT_FOUND");
    assert_answer(p, "HGETDEL h FIELDS 1 b", "1\n2");
    assert_answer(p, "EXISTS h", "0");
}

/* --- limits -------------------------------------------------------------------------------- */

CLIENT_TEST(a_limit_refuses_all_fields_or_none)
{
    struct pair *p = *state;
    p->nodes[0].config.max_value_bytes = 8;
    pair_start(p, 0);
    assert_resp(p, "HSET h a 1 b 123456789",
                "-ERR string exceeds maximum allowed size (proto-max-bulk-len); raise --max-value");
    assert_resp(p, "HLEN h", ":0");
    assert_resp(p, "HSET h a-long-name 12345678", ":1");
    assert_resp(p, "HINCRBYFLOAT h a-long-name 1e9",
                "-ERR string exceeds maximum allowed size (proto-max-bulk-len); raise --max-value");
    assert_resp(p, "HGET h a-long-name", "$8\r\n12345678");
    p->nodes[0].node->replica.config.max_memory_bytes =
        store_memory_bytes(p->nodes[0].node->replica.store) + 100;
    assert_resp(p, "HSET h a 12345678 b 12345678 c 12345678 d 12345678 e 12345678 f 12345678",
                "-OOM command not allowed when used memory > 'maxmemory'.");
    assert_resp(p, "HLEN h", ":1");
    assert_resp(p, "HSET h b 1", ":1");
}

CLIENT_TEST(a_long_reply_is_refused)
{
    static const char *const refused[] = {"HGETALL h",
                                          "HVALS h",
                                          "HMGET h 1 2 3",
                                          "HGETDEL h FIELDS 4 1 2 3 3",
                                          "HRANDFIELD h 3 WITHVALUES",
                                          "HRANDFIELD h -4611686018427387903 WITHVALUES"};
    struct pair *p = *state;
    p->nodes[0].config.max_reply_bytes = 60;
    pair_start(p, 0);
    assert_resp(p, "HSET h 1 12345678901234567890 2 12345678901234567890 3 12345678901234567890",
                ":3");
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++)
        assert_resp(p, refused[i],
                    "-ERR the answer would be over 60 bytes (--max-reply); ask for less at a time");
    assert_resp(p, "HLEN h", ":3");
}

CLIENT_TEST(rmw_reject_refuses_only_what_could_be_lost)
{
    struct pair *p = *state;
    p->nodes[0].config.rmw_reject = true;
    pair_start(p, 0);
    assert_answer(p, "HSET h a 1 b 2", "2");
    assert_answer(p, "HINCRBY h a 1", "2");
    assert_answer(p, "HDEL h a", "1");
    assert_true(client_is_refused(p, "HSETNX h a 1", "--rmw reject"));
    assert_true(client_is_refused(p, "HGETDEL h FIELDS 1 b", "--rmw reject"));
    assert_true(client_is_refused(p, "HINCRBYFLOAT h a 1", "--rmw reject"));
}

/* --- some of the fields -------------------------------------------------------------------- */

#define FIELDS 3000u

static void fill(struct pair *p, const char *prefix)
{
    char words[64];
    for (unsigned i = 0; i < FIELDS; i++) {
        snprintf(words, sizeof words, "HSET h %s%u v", prefix, i);
        pair_command(p, 0, words);
    }
}

/* Runs one step, and notes the fields f0, f1, …. Returns the next cursor. */
static uint64_t scan(struct pair *p, uint64_t cursor, uint8_t *seen)
{
    char words[64];
    snprintf(words, sizeof words, "HSCAN h %" PRIu64 " COUNT 7", cursor);
    const char *reply = pair_command(p, 0, words);
    uint64_t next = strtoull(strchr(reply, '\n') + 1, nullptr, 10);
    while ((reply = strstr(reply, "\nf")) != nullptr)
        seen[strtoul(reply += 2, nullptr, 10)]++;
    return next;
}

CLIENT_TEST(a_scan_ignores_count_only_in_a_compact_hash)
{
    struct pair *p = *state;
    char words[100];
    pair_start(p, 0);
    for (int i = 0; i < 72; i++) {
        snprintf(words, sizeof words, "HSET h %064d v", i);
        pair_command(p, 0, words);
    }
    assert_memory_equal(pair_command(p, 0, "HSCAN h 0 COUNT 50"), "145\n0\n", 6);
    snprintf(words, sizeof words, "HSET h %065d v", 0);
    pair_command(p, 0, words);
    assert_memory_equal(pair_command(p, 0, "HSCAN h 0 COUNT 50"), "101\n", 4);
}

CLIENT_TEST(a_scan_returns_every_field_that_stays)
{
    struct pair *p = *state;
    struct random random;
    uint8_t seen[FIELDS] = {};
    uint64_t cursor = 0;
    char words[64];
    pair_start(p, 0);
    random_init(&random, unit_seed("a_scan_returns_every_field_that_stays"));
    fill(p, "f");
    fill(p, "old");
    do {
        cursor = scan(p, cursor, seen);
        for (unsigned i = 0; i < 20; i++) {
            snprintf(words, sizeof words, i % 2 == 0 ? "HDEL h old%u" : "HSET h new%u v",
                     (unsigned)random_below(&random, FIELDS));
            pair_command(p, 0, words);
        }
    } while (cursor != 0);
    for (unsigned i = 0; i < FIELDS; i++)
        assert_int_equal(seen[i], 1);
}

/* Counts each digit among the fields 0 … 9 of a reply. */
static unsigned count_digits(const char *reply, unsigned *counts)
{
    unsigned count = 0;
    for (reply = strchr(reply, '\n'); reply != nullptr; reply = strchr(reply + 1, '\n'), count++)
        counts[reply[1] - '0']++;
    return count;
}

CLIENT_TEST(random_fields_are_equally_likely)
{
    struct pair *p = *state;
    unsigned one[10] = {}, some[10] = {}, repeated[10] = {};
    pair_start(p, 0);
    p->nodes[0].node->replica.random.state = unit_seed("random_fields_are_equally_likely");
    for (char line[] = "HSET h 0 v"; line[7] <= '9'; line[7]++)
        assert_answer(p, line, "1");
    for (unsigned i = 0; i < 2000; i++) {
        unsigned now[10] = {};
        one[pair_command(p, 0, "HRANDFIELD h")[0] - '0']++;
        assert_int_equal(count_digits(pair_command(p, 0, "HRANDFIELD h 4"), now), 4);
        for (unsigned k = 0; k < 10; k++) {
            assert_true(now[k] <= 1);
            some[k] += now[k];
        }
        assert_int_equal(count_digits(pair_command(p, 0, "HRANDFIELD h -12"), repeated), 12);
    }
    for (unsigned k = 0; k < 10; k++) { /* seven standard deviations */
        assert_in_range(one[k], 200 - 94, 200 + 94);
        assert_in_range(some[k], 800 - 154, 800 + 154);
        assert_in_range(repeated[k], 2400 - 326, 2400 + 326);
    }
}

/* --- two nodes ----------------------------------------------------------------------------- */

PAIR_TEST(2, two_nodes_merge_a_hash_field_by_field)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    client_write_both(p, "HSET h a 1", "HSET h b 2");
    client_assert_both(p, "HMGET h a b", "2\n1\n2");
    client_write_both(p, "HSET h a 3 b 3", "HSET h b 4");
    client_assert_both(p, "HMGET h a b", "2\n3\n4");
    client_write_both(p, "HINCRBY h a 5", "HINCRBY h a 7");
    client_assert_both(p, "HGET h a", "15");
    client_write_both(p, "HINCRBYFLOAT h a 0.5", "HINCRBYFLOAT h a 1.5");
    client_assert_both(p, "HGET h a", "16.5"); /* the newest sum */
    client_write_both(p, "HDEL h a", "HSET h c 5");
    client_assert_both(p, "HMGET h a b c", "3\nNOT_FOUND\n4\n5");
    client_write_both(p, "DEL h", "HSET h d 6");
    client_assert_both(p, "HGETALL h", "2\nd\n6");
    assert_string_equal(pair_command(p, 0, "HDEL h d"), "1");
    pair_settle(p);
    client_assert_both(p, "EXISTS h", "0");
}
