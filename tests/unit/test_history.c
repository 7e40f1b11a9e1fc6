/* The history: what a sample says of the seconds before it. */
#include "unit.h"

#include "kv/server/history.h"

struct fixture {
    struct history history;
    struct histogram requests;
    uint64_t mono_ms, commands;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    f->mono_ms = 1000;
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    free(*state);
    return 0;
}

/* Lets time pass, and the node run so many commands in it. */
static void tick(struct fixture *f, uint64_t ms, uint64_t commands)
{
    f->mono_ms += ms;
    f->commands += commands;
    history_tick(&f->history, f->mono_ms,
                 (struct history_totals){f->commands, 0, 20 * f->commands, 3 * f->commands},
                 &f->requests);
}

FIXTURE_TEST(history_that_is_new_has_only_zeros)
{
    struct fixture *f = *state;
    tick(f, 0, 7);
    assert_int_equal(f->history.count, 0);
    assert_int_equal(history_at(&f->history, 0).commands_per_s, 0);
}

FIXTURE_TEST(history_sample_describes_only_the_time_since_the_one_before)
{
    struct fixture *f = *state;
    histogram_add(&f->requests, 1000000, 50);
    tick(f, 0, 50);
    histogram_add(&f->requests, 100, 500);
    tick(f, 2 * HISTORY_STEP_MS, 500);
    tick(f, HISTORY_STEP_MS - 1, 3); /* not due yet */
    assert_int_equal(f->history.count, 1);
    struct history_sample newest = history_at(&f->history, 0);
    assert_int_equal(newest.commands_per_s, 50);
    assert_int_equal(newest.received_bytes_per_s, 1000);
    assert_int_equal(newest.sent_bytes_per_s, 150);
    assert_in_range(newest.p50_us, 64, 128);
    assert_in_range(newest.p99_us, newest.p50_us, 128);
    tick(f, 1, 0);
    newest = history_at(&f->history, 0);
    assert_int_equal(newest.p99_us, 0);
    assert_int_equal(history_at(&f->history, 1).commands_per_s, 50);
}

FIXTURE_TEST(history_survives_a_reset_of_the_totals)
{
    struct fixture *f = *state;
    tick(f, 0, 1000000);
    f->commands = 0;
    tick(f, HISTORY_STEP_MS, 100);
    assert_int_equal(history_at(&f->history, 0).commands_per_s, 20);
}

FIXTURE_TEST(history_keeps_the_newest_samples)
{
    struct fixture *f = *state;
    tick(f, 0, 0);
    for (uint64_t i = 1; i <= HISTORY_SAMPLES + 10; i++)
        tick(f, HISTORY_STEP_MS, i * HISTORY_STEP_MS / 1000);
    assert_int_equal(f->history.count, HISTORY_SAMPLES);
    assert_int_equal(history_at(&f->history, 0).commands_per_s, HISTORY_SAMPLES + 10);
    assert_int_equal(history_at(&f->history, HISTORY_SAMPLES - 1).commands_per_s, 11);
}
