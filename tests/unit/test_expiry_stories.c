/* Stories in which a node must keep a key that has expired by its own clock. Each has a planted fault in
 * tests/sim/mutations. */
#include "client.h"

#define AWAY_MS 20000U /* long enough for an unconfirmed drop of a tombstone */
#define HOUR_MS 3600000

enum { A, B, C };

static struct replica *replica_of(struct pair *p, uint32_t node)
{
    return &p->nodes[node].node->replica;
}

/* The nodes have no room for tombstones, so they drop an expired key as soon as they may. */
static void start(struct pair *p)
{
    for (uint32_t i = 0; i < p->size; i++)
        p->nodes[i].config.tombstone_memory_bytes = 1;
    pair_start_all(p);
    pair_run(p, 3000);
}

static void cut_off(struct pair *p, uint32_t node)
{
    for (uint32_t i = 0; i < p->size; i++) {
        if (i != node) {
            pair_cut(p, node, i);
            pair_reset(p, node, i);
        }
    }
}

static void log_in(struct pair *p, uint32_t node)
{
    assert_string_equal(pair_command(p, node, "HSET session user 1 cart 2\nEXPIRE session 15"),
                        "2\n1");
    pair_run(p, 1000);
}

static void renew(struct pair *p, uint32_t node)
{
    assert_string_equal(pair_command(p, node, "EXPIRE session 1000"), "1");
}

static void assert_session_is_hidden(struct pair *p, uint32_t node)
{
    assert_string_equal(pair_command(p, node, "EXISTS session"), "0");
    assert_true(store_expired_bytes(replica_of(p, node)->store) > 0);
}

static void assert_session_lives_after_healing(struct pair *p)
{
    pair_heal(p, A, B);
    pair_heal(p, A, C);
    pair_heal(p, B, C);
    pair_run(p, AWAY_MS);
    for (uint32_t i = 0; i < p->size; i++)
        assert_string_equal(pair_command(p, i, "HLEN session"), "2");
}

/* --- renewals that a node has not heard ------------------------------------------------------ */

/* C has told A all that it had at the expiry. Only then does it get the renewal of B, which loses its data. */
PAIR_TEST(3, story_expired_key_awaits_a_renewal_that_a_member_got_late_from_a_lost_run)
{
    struct pair *p = *state;
    start(p);
    log_in(p, A);
    cut_off(p, B);
    renew(p, B);
    pair_run(p, AWAY_MS + 10000);
    cut_off(p, A);
    pair_heal(p, B, C);
    pair_run(p, 10000);
    assert_string_equal(pair_command(p, C, "HLEN session"), "2");
    cut_off(p, C);
    pair_stop(p, B);
    pair_start(p, B);
    pair_heal(p, A, B);
    pair_run(p, AWAY_MS);
    assert_session_is_hidden(p, A);
    assert_session_lives_after_healing(p);
}

/* The session is too new for C, as far as A knows, but B passes it on. Then A is in the state after a short link with B:
 * it has heard B's stream, but has fetched nothing. */
PAIR_TEST(3, story_expired_key_stays_if_a_member_without_a_link_may_have_passed_it_on)
{
    struct pair *p = *state;
    start(p);
    cut_off(p, C);
    pair_run(p, AWAY_MS);
    log_in(p, A);
    cut_off(p, A);
    pair_heal(p, B, C);
    pair_run(p, 10000);
    renew(p, C);
    pair_run(p, AWAY_MS);
    uint64_t stamp = stamp_of_wall(p->now.wall_ms);
    assert_int_equal(vector_advance(&replica_of(p, A)->vector, replica_of(p, B)->origin, stamp), 0);
    pair_run(p, AWAY_MS);
    assert_session_is_hidden(p, A);
    assert_session_lives_after_healing(p);
}

/* The receiver gets the records, but its vector does not move. */
static void merge_unfinished_delta(struct pair *p, uint32_t from, uint32_t to)
{
    struct store_cursor cursor;
    struct record rec;
    uint32_t work = 0;
    store_pass_begin(&cursor, replica_of(p, from)->store, STORE_RECORDS, 0, STORE_PARTITIONS);
    while (store_pass_next(&cursor, &work, UINT32_MAX, &rec))
        assert_true(replica_merge(replica_of(p, to), &rec, false) >= 0);
    store_cursor_close(&cursor);
}

/* The session is much newer than the last contact with C that A knows of, but C has written it. */
PAIR_TEST(3, story_expired_key_of_an_unfinished_delta_awaits_its_absent_writer)
{
    struct pair *p = *state;
    start(p);
    cut_off(p, C);
    pair_run(p, AWAY_MS);
    log_in(p, C);
    merge_unfinished_delta(p, C, A);
    assert_string_equal(pair_command(p, A, "HLEN session"), "2");
    renew(p, C);
    pair_run(p, AWAY_MS + AWAY_MS);
    assert_session_is_hidden(p, A);
    assert_session_lives_after_healing(p);
}

/* --- clocks that are ahead ------------------------------------------------------------------- */

/* The lock has expired only by the clock of C, from which B gets all its data. */
PAIR_TEST(3, story_fast_clock_keeps_a_value_until_the_slowest_clock_has_reached_its_expiry)
{
    struct pair *p = *state;
    p->nodes[C].clock_ahead_ms = 4000;
    start(p);
    assert_string_equal(pair_command(p, A, "SETEX lock 10 me"), "OK");
    pair_run(p, 7000);
    assert_string_equal(pair_command(p, C, "EXISTS lock"), "0");
    pair_stop(p, B);
    pair_cut(p, A, B);
    pair_start(p, B);
    pair_run(p, 2000);
    assert_int_equal(store_live_count(replica_of(p, B)->store), 1);
    pair_run(p, 2000);
    assert_int_equal(store_live_count(replica_of(p, C)->store), 0);
}

/* A has forgotten its peers, so none objects to the jump of its clock. But none has the value, either. */
PAIR_TEST(3, story_node_that_has_forgotten_its_peers_does_not_confirm_its_own_clock)
{
    struct pair *p = *state;
    p->nodes[A].config.forget_after_ms = AWAY_MS / 2;
    start(p);
    cut_off(p, A);
    assert_string_equal(pair_command(p, A, "SETEX only 1000 copy"), "OK");
    pair_run(p, AWAY_MS);
    assert_int_equal(members_expected(&p->nodes[A].node->mesh.members), 0);
    p->nodes[A].clock_ahead_ms = HOUR_MS;
    pair_run(p, AWAY_MS);
    p->nodes[A].clock_ahead_ms = 0;
    pair_run(p, 1000);
    assert_string_equal(pair_command(p, A, "GET only"), "copy");
}
