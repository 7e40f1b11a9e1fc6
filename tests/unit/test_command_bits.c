/* Commands on values as bits: GETBIT, SETBIT, BITCOUNT, BITPOS, BITOP, BITFIELD. */
#include "client.h"

CLIENT_TEST(setbit_writes_nothing_that_is_there_already)
{
    struct pair *p = *state;
    pair_start(p, 0);
    const struct node *n = p->nodes[0].node;
    assert_resp(p, "SETBIT k 9 0", ":0"); /* two bytes that were not there */
    uint64_t written = n->replica.last_write;
    assert_resp(p, "SETBIT k 3 0", ":0");
    assert_resp(p, "BITFIELD k SET u8 0 0 INCRBY u8 0 0", "*2\r\n:0\r\n:0");
    assert_true(n->replica.last_write == written);
    assert_resp(p, "SETBIT k 16 0", ":0");
    assert_true(n->replica.last_write > written);
    assert_resp(p, "STRLEN k", ":3");
}

CLIENT_TEST(bits_lie_within_the_largest_value)
{
    struct pair *p = *state;
    p->nodes[0].config.max_value_bytes = 1000;
    pair_start(p, 0);
    assert_answer(p, "SETBIT k 8000 1",
                  "ERROR an offset in bits is a whole number from 0 to 7999 (--max-value)");
    assert_resp(p, "SETBIT k 8000 1",
                "-ERR bit offset is not an integer or out of range; raise --max-value");
    assert_resp(p, "GETBIT k 8000",
                "-ERR bit offset is not an integer or out of range; raise --max-value");
    assert_resp(p, "BITFIELD k SET u8 #1000 1",
                "-ERR bit offset is not an integer or out of range; raise --max-value");
    assert_resp(p, "BITFIELD k SET u8 #9223372036854775807 1",
                "-ERR bit offset is not an integer or out of range");
    assert_resp(p, "BITFIELD k SET u8 7993 1",
                "-ERR string exceeds maximum allowed size (proto-max-bulk-len); raise --max-value");
    assert_resp(p, "EXISTS k", ":0");
    assert_resp(p, "SETBIT k 7999 1", ":0");
    assert_resp(p, "STRLEN k", ":1000");
}

CLIENT_TEST(bits_take_no_more_memory_than_there_is)
{
    struct pair *p = *state;
    p->nodes[0].config.max_memory_bytes = 1;
    pair_start(p, 0);
    static const char *const words[] = {"SETBIT k 100000 1", "BITFIELD k SET u8 100000 1",
                                        "SETBIT k 1 1"};
    for (size_t i = 0; i < 3; i++)
        assert_resp(p, words[i], "-OOM command not allowed when used memory > 'maxmemory'.");
    assert_resp(p, "EXISTS k", ":0");
}

/* --- ranges -------------------------------------------------------------------------------- */

/* --- BITOP --------------------------------------------------------------------------------- */

CLIENT_TEST(bitop_reads_only_so_much)
{
    struct pair *p = *state;
    char words[256] = "BITOP AND r";
    p->nodes[0].config.max_value_bytes = 16u << 20;
    pair_start(p, 0);
    assert_resp(p, "SETBIT k 134217727 1", ":0");
    for (int i = 0; i < 65; i++)
        strcat(words, " k");
    assert_resp(p, words, "-ERR values of 1090519040 bytes; BITOP takes at most 1073741824");
}

/* --- BITFIELD ------------------------------------------------------------------------------ */

CLIENT_TEST(bitfield_is_refused_only_if_it_writes)
{
    struct pair *p = *state;
    p->nodes[0].config.rmw_reject = true;
    pair_start(p, 0);
    assert_resp(p, "BITFIELD k GET u8 0", "*1\r\n:0");
    static const char *const words[] = {"BITFIELD k SET u8 0 1", "SETBIT k 1 1", "BITOP OR k a"};
    for (size_t i = 0; i < 3; i++)
        assert_non_null(strstr(client_send(p, words[i]), "(--rmw reject)"));
}

CLIENT_TEST(bitcount_counts_long_ranges_at_any_offset)
{
    struct pair *p = *state;
    char line[1400] = "SET k ", *value = line + strlen(line);
    const unsigned size = 1300;
    pair_start(p, 0);
    for (unsigned i = 0; i < size; i++) /* first many ones in a row, so that counters overflow */
        value[i] = (char)(i < 600 ? 0xff : '0' + random_below(&p->random, 70));
    assert_resp(p, line, "+OK");
    for (unsigned first = 0; first < 20; first++) {
        for (unsigned last = first + 254; last < size; last += last % 256 < 24 ? 1 : 77) {
            char words[40], expected[16];
            int ones = 0;
            for (unsigned i = first; i <= last; i++)
                ones += __builtin_popcount((uint8_t)value[i]);
            (void)snprintf(words, sizeof words, "BITCOUNT k %u %u", first, last);
            (void)snprintf(expected, sizeof expected, ":%d", ones);
            assert_resp(p, words, expected);
        }
    }
}
