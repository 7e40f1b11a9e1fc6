/* The expiry of keys with parts, on nodes that write at the same time. The numbers of the rules are those of
 * docs/internals/replication.md ("Expiry"). */
#include "client.h"
#include "records.h"

#define A 0u
#define B 1u

#define HEALING_MS   3000u
#define CONFIRMED_MS 15000u /* after this, linked nodes have dropped what they may */

static struct pair *meshed(void **state, const char *lines)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_command(p, A, lines);
    pair_run(p, 100);
    return p;
}

static struct expiry expiry_at(struct pair *p, uint32_t node)
{
    struct expiry x;
    store_find_expiry(p->nodes[node].node->replica.store, &(struct record){.key = bytes_text("k")},
                      &x);
    return x;
}

static void heal(struct pair *p)
{
    pair_heal(p, A, B);
    pair_run(p, HEALING_MS);
    assert_true(pair_is_equal(p));
}

/* After this, a node that was away gets only the newest record of each key and part. */
static void overrun_backlog(struct pair *p)
{
    for (int i = 0; i < 3; i++)
        assert_answer(p, "SETRANGE filler 499999 x", "500000");
}

/* --- the seven rules ----------------------------------------------------------------------- */

PAIR_TEST(2, expiry_rule_1_an_expire_outlives_a_delete_that_it_did_not_know)
{
    struct pair *p = meshed(state, "HSET k old 1");
    client_write_both(p, "DEL k", "HSET k new 1\nEXPIRE k 100");
    client_assert_both(p, "HKEYS k", "1\nnew");
    client_assert_both(p, "TTL k", "97");
}

PAIR_TEST(2, expiry_rule_1_persist_is_a_value_of_the_part)
{
    struct pair *p = meshed(state, "HSET k f 1\nEXPIRE k 100");
    client_write_both(p, "EXPIRE k 5", "PERSIST k");
    pair_run(p, CONFIRMED_MS);
    client_assert_both(p, "TTL k\nHGET k f", "-1\n1");
    assert_true(expiry_at(p, A).is_part);
}

PAIR_TEST(2, expiry_rule_2_a_delete_ends_what_is_written_under_the_expiry)
{
    static const char *const WRITES[][2] = {
        {"HSET k f 1", "HSET k g 1"}, {"HSET k f 1", "HINCRBY k g 1"}, {"SADD k f", "SADD k g"},
        {"RPUSH k f", "RPUSH k g"},   {"ZADD k 1 f", "ZADD k 1 g"},    {"INCR k", "INCR k"}};
    struct pair *p = meshed(state, "PING");
    for (size_t i = 0; i < sizeof WRITES / sizeof WRITES[0]; i++) {
        pair_command(p, A, WRITES[i][0]);
        assert_answer(p, "EXPIRE k 100", "1");
        pair_run(p, 100);
        client_write_both(p, "DEL k", WRITES[i][1]);
        client_assert_both(p, "EXISTS k", "0");
    }
}

/* The third node gets nothing from the one that has set the expiry. */
PAIR_TEST(3, expiry_rule_3_comes_with_the_first_share_of_another_node)
{
    struct pair *p = meshed(state, "PING");
    pair_cut(p, A, 2);
    pair_command(p, A, "INCR k\nEXPIRE k 100");
    pair_settle(p);
    uint64_t since = expiry_at(p, A).since;
    assert_string_equal(pair_command(p, B, "INCR k"), "2");
    pair_settle(p);
    assert_string_equal(pair_command(p, 2, "TTL k"), "100");
    assert_int_equal(expiry_at(p, 2).since, since);
}

PAIR_TEST(2, expiry_rule_4_stays_for_what_is_added_while_the_last_element_goes)
{
    struct pair *p = meshed(state, "SADD k old\nEXPIRE k 100");
    pair_cut(p, A, B);
    pair_command(p, A, "SREM k old");
    pair_run(p, CONFIRMED_MS);
    pair_command(p, B, "SADD k new");
    heal(p);
    client_assert_both(p, "SMEMBERS k\nTTL k", "1\nnew\n82");
}

/* The store has only 32 bits for the second in which a key became empty. */
PAIR_TEST(2, expiry_rule_4_holds_with_stamps_after_the_year_2106)
{
    struct pair *p = meshed(state, "SELECT 1\nSADD k old\nEXPIRE k 100");
    const struct record key = {.database = 1, .key = bytes_text("k")};
    struct expiry x;
    for (uint32_t node = A; node <= B; node++)
        clock_adopt(&p->nodes[node].node->replica.clock, p->now, UINT64_C(1000) << 32);
    pair_run(p, CONFIRMED_MS);
    pair_cut(p, A, B);
    pair_command(p, A, "SREM k old");
    pair_run(p, CONFIRMED_MS);
    store_find_expiry(p->nodes[A].node->replica.store, &key, &x);
    assert_true(x.is_left_over);
    heal(p);
    pair_run(p, 2 * CONFIRMED_MS);
    store_find_expiry(p->nodes[A].node->replica.store, &key, &x);
    assert_false(x.is_part);
}

PAIR_TEST(2, expiry_rule_4_of_an_empty_key_goes_once_all_have_confirmed)
{
    struct pair *p = meshed(state, "SADD k old\nEXPIRE k 1000\nSREM k old");
    assert_true(expiry_at(p, B).is_left_over);
    pair_run(p, 2 * CONFIRMED_MS);
    for (uint32_t node = A; node <= B; node++) {
        assert_false(expiry_at(p, node).is_part);
        assert_int_equal(store_tombstone_count(p->nodes[node].node->replica.store), 0);
        assert_int_equal(store_part_count(p->nodes[node].node->replica.store), 0);
    }
}

PAIR_TEST(2, expiry_rule_5_is_not_inherited_by_a_new_key)
{
    static const char *const WRITES[] = {"SADD k new",
                                         "RPUSH k new",
                                         "INCR k",
                                         "SET k new",
                                         "EVAL \"redis.call('SET', 'k', 1, 'KEEPTTL')\" 0",
                                         "APPEND k new",
                                         "HINCRBY k f 1"};
    struct pair *p = meshed(state, "PING");
    for (size_t i = 0; i < sizeof WRITES / sizeof WRITES[0]; i++) {
        pair_command(p, A, "DEL k\nSADD k old\nEXPIRE k 100\nSREM k old");
        pair_settle(p);
        pair_command(p, B, WRITES[i]);
        pair_settle(p);
        client_assert_both(p, "TTL k", "-1");
    }
}

/* A has deleted the expiry, as a node does by itself. The third node gets the new key before this delete. */
PAIR_TEST(3, expiry_rule_5_is_not_inherited_where_its_delete_arrives_late)
{
    static const char *const EMPTIED[] = {
        "SADD k old\nEXPIRE k 100\nSREM k old", "SADD j old\nEXPIRE j 100\nRENAME j k\nSREM k old",
        "SETEX k 100 1\nDEL k\nSADD k old\nEXPIRE k 100\nSREM k old"};
    struct pair *p = meshed(state, "PING");
    for (size_t i = 0; i < sizeof EMPTIED / sizeof EMPTIED[0]; i++) {
        pair_command(p, A, EMPTIED[i]);
        pair_settle(p);
        pair_cut(p, A, 2);
        assert_int_equal(replica_clear_expiry(&p->nodes[A].node->replica, pair_now(p, A),
                                              &(struct record){.key = bytes_text("k")}),
                         0);
        pair_run(p, 100);
        pair_command(p, B, "SADD k new");
        pair_run(p, 100);
        assert_string_equal(pair_command(p, 2, "TTL k"), "-1");
        pair_command(p, A, "DEL k");
        pair_heal(p, A, 2);
        pair_run(p, HEALING_MS);
    }
}

PAIR_TEST(2, expiry_rule_6_of_a_new_life_does_not_bring_expired_elements_back)
{
    struct pair *p = meshed(state, "PING");
    pair_cut(p, A, B);
    pair_command(p, A, "SADD k old\nEXPIRE k 1");
    pair_run(p, 1500);
    pair_command(p, B, "SADD k new\nEXPIRE k 100");
    heal(p);
    client_assert_both(p, "SMEMBERS k\nTTL k", "1\nnew\n97");
}

PAIR_TEST(2, expiry_rule_6_that_was_extended_while_a_node_was_away_deletes_nothing)
{
    struct pair *p = meshed(state, "HSET k f 1\nEXPIRE k 3");
    pair_cut(p, A, B);
    pair_reset(p, A, B);
    for (int i = 0; i < 10; i++) {
        assert_answer(p, i < 9 ? "EXPIRE k 3" : "EXPIRE k 100", "1");
        overrun_backlog(p);
        pair_run(p, 1000);
    }
    assert_string_equal(pair_command(p, B, "EXISTS k"), "0");
    pair_heal(p, A, B);
    pair_run(p, CONFIRMED_MS);
    client_assert_both(p, "HGET k f", "1");
}

PAIR_TEST(2, expiry_rule_7_a_delete_of_a_missing_key_ends_what_is_on_its_way)
{
    struct pair *p = meshed(state, "PING");
    client_write_both(p, "DEL k\nRPUSH k a b", "DEL k\nRPUSH k a b");
    client_assert_both(p, "LLEN k", "2");
}

CLIENT_TEST(expiry_rule_7_needs_no_tombstone_without_peers)
{
    struct pair *p = *state;
    pair_start(p, A);
    assert_answer(p, "DEL k", "0");
    assert_int_equal(store_tombstone_count(p->nodes[A].node->replica.store), 0);
}

/* --- numbers ------------------------------------------------------------------------------- */

PAIR_TEST(2, expiry_lets_a_write_replace_the_increments_under_it)
{
    static const char *const STEPS[][3] = {
        {"HINCRBY k f 5", "HSET k f 1", "HGET k f"},
        {"HINCRBY k f 5", "HDEL k f\nHINCRBY k f 1", "HGET k f"},
        {"HINCRBY k f 5", "HSET k f 0\nHINCRBY k f 1", "HGET k f"},
        {"HSET k f 7\nHSET k f 8", "HDEL k f\nHINCRBY k f 1", "HGET k f"},
        {"ZINCRBY z 5 f", "ZADD z 1 f", "ZSCORE z f"},
        {"ZINCRBY z 5 f", "ZREM z f\nZINCRBY z 1 f", "ZSCORE z f"}};
    struct pair *p = meshed(state, "HSET k g 1\nEXPIRE k 100\nZADD z 1 g\nEXPIRE z 100");
    for (size_t i = 0; i < 2 * (sizeof STEPS / sizeof STEPS[0]); i++) {
        pair_command(p, A, STEPS[i / 2][0]);
        pair_settle(p);
        pair_command(p, i % 2, STEPS[i / 2][1]);
        pair_settle(p);
        client_assert_both(p, STEPS[i / 2][2], "1");
    }
}

/* The write must win against the share, and so begins after the stamp of the expiry. */
PAIR_TEST(2, expiry_ends_a_write_that_replaces_increments_while_stamps_are_past_it)
{
    struct pair *p = meshed(state, "PING");
    p->nodes[B].clock_ahead_ms = 4000;
    pair_command(p, B, "HSET k g 1");
    pair_settle(p);
    pair_command(p, A, "EXPIRE k 1\nHINCRBY k f 5\nHSET k f 1");
    assert_true(stamp_wall_ms(expiry_at(p, A).stamp) > expiry_at(p, A).expires_ms);
    pair_run(p, 1500);
    pair_command(p, A, "HSET k new 1");
    pair_run(p, CONFIRMED_MS);
    client_assert_both(p, "HKEYS k", "1\nnew");
}

PAIR_TEST(2, expiry_of_a_counter_that_was_set_with_one_can_be_extended)
{
    struct pair *p = meshed(state, "SETEX k 2 10");
    pair_command(p, B, "INCR k\nEXPIRE k 30");
    pair_run(p, CONFIRMED_MS);
    client_assert_both(p, "GET k\nTTL k", "11\n15");
    pair_run(p, 15000);
    client_assert_both(p, "EXISTS k", "0");
    assert_answer(p, "INCR k\nTTL k", "1\n-1");
}

PAIR_TEST(2, expiry_of_a_counter_stays_when_its_value_is_rewritten)
{
    static const char *const WRITES[] = {"APPEND k 0",
                                         "EVAL \"redis.call('SET', 'k', 5, 'KEEPTTL')\" 0",
                                         "INCRBYFLOAT k 1", "SETRANGE k 0 7"};
    struct pair *p = meshed(state, "PING");
    for (size_t i = 0; i < sizeof WRITES / sizeof WRITES[0]; i++) {
        pair_command(p, A, "DEL k\nINCR k\nEXPIRE k 100");
        pair_command(p, A, WRITES[i]);
        pair_settle(p);
        client_assert_both(p, "TTL k", "100");
    }
}

/* --- whole keys ---------------------------------------------------------------------------- */

/* Of these, only k and n exist. */
static struct pair *with_remains(void **state)
{
    return meshed(state, "HSET k f 1\nEXPIRE k 100\nINCR n\nEXPIRE n 200\nSADD expired m\n"
                         "PEXPIRE expired 50\nSADD left m\nEXPIRE left 50\nSREM left m");
}

PAIR_TEST(2, expiry_goes_with_a_key_that_is_renamed_copied_or_swapped)
{
    struct pair *p = with_remains(state);
    assert_answer(p, "COPY k copy\nRENAME k left\nRENAME n expired", "1\nOK\nOK");
    assert_answer(p, "SWAPDB 0 1", "OK");
    pair_settle(p);
    client_assert_both(p, "DBSIZE\nSELECT 1\nDBSIZE", "0\nOK\n3");
    client_assert_both(p, "TTL copy\nTTL left\nTTL expired\nTTL k", "100\n100\n200\n-2");
}

PAIR_TEST(2, expiry_that_is_left_over_or_has_passed_is_not_copied)
{
    struct pair *p = with_remains(state);
    assert_answer(p, "COPY left a\nCOPY expired b\nMOVE left 1\nPERSIST left", "0\n0\n0\n0");
    assert_true(client_is_refused(p, "RENAME left c", "no such key"));
    assert_answer(p, "SWAPDB 0 1\nSELECT 1\nDBSIZE\nSADD left m\nTTL left", "OK\nOK\n2\n1\n-1");
}

PAIR_TEST(2, expiry_that_is_left_over_is_no_key)
{
    struct pair *p = with_remains(state);
    pair_cut(p, A, B); /* so it stays */
    pair_run(p, CONFIRMED_MS);
    assert_true(store_find_expiry(p->nodes[B].node->replica.store,
                                  &(struct record){.key = bytes_text("left")}, &(struct expiry){}));
    client_assert_both(p, "DBSIZE\nTYPE left\nTTL left\nEXPIRE left 9", "2\nnone\n-2\n0");
    assert_null(strstr(pair_command(p, B, "SCAN 0 COUNT 100000"), "left"));
    assert_null(strstr(pair_command(p, B, "KEYS *"), "left"));
    assert_non_null(strstr(pair_command(p, B, "INFO keyspace"), "db0:keys=2,expires=2"));
}

/* --- drops --------------------------------------------------------------------------------- */

/* A deletes and refills the key while B is away, and drops the tombstone. Then B's old expiry passes. */
static void check_refilled(struct pair *p, const char *lines)
{
    p->nodes[A].config.tombstone_memory_bytes = 1;
    meshed((void **)&p, lines);
    pair_cut(p, A, B);
    pair_reset(p, A, B);
    pair_command(p, A, "DEL k\nDEL filler");
    overrun_backlog(p);
    pair_run(p, 7000);
    assert_true(p->nodes[A].node->replica.counters.tombstones_unconfirmed > 0);
    pair_command(p, A, "HSET k new 1");
    pair_run(p, 5000);
    pair_heal(p, A, B);
    pair_run(p, 2 * CONFIRMED_MS);
    client_assert_both(p, "HKEYS k\nTTL k", "1\nnew\n-1");
    assert_true(pair_is_equal(p));
}

PAIR_TEST(2, expiry_part_that_a_dropped_delete_has_ended_leaves_newer_parts)
{
    check_refilled(*state, "HSET k old 1\nEXPIRE k 10");
}

PAIR_TEST(2, expiry_in_a_keys_record_that_a_dropped_delete_has_ended_leaves_newer_parts)
{
    check_refilled(*state, "HSET h old 1\nEXPIRE h 10\nRENAME h k");
}

PAIR_TEST(2, expiry_of_a_string_that_a_dropped_delete_has_ended_leaves_newer_parts)
{
    check_refilled(*state, "SETEX k 10 old");
}

PAIR_TEST(2, expiry_in_the_future_stays_out_of_the_dropped_vector)
{
    struct pair *p = *state;
    p->nodes[A].config.tombstone_memory_bytes = 1;
    meshed(state, "PING");
    pair_cut(p, A, B);
    struct record beginning = {.key = bytes_text("k"),
                               .expires_ms = p->now.wall_ms + UINT64_C(2592000000),
                               .tombstone = true};
    assert_int_equal(replica_write(&p->nodes[A].node->replica, p->now, &beginning), 0);
    char other[1][16], line[32]; /* its tombstone brings tombstone_gc() to the partition */
    records_keys_of_partition(store_partition(beginning.key), other, 1);
    snprintf(line, sizeof line, "DEL %s", other[0]);
    pair_command(p, A, line);
    pair_run(p, CONFIRMED_MS);
    assert_in_range(vector_greatest(&p->nodes[A].node->replica.dropped, UINT64_MAX), 1,
                    stamp_of_wall(p->now.wall_ms));
}

/* --- without memory ------------------------------------------------------------------------ */

/* Returns true if there were n allocations. The client repeats what was refused. */
static bool write_without_memory(const char *const step[3], uint64_t n)
{
    struct pair pair, *p = &pair;
    pair_open(p, 2);
    pair_start(p, A);
    pair_start(p, B);
    pair_run(p, 3000);
    pair_command(p, A, step[0]);
    pair_run(p, 100);
    buffer_reserve(session_output(&p->nodes[B].session), 4096);
    failing_allocator_arm(&p->allocator, n);
    session_read(&p->nodes[B].session, p->now, bytes_text(step[1]));
    bool failed = failing_allocator_disarm(&p->allocator);
    if (!p->nodes[B].session.failed) {
        if (strstr(pair_replies(p, B), "out of memory") != nullptr)
            session_read(&p->nodes[B].session, p->now, bytes_text(step[1]));
        pair_replies(p, B);
        pair_run(p, HEALING_MS);
        client_assert_both(p, "EXISTS k\nTTL k", step[2]);
        assert_true(pair_is_equal(p));
    }
    pair_close(p);
    return failed;
}

TEST(expiry_is_written_whole_or_refused_without_memory)
{
    static const char *const STEPS[][3] = {
        {"HSET k f 1", "EXPIRE k 100\n", "1\n97"},
        {"SETEX k 2 1\nINCR k", "EXPIRE k 100\n", "1\n97"},
        {"INCR k\nEXPIRE k 100", "INCR k\n", "1\n97"},
        {"SADD k m\nEXPIRE k 100\nSREM k m", "SADD k n\n", "1\n-1"},
        {"SADD k m\nPEXPIRE k 50", "SADD k n\n", "1\n-1"}};
    for (size_t i = 0; i < sizeof STEPS / sizeof STEPS[0]; i++) {
        uint64_t n = 1;
        while (write_without_memory(STEPS[i], n))
            n++;
        assert_true(n > 1);
    }
}
