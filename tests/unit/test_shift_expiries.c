/* After a clock was ahead, no key expires early. */
#include "pair.h"
#include "unit.h"

#include <stdlib.h>

#define AHEAD_MS 600000

static void begin_ahead(struct pair *p)
{
    pair_open(p, 3);
    pair_start_all(p);
    pair_run(p, 3000);
    pair_command(p, 0, "SETEX text 900 v\nHINCRBY hash f 1\nEXPIRE hash 900");
    pair_run(p, 1000);
    pair_cut(p, 0, 1);
    pair_cut(p, 0, 2);
    p->nodes[0].clock_ahead_ms = AHEAD_MS;
    pair_run(p, 1000);
}

/* Corrects the clock, and returns a peer's reply a minute later. */
static long end_ahead(struct pair *p, const char *question)
{
    p->nodes[0].clock_ahead_ms = 0;
    pair_heal(p, 0, 1);
    pair_heal(p, 0, 2);
    pair_run(p, 60000);
    assert_true(pair_is_meshed(p) && p->nodes[0].node->replica.clock.done.by != 0);
    long reply = strtol(pair_command(p, 1, question), NULL, 10);
    pair_close(p);
    return reply;
}

TEST(shift_expiries_end_on_time_whichever_clock_has_made_them)
{
    static const char *const cases[][2] = {{"APPEND text w", "TTL text"},
                                           {"RENAME text k", "TTL k"},
                                           {"RENAME hash k", "TTL k"},
                                           {"SETEX k 900 v", "TTL k"},
                                           {"HINCRBY hash g 1\nSETEX k 900 v", "TTL k"},
                                           {"RPUSH k v\nEXPIRE k 900", "TTL k"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct pair p;
        begin_ahead(&p);
        pair_command(&p, 0, cases[i][0]);
        assert_in_range(end_ahead(&p, cases[i][1]), 835, 841);
    }
}

TEST(shift_expiries_that_a_client_has_named_stay)
{
    struct pair p;
    begin_ahead(&p);
    assert_string_equal(pair_command(&p, 0, "EXPIREAT hash 4000000000"), "1");
    assert_int_equal(end_ahead(&p, "EXPIRETIME hash"), 4000000000);
}

TEST(shift_expiries_stay_if_the_clock_has_jumped_twice)
{
    struct pair p;
    begin_ahead(&p);
    pair_command(&p, 0, "SETEX k 900 v");
    p.nodes[0].clock_ahead_ms += AHEAD_MS;
    pair_run(&p, 1000);
    assert_in_range(end_ahead(&p, "TTL k"), 835, 841 + AHEAD_MS / 1000);
}
