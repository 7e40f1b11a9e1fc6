/* For how long a node has kept its clients waiting. */
#include "client.h"
#include "kv/client/delays.h"

TEST(delays_count_long_waits_of_the_last_ten_seconds_once)
{
    struct delays d = {};
    for (uint64_t ms = 90000; ms < 100000; ms += DELAY_LONG_MS)
        delays_note(&d, DELAY_TURN, ms, DELAY_LONG_MS - 1);
    assert_int_equal(delays_sum(&d, 100000).ms, 0);
    delays_note(&d, DELAY_SCRIPT, 102000, 2000);
    delays_note(&d, DELAY_DISK, 104000, 3000);
    delays_note(&d, DELAY_DISK, 105000, 4000);
    const struct delay_sum sum = delays_sum(&d, 110000);
    assert_int_equal(sum.ms, 5000);
    assert_int_equal(sum.blocked_ms, 2000);
    assert_int_equal(sum.cause, DELAY_DISK);
    assert_int_equal(delays_sum(&d, 104000).ms, 5000);
    assert_int_equal(delays_sum(&d, 111000).ms, 4000);
    assert_int_equal(delays_sum(&d, 115000).ms, 0);
    delays_note(&d, DELAY_TURN, 300000, 60000);
    assert_int_equal(delays_sum(&d, 300000).ms, DELAY_WINDOW_MS);
}

/* Sends the lines, and measures the next six seconds. */
static struct delay_sum delays_after(struct pair *p, const char *lines)
{
    struct delays d = {};
    struct waits w = {};
    const struct turn_times turn = {.idle_us = PAIR_STEP_MS * UINT64_C(1000)};
    const struct clients *clients = &p->nodes[0].node->clients;
    session_read(&p->nodes[0].session, p->now, bytes_text(lines));
    for (unsigned ms = 0; ms < 6000; ms += PAIR_STEP_MS) {
        pair_run(p, PAIR_STEP_MS);
        waits_end_turn(&w, clients, p->now, turn);
        delays_end_turn(&d, clients, &w, p->now.mono_ms, turn);
    }
    return delays_sum(&d, p->now.mono_ms);
}

CLIENT_TEST(delays_leave_out_idle_unfinished_and_blocking_clients)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_int_equal(delays_after(p, "PING\n").ms, 0);
    assert_int_equal(delays_after(p, "SET k").ms, 0);
    assert_int_equal(delays_after(p, " v\nWAIT 1 6000\nPING\n").ms, 0);
    assert_int_equal(delays_after(p, "BLPOP queue 0\nPING\n").ms, 0);
}

CLIENT_TEST(delays_count_a_write_that_waits_in_a_pause)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_int_equal(delays_after(p, "CLIENT PAUSE 60000 WRITE\n").ms, 0);
    const struct delay_sum sum = delays_after(p, "SET k v\n");
    assert_in_range(sum.ms, DELAY_PROBLEM_MS, 6000);
    assert_int_equal(sum.cause, DELAY_PAUSE);
}

CLIENT_TEST(delays_count_a_write_that_waits_for_the_disk)
{
    struct pair *p = *state;
    pair_add_disks(p);
    pair_start(p, 0);
    assert_int_equal(delays_after(p, "SET k v\n").ms, 0);
    p->nodes[0].disk_hangs = true;
    const struct delay_sum sum = delays_after(p, "SET k w\n");
    p->nodes[0].disk_hangs = false;
    assert_in_range(sum.ms, DELAY_PROBLEM_MS, 6000);
    assert_int_equal(sum.cause, DELAY_DISK);
}
