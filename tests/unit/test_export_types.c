/* Keys that nodes have created at once, with different types: each export must have what clients see. */
#include "unit.h"

#include "export_check.h"
#include "pair.h"

#include <stdio.h>

static const char *const WRITES[] = {"SET k%u 5",
                                     "INCRBY k%u 3",
                                     "HSET k%u f 1",
                                     "HSETEX k%u PX 100 FIELDS 1 due 1",
                                     "SADD k%u m",
                                     "RPUSH k%u item",
                                     "ZADD k%u 1 m",
                                     "SETRANGE k%u 5000 x",
                                     "PFADD k%u visitor",
                                     "XADD k%u 1-1 f v",
                                     "XGROUP CREATE k%u g $ MKSTREAM"};
#define WRITE_COUNT ((unsigned)(sizeof WRITES / sizeof WRITES[0]))

static void set_all_apart(struct pair *p, bool is_apart)
{
    for (uint32_t a = 0; a < p->size; a++) {
        for (uint32_t b = 0; b < a; b++)
            (is_apart ? pair_cut : pair_heal)(p, a, b);
    }
    pair_run(p, is_apart ? 0 : 1000);
}

static void expect_true_exports(struct pair *p)
{
    char difference[EXPORT_CHECK_TEXT_BYTES];
    assert_true(pair_is_equal(p));
    assert_true(export_check(p->nodes[0].node, pair_now(p, 0), difference) > 0);
    assert_string_equal(difference, "");
}

PAIR_TEST(3, exports_have_the_type_that_clients_see_after_any_three_writes)
{
    struct pair *p = *state;
    char line[64];
    pair_start_all(p);
    pair_run(p, 1000);
    set_all_apart(p, true);
    for (unsigned key = 0; key < WRITE_COUNT * WRITE_COUNT * WRITE_COUNT; key++) {
        for (unsigned node = 0, choice = key; node < 3; node++, choice /= WRITE_COUNT) {
            (void)snprintf(line, sizeof line, WRITES[choice % WRITE_COUNT], key);
            assert_null(strstr(pair_command(p, node, line), "ERR"));
            p->now.wall_ms += 1;
            p->now.mono_ms += 1;
        }
    }
    set_all_apart(p, false);
    expect_true_exports(p);
}

PAIR_TEST(2, exports_have_the_stream_that_only_a_consumer_of_a_deleted_group_has_left)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 1000);
    pair_command(p, 0, "XGROUP CREATE k g $ MKSTREAM");
    pair_run(p, 100);
    set_all_apart(p, true);
    pair_command(p, 0, "DEL k");
    pair_command(p, 0, "SETRANGE k 5000 x");
    pair_run(p, 100);
    pair_command(p, 1, "XREADGROUP GROUP g worker STREAMS k >");
    set_all_apart(p, false);
    assert_string_equal(pair_command(p, 0, "TYPE k"), "stream");
    expect_true_exports(p);
}
