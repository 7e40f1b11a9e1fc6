/* A stamp never changes: after a clock was ahead, the peers adopt its skew, up to a limit. */
#include "pair.h"
#include "unit.h"

#include "kv/peer/clocks.h"

#include <stdlib.h>

#define HOUR_MS   INT64_C(3600000)
#define YEAR_MS   (HOUR_MS * 24 * 365)
#define LIMIT_MS  ((int64_t)CLOCKS_SKEW_MAX_MS)
#define LINKED_MS 20000U

enum { A, B, C };

static struct clock *clock_of(struct pair *p, uint32_t node)
{
    return &p->nodes[node].node->replica.clock;
}

static void start_linked(struct pair *p)
{
    pair_start_all(p);
    pair_run(p, 3000);
}

/* The node writes before its peers can object. */
static void write_ahead(struct pair *p, uint32_t node, int64_t ahead_ms, const char *lines)
{
    p->nodes[node].clock_ahead_ms = ahead_ms;
    assert_null(strstr(pair_command(p, node, lines), "ERROR"));
    pair_run(p, 3000);
    p->nodes[node].clock_ahead_ms = 0;
}

static void assert_all_have_skew(struct pair *p, int64_t skew_ms)
{
    pair_run(p, LINKED_MS);
    assert_true(pair_is_meshed(p) && pair_is_equal(p));
    for (uint32_t n = 0; n <= C; n++)
        assert_in_range(clock_skew_ms(clock_of(p, n)), skew_ms - 100, skew_ms);
}

PAIR_TEST(3, skew_of_one_node_is_adopted_and_later_writes_win)
{
    struct pair *p = *state;
    start_linked(p);
    write_ahead(p, B, HOUR_MS, "FLUSHALL\nSET k old\nSET deleted v\nSET only-here v");
    assert_all_have_skew(p, HOUR_MS);
    pair_command(p, A, "SET k new\nDEL deleted\nSETEX lock 600 v");
    pair_run(p, 1000);
    for (uint32_t n = A; n <= C; n++)
        assert_string_equal(pair_command(p, n, "GET k\nEXISTS deleted\nGET only-here\nTTL lock"),
                            "new\n0\nv\n599");
}

PAIR_TEST(3, skew_lets_a_fast_clock_beat_concurrent_writes_and_prolongs_its_ttls)
{
    struct pair *p = *state;
    start_linked(p);
    write_ahead(p, B, HOUR_MS, "SETEX k 600 fast");
    pair_command(p, A, "SET k right");
    assert_all_have_skew(p, HOUR_MS);
    assert_string_equal(pair_command(p, A, "GET k"), "fast");
    assert_in_range(strtol(pair_command(p, A, "TTL k"), nullptr, 10), 3600 + 500, 3600 + 600);
}

PAIR_TEST(3, skew_leaves_the_ids_of_a_stream_ahead_only_if_the_fast_clock_has_added_to_it)
{
    struct pair *p = *state;
    start_linked(p);
    int64_t began_ms = (int64_t)p->now.wall_ms;
    write_ahead(p, B, YEAR_MS, "XADD wrong * f v");
    assert_all_have_skew(p, YEAR_MS);
    assert_true(strtoll(pair_command(p, A, "XADD wrong * f v"), nullptr, 10) >= began_ms + YEAR_MS);
    assert_in_range(strtoll(pair_command(p, A, "XADD right * f v"), nullptr, 10), began_ms,
                    began_ms + HOUR_MS);
}

PAIR_TEST(4, skew_spreads_without_a_refusal_among_the_right_clocks)
{
    struct pair *p = *state;
    start_linked(p);
    pair_cut(p, B, C);
    pair_cut(p, B, C + 1);
    write_ahead(p, B, HOUR_MS, "SET k v");
    for (uint32_t ms = 0; ms < LINKED_MS; ms += PAIR_STEP_MS) {
        pair_run(p, PAIR_STEP_MS);
        assert_string_equal(pair_command(p, A, "SET other v"), "OK");
        assert_int_equal(unit_notices(&p->nodes[C].node->replica.notices, "the clock of a"), 0);
    }
    assert_true(clock_has_skew(clock_of(p, C)));
}

PAIR_TEST(3, skew_at_the_limit_is_adopted)
{
    struct pair *p = *state;
    start_linked(p);
    pair_command(p, A, "SET old v");
    write_ahead(p, B, LIMIT_MS, "SET k v");
    assert_all_have_skew(p, LIMIT_MS);
}

/* Each step alone is within the limit. */
PAIR_TEST(3, skew_beyond_the_limit_is_refused_also_in_steps_and_by_a_new_node)
{
    struct pair *p = *state;
    start_linked(p);
    write_ahead(p, A, LIMIT_MS - YEAR_MS, "SET k v");
    assert_all_have_skew(p, LIMIT_MS - YEAR_MS);
    write_ahead(p, B, LIMIT_MS + YEAR_MS, "SET late v");
    pair_run(p, LINKED_MS);
    pair_stop(p, C);
    pair_run(p, 6000);
    pair_start(p, C);
    pair_run(p, LINKED_MS);
    for (uint32_t n = A; n <= C; n += 2) {
        assert_in_range(clock_skew_ms(clock_of(p, n)), 0, LIMIT_MS - YEAR_MS);
        assert_string_equal(pair_command(p, n, "EXISTS k\nEXISTS late"), "1\n0");
    }
    assert_non_null(strstr(pair_command(p, A, "PEERS"), "the clock of b, or a stamp it sent"));
    assert_non_null(strstr(pair_command(p, B, "SET k v"), "it takes no writes"));
    pair_stop(p, B);
    pair_start(p, B);
    assert_all_have_skew(p, LIMIT_MS - YEAR_MS);
}

/* Returns the raise for a peer whose clock is right, and whose stamps are so far ahead of it. */
static uint64_t judge(struct pair *p, int64_t skew_ms, bool is_offered)
{
    struct node *n = p->nodes[A].node;
    struct vector theirs;
    vector_init(&theirs, n->replica.allocator);
    uint64_t stamp = stamp_of_wall(p->now.wall_ms + (uint64_t)skew_ms);
    assert_int_equal(vector_advance(&theirs, 1000, stamp), 0);
    uint64_t raise_ms = clocks_judge_skew(&n->mesh, p->now, p->now.wall_ms, &theirs, is_offered);
    vector_close(&theirs);
    return raise_ms;
}

PAIR_TEST(3, skew_that_is_not_offered_is_not_adopted)
{
    struct pair *p = *state;
    start_linked(p);
    assert_int_equal(judge(p, HOUR_MS, false), 0);
    clock_adopt(clock_of(p, A), p->now, HOUR_MS);
    assert_int_equal(judge(p, 2 * HOUR_MS, false), 0);
    assert_int_equal(judge(p, 2 * HOUR_MS, true), HOUR_MS);
}

PAIR_TEST(3, skew_does_not_hide_a_later_jump)
{
    struct pair *p = *state;
    start_linked(p);
    write_ahead(p, A, 2 * HOUR_MS, "SET k v");
    assert_all_have_skew(p, 2 * HOUR_MS);
    struct moment jumped = p->now;
    jumped.wall_ms += HOUR_MS;
    assert_true(clocks_await_verdict(&p->nodes[B].node->mesh, jumped));
}

/* A start sees no jump, so only the peers can object. */
PAIR_TEST(3, skew_of_the_peers_does_not_hide_a_start_with_a_fast_clock)
{
    struct pair *p = *state;
    start_linked(p);
    write_ahead(p, A, HOUR_MS, "SET k v");
    assert_all_have_skew(p, HOUR_MS);
    pair_stop(p, B);
    p->nodes[B].clock_ahead_ms = 2 * HOUR_MS;
    pair_start(p, B);
    pair_run(p, LINKED_MS);
    assert_in_range(clock_of(p, B)->doubted_ms, 2 * HOUR_MS, 2 * HOUR_MS + 100);
}

/* No vector covers the tombstone, so only its age can end it. */
PAIR_TEST(2, skew_that_is_adopted_ages_no_tombstone)
{
    struct pair *p = *state;
    start_linked(p);
    struct replica *r = &p->nodes[A].node->replica;
    struct record rec = {.key = bytes_text("k"),
                         .stamp = stamp_of_wall(p->now.wall_ms),
                         .origin = 1000,
                         .tombstone = true};
    r->config.forget_after_ms = HOUR_MS;
    assert_int_equal(replica_receive(r, &rec), 0);
    write_ahead(p, B, 2 * HOUR_MS, "SET other v");
    pair_run(p, LINKED_MS);
    assert_true(clock_has_skew(&r->clock) && store_find(r->store, rec.key, &rec));
}
