/* Stamps: they strictly increase, whatever the wall clock does. */
#include "unit.h"

#include "kv/base/random.h"
#include "kv/data/stamp.h"

TEST(stamp_next_takes_the_wall_clock_when_it_is_ahead)
{
    struct stamp_clock clock = {};
    assert_true(stamp_next(&clock, 1000, 0) == UINT64_C(1000) << 16);
    assert_int_equal(stamp_wall_ms(stamp_next(&clock, 2000, 0)), 2000);
}

TEST(stamp_next_counts_within_a_millisecond_and_when_the_clock_falls_back)
{
    struct stamp_clock clock = {};
    uint64_t first = stamp_next(&clock, 1000, 0);
    assert_true(stamp_next(&clock, 1000, 0) == first + 2);
    assert_true(stamp_next(&clock, 500, 0) == first + 4);
    assert_true(stamp_next(&clock, 0, 0) == first + 6);
}

TEST(stamp_next_carries_into_the_milliseconds)
{
    struct stamp_clock clock = {.last = (UINT64_C(1000) << 16) | 0xffff};
    uint64_t stamp = stamp_next(&clock, 1000, 0);
    assert_int_equal(stamp_wall_ms(stamp), 1001);
    assert_true(stamp_next(&clock, 1001, 0) == stamp + 2);
}

TEST(stamp_observe_makes_later_stamps_greater)
{
    struct stamp_clock clock = {};
    stamp_observe(&clock, UINT64_C(5000) << 16);
    assert_true(stamp_next(&clock, 1000, 0) == (UINT64_C(5000) << 16) + 2);
    stamp_observe(&clock, 3);
    assert_true(stamp_next(&clock, 1000, 0) == (UINT64_C(5000) << 16) + 4);
}

TEST(stamp_next_always_increases)
{
    struct stamp_clock clock = {};
    struct random random;
    uint64_t last = 0;
    random_init(&random, unit_seed(__func__));
    for (uint64_t round = unit_rounds(100000); round > 0; round--) {
        if (random_below(&random, 5) == 0) {
            uint64_t seen = random_below(&random, UINT64_C(2000) << 16);
            stamp_observe(&clock, seen);
            last = seen > last ? seen : last;
        }
        uint64_t stamp = stamp_next(&clock, random_below(&random, 2000), 0);
        assert_true(stamp > last && stamp % 2 == 0);
        last = stamp;
    }
}

TEST(stamp_next_does_not_overflow_after_the_greatest_from_outside)
{
    struct stamp_clock clock = {};
    stamp_observe(&clock, STAMP_MAX);
    assert_true(stamp_next(&clock, 1000, 0) > STAMP_MAX);
}

TEST(stamp_shifted_moves_what_is_above_and_nothing_below_the_floor)
{
    struct stamp_shift shift = {.after = 100, .by = 50, .floor = 90, .origin = 7};
    assert_int_equal(stamp_shifted(&shift, 100), 100);
    assert_int_equal(stamp_shifted(&shift, 101), 91);
    assert_int_equal(stamp_shifted(&shift, 140), 91);
    assert_int_equal(stamp_shifted(&shift, 142), 92);
    assert_int_equal(stamp_shifted(&shift, 1000), 950);
    assert_int_equal(stamp_shifted(&(struct stamp_shift){}, 5), 5);
}

TEST(stamp_next_begins_at_the_fraction_of_the_millisecond)
{
    struct stamp_clock early = {}, late = {};
    uint64_t first = 0;
    for (int i = 0; i < 25; i++)
        first = stamp_next(&early, 1000, 998);
    uint64_t second = stamp_next(&late, 1000, 999);
    assert_true(first < second);
    assert_int_equal(stamp_wall_ms(second), 1000);
}

TEST(stamp_next_keeps_nodes_apart_that_go_on_from_the_same_stamp)
{
    struct stamp_clock a = {}, b = {};
    stamp_observe(&a, stamp_of_wall(5000));
    stamp_observe(&b, stamp_of_wall(5000));
    stamp_next(&a, 1000, 100);
    assert_true(stamp_next(&a, 1000, 100) < stamp_next(&b, 1000, 200));
}

TEST(stamp_next_does_not_run_away_from_a_clock_that_is_behind)
{
    struct stamp_clock clock = {};
    stamp_observe(&clock, stamp_of_wall(1100));
    for (uint32_t us = 0; us < 1000000; us += 5)
        stamp_next(&clock, 1000 + us / 1000, us % 1000);
    assert_int_equal(stamp_wall_ms(clock.last), 1999);
}
