/* Under load, the voter that no commit needs gets its entries in batches. */
#include "unit.h"
#include "visitor.h"

static bool lags(const struct pair *p, uint32_t node)
{
    return oplog_is_before(p->nodes[node].node->replica.log.merged,
                           p->nodes[0].node->replica.log.merged);
}

/* Opens a client of the leader, and writes until a batch waits. Returns the spare node. */
static uint32_t begin_load(struct visitor *v, struct pair *p)
{
    pair_start_with_leader(p);
    assert_true(visitor_open(v, p, 0));
    for (int i = 0; i < 20; i++) {
        assert_string_equal(visitor_ask(v, "SET k v\n"), "OK\n");
        assert_true(i > 3 || (!lags(p, 1) && !lags(p, 2)));
    }
    assert_true(lags(p, 1) != lags(p, 2));
    return lags(p, 1) ? 1 : 2;
}

static void pass_time_until_batch(struct pair *p)
{
    assert_false(node_is_busy(p->nodes[0].node));
    uint64_t ms = node_next_turn(p->nodes[0].node) - pair_now(p, 0).mono_ms;
    assert_in_range(ms, 1, 10);
    p->now.mono_ms += ms;
    p->now.wall_ms += ms;
}

PAIR_TEST(3, spare_voter_gets_its_batch_without_a_tick)
{
    struct pair *p = *state;
    struct visitor v;
    uint32_t spare = begin_load(&v, p);
    pass_time_until_batch(p);
    pair_settle(p);
    assert_false(lags(p, spare));
    assert_int_equal(node_next_turn(p->nodes[0].node), MOMENT_NEVER);
    session_close(&v.session);
}

PAIR_TEST(3, spare_voter_replaces_a_silent_one_after_one_batch)
{
    struct visitor v;
    pair_cut(*state, 0, 3 - begin_load(&v, *state));
    assert_string_equal(visitor_ask(&v, "INCR n\n"), "");
    pass_time_until_batch(*state);
    assert_string_equal(visitor_wait(&v), "1\n");
    assert_string_equal(visitor_ask(&v, "INCR n\n"), "2\n");
    session_close(&v.session);
}

PAIR_TEST(3, spare_voter_does_not_delay_a_wait_for_all)
{
    struct visitor v;
    begin_load(&v, *state);
    assert_string_equal(visitor_ask(&v, "WAIT 2 0\n"), "2\n");
    session_close(&v.session);
}

PAIR_TEST(3, spare_voter_has_the_entries_before_a_reply_or_message)
{
    struct visitor v, guest;
    uint32_t spare = begin_load(&v, *state);
    pair_command(*state, spare, "SUBSCRIBE news");
    pair_settle(*state);
    assert_string_equal(visitor_ask(&v, "PUBLISH news hello\n"), "1\n");
    assert_false(lags(*state, spare));
    assert_true(visitor_open(&guest, *state, spare));
    assert_string_equal(visitor_ask(&guest, "INCR n\n"), "1\n");
    assert_false(lags(*state, spare));
    session_close(&guest.session);
    session_close(&v.session);
}
