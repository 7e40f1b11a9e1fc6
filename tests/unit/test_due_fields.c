/* Nodes hide due fields at once, and free them only when no member can have renewed them. */
#include "client.h"

#include "kv/data/deadlines.h"
#include "kv/peer/expiry.h"

#define LONG_MS 20000u

enum { A, B };

#define assert_at(p, node, line, answer) assert_string_equal(pair_command(p, node, line), answer)

static struct pair *started(void **state)
{
    pair_start_all(*state);
    pair_run(*state, 7000);
    return *state;
}

static uint64_t parts_at(struct pair *p, uint32_t node)
{
    return store_part_count(p->nodes[node].node->replica.store);
}

PAIR_TEST(2, due_fields_stay_hidden_while_a_member_may_have_renewed_them)
{
    struct pair *p = started(state);
    assert_at(p, A, "HSETEX h PX 1000 FIELDS 2 f 1 g 2", "1");
    pair_settle(p);
    pair_cut(p, A, B);
    pair_command(p, B, "HEXPIRE h 900 FIELDS 1 f");
    pair_run(p, LONG_MS);
    assert_at(p, A, "HLEN h\nEXISTS h\nDBSIZE", "0\n0\n0");
    assert_int_equal(parts_at(p, A), 2);
    pair_heal(p, A, B);
    pair_run(p, 2 * LONG_MS);
    client_assert_both(p, "HLEN h\nHGET h f\nDBSIZE", "1\n1\n1");
    assert_int_equal(parts_at(p, A) + parts_at(p, B), 2);
    assert_int_equal(store_tombstone_count(p->nodes[A].node->replica.store), 0);
}

/* A hears from B after the deadline. But B knows no deadline, so it can still give the field one. */
PAIR_TEST(2, due_fields_stay_while_a_member_lacks_their_deadline)
{
    struct pair *p = *state;
    p->nodes[A].config.max_clock_drift_ms = p->nodes[B].config.max_clock_drift_ms = 100;
    assert_at(started(state), A, "HSET h f 1", "1");
    pair_settle(p);
    p->stalled[A][B] = true;
    pair_command(p, A, "HPEXPIRE h 10 FIELDS 1 f");
    pair_run(p, 4000);
    pair_command(p, B, "HEXPIRE h 900 FIELDS 1 f");
    pair_heal(p, A, B);
    pair_run(p, LONG_MS);
    client_assert_both(p, "HGET h f", "1");
}

/* A node frees nothing while its disk takes no writes. */
static void block_disk(struct pair *p, uint32_t node, bool blocked)
{
    p->nodes[node].node->replica.outbox.blocked = blocked;
}

/* Under a key's expiry, a write takes the `since` of the tombstone before it, unless this has a deadline. It would then
 * lose against B's tombstone, which has the same `since` and a later stamp. */
PAIR_TEST(2, due_fields_that_two_nodes_free_keep_a_write_in_between)
{
    struct pair *p = started(state);
    pair_command(p, A, "HSET h g 1\nEXPIRE h 900\nHSETEX h PX 10 FIELDS 1 f old");
    pair_settle(p);
    uint64_t parts = parts_at(p, A);
    block_disk(p, A, true);
    block_disk(p, B, true);
    pair_run(p, LONG_MS);
    pair_cut(p, A, B);
    for (uint32_t node = A; node <= B; node++) {
        assert_int_equal(parts_at(p, node), parts);
        block_disk(p, node, false);
        pair_run(p, 500);
        assert_int_equal(parts_at(p, node), parts - 1);
        if (node == A)
            assert_at(p, A, "HSET h f new", "1");
    }
    pair_heal(p, A, B);
    pair_settle(p);
    client_assert_both(p, "HGET h f", "new");
}

PAIR_TEST(2, due_fields_leave_nothing_to_the_next_write)
{
    static const char *const WRITES[][2] = {{"HSET h g 1 f 1\nHLEN h", "2\n2"},
                                            {"HINCRBY h f 1\nHLEN h", "1\n1"},
                                            {"INCR h\nGET h", "1\n1"},
                                            {"APPEND h a\nGET h", "1\na"},
                                            {"SETRANGE h 9000 a\nSTRLEN h", "9001\n9001"},
                                            {"PFADD h a\nPFCOUNT h", "1\n1"},
                                            {"SADD h a\nSCARD h", "1\n1"}};
    struct pair *p = started(state);
    for (size_t i = 0; i < sizeof WRITES / sizeof WRITES[0]; i++) {
        pair_command(p, A, "DEL h\nHSETEX h PX 100 FIELDS 2 f 5 g 5\nEXPIRE h 900");
        pair_run(p, 100);
        assert_at(p, B, WRITES[i][0], WRITES[i][1]);
        pair_settle(p);
        client_assert_both(p, "TTL h", "-1");
    }
}

/* Otherwise the field that B adds in time would never expire. */
PAIR_TEST(2, due_fields_leave_the_expiry_of_their_key_to_a_delete)
{
    struct pair *p = started(state);
    pair_command(p, A, "HSETEX h PX 3000 FIELDS 1 f 1\nEXPIRE h 900");
    pair_settle(p);
    pair_cut(p, A, B);
    assert_at(p, B, "HSET h g 1\nHLEN h", "1\n2");
    pair_run(p, 3000);
    assert_at(p, A, "HDEL h f", "0");
    pair_heal(p, A, B);
    pair_run(p, LONG_MS);
    client_assert_both(p, "HLEN h", "1");
    assert_string_not_equal(pair_command(p, A, "TTL h"), "-1");
}

PAIR_TEST(2, due_fields_that_two_nodes_increment_count_both)
{
    struct pair *p = started(state);
    pair_command(p, A, "HINCRBY h f 5\nHPEXPIRE h 100 FIELDS 1 f");
    pair_run(p, 100);
    client_write_both(p, "HINCRBY h f 1", "HINCRBY h f 1");
    client_assert_both(p, "HGET h f", "2");
}

/* B's write has the greater stamp, but is older than the deadline. */
PAIR_TEST(2, due_fields_that_go_unconfirmed_leave_the_write_of_the_absent_node)
{
    struct pair *p = *state;
    p->nodes[A].config.tombstone_memory_bytes = 500;
    pair_cut(started(state), A, B);
    pair_run(p, 2 * LONG_MS);
    char line[700];
    snprintf(line, sizeof line, "HSETEX h PX 2000 FIELDS 1 f %0600u", 0u);
    pair_command(p, A, line);
    pair_run(p, 1000);
    pair_command(p, B, "HSET h f unseen");
    pair_run(p, LONG_MS);
    assert_int_equal(parts_at(p, A), 0);
    pair_heal(p, A, B);
    pair_run(p, LONG_MS);
    client_assert_both(p, "HGET h f", "unseen");
}

/* --- counters --- */

#define COUNT_CALL "HINCRBY h f 1\nHEXPIRE h 900 NX FIELDS 1 f"

PAIR_TEST(2, due_fields_counters_that_two_nodes_begin_keep_all_increments)
{
    struct pair *p = started(state);
    client_write_both(p, COUNT_CALL "\nHINCRBY h f 999", COUNT_CALL);
    client_assert_both(p, "HGET h f", "1001");
    pair_run(p, 1000);
    client_write_both(p, "HEXPIRE h 20 FIELDS 1 f", "HINCRBY h f 1");
    client_assert_both(p, "HGET h f", "1002");
    pair_run(p, 2 * LONG_MS);
    assert_int_equal(parts_at(p, A) + parts_at(p, B), 0);
}

PAIR_TEST(2, due_fields_counters_keep_their_deadline_if_they_outlive_a_delete)
{
    struct pair *p = started(state);
    pair_command(p, A, "HSET h f 5");
    pair_settle(p);
    pair_cut(p, A, B);
    pair_command(p, A, "HDEL h f");
    pair_run(p, 100);
    pair_command(p, B, "HINCRBY h f 1\nHEXPIRE h 30 FIELDS 1 f");
    pair_heal(p, A, B);
    pair_run(p, 10000);
    client_assert_both(p, "HGET h f", "1");
    pair_run(p, LONG_MS);
    client_assert_both(p, "EXISTS h", "0");
}

PAIR_TEST(2, due_fields_counters_of_a_later_life_bring_no_expired_increments_back)
{
    struct pair *p = started(state);
    pair_cut(p, A, B);
    pair_command(p, A, "HINCRBY h f 100\nHPEXPIRE h 100 FIELDS 1 f");
    pair_run(p, 1000);
    pair_command(p, B, COUNT_CALL);
    pair_heal(p, A, B);
    pair_run(p, 4000);
    client_assert_both(p, "HGET h f", "1");
}

PAIR_TEST(2, due_fields_counters_do_not_outlive_a_deadline_whose_delete_was_dropped)
{
    struct pair *p = *state;
    p->nodes[A].config.tombstone_memory_bytes = 1;
    pair_command(started(state), A, COUNT_CALL "\nHSETEX h EX 900 FIELDS 1 g 1");
    pair_settle(p);
    pair_cut(p, A, B);
    pair_command(p, A, "HDEL h f g");
    pair_command(p, B, COUNT_CALL "\nHINCRBY h g 1");
    pair_run(p, LONG_MS);
    assert_int_equal(store_tombstone_count(p->nodes[A].node->replica.store), 0);
    struct backlog *backlog = &p->nodes[A].node->replica.backlog;
    backlog_skip(backlog, backlog->last); /* otherwise the stream brings the delete */
    pair_heal(p, A, B);
    pair_run(p, 2 * LONG_MS);
    client_assert_both(p, "EXISTS h", "0");
}

/* --- clients --- */

PAIR_TEST(2, due_fields_call_off_a_watch_once)
{
    struct pair *p = started(state);
    pair_command(p, A, "HSET h g 1\nHSETEX h PX 10 FIELDS 1 f 1\nWATCH h");
    p->now.wall_ms += 10;
    pair_command(p, A, "MULTI\nINCR n\nEXEC\nWATCH h");
    pair_run(p, LONG_MS);
    assert_int_equal(parts_at(p, A), 1);
    pair_command(p, A, "MULTI\nINCRBY n 2\nEXEC");
    assert_at(p, A, "GET n", "2");
}

PAIR_TEST(2, due_fields_are_deleted_without_calling_off_a_watch)
{
    struct pair *p = started(state);
    pair_command(p, A, "HSET h g 1 i 1\nHSETEX h PX 10 FIELDS 2 e 1 f 1");
    p->now.wall_ms += 10;
    pair_command(p, A, "WATCH h\nHDEL h e\nMULTI\nINCR n\nEXEC");
    pair_command(p, A, "WATCH h\nHDEL h f g\nMULTI\nINCRBY n 2\nEXEC");
    assert_at(p, A, "GET n", "1");
    assert_int_equal(parts_at(p, A), 2); /* i, and the share of n */
}

/* No tick passes, so the sweep of A has not reached the deadline, as after a start. */
PAIR_TEST(2, due_fields_are_freed_by_a_peer_without_calling_off_a_watch)
{
    struct pair *p = started(state);
    pair_command(p, A, "HSET h g 1\nHSETEX h PX 10 FIELDS 1 f 1");
    pair_settle(p);
    p->now.wall_ms += 10;
    assert_at(p, A, "WATCH h", "OK");
    struct record f = {.key = bytes_text("h"), .part = bytes_text("f"), .kind = RECORD_FIELD};
    assert_int_equal(replica_end_due_field(&p->nodes[B].node->replica, p->now, &f), 0);
    pair_settle(p);
    assert_int_equal(parts_at(p, A), 1);
    pair_command(p, A, "MULTI\nINCR n\nEXEC");
    assert_at(p, A, "GET n", "1");
}

PAIR_TEST(1, due_fields_that_return_with_the_clock_call_off_a_watch)
{
    struct pair *p = started(state);
    pair_command(p, A, "HSET h g 1\nHSETEX h PX 10 FIELDS 1 f 1");
    p->now.wall_ms += 20;
    pair_command(p, A, "WATCH h");
    p->now.wall_ms -= 5;
    pair_command(p, A, "MULTI\nINCR n\nEXEC\nWATCH h");
    p->now.wall_ms -= 10;
    pair_command(p, A, "MULTI\nINCRBY n 2\nEXEC");
    assert_at(p, A, "GET n", "1");
}

PAIR_TEST(1, due_fields_are_left_out_of_scans)
{
    struct pair *p = started(state);
    pair_command(p, A,
                 "HSETEX h PX 9 FIELDS 3 a 1 b 1 c 1\nHSET h b 2\nHSETEX k PX 9 FIELDS 1 a 1");
    p->now.wall_ms += 9;
    assert_resp(p, "KEYS *", "*1\r\n$1\r\nh");
    assert_resp(p, "SCAN 0", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nh");
    assert_resp(p, "HSCAN h 0", "*2\r\n$1\r\n0\r\n*2\r\n$1\r\nb\r\n$1\r\n2");
    assert_resp(p, "HRANDFIELD h -2", "*2\r\n$1\r\nb\r\n$1\r\nb");
    assert_resp(p, "HVALS h", "*1\r\n$1\r\n2");
}

/* Half of the fields are in one hash, and each of the others has its own. */
PAIR_TEST(1, due_fields_are_freed_in_small_steps)
{
    struct pair *p = started(state);
    struct mesh *mesh = &p->nodes[A].node->mesh;
    char line[64];
    for (unsigned i = 0; i < 4000; i++) {
        snprintf(line, sizeof line, "HSETEX h%u PX 10 FIELDS 1 f%u 1", i % 2 * i, i);
        pair_command(p, A, line);
    }
    p->now.wall_ms += 10;
    for (uint64_t swept = 0; swept < 4000; swept = store_swept_fields(mesh->replica->store)) {
        expiry_sweep(mesh, p->now);
        assert_in_range(store_swept_fields(mesh->replica->store) - swept, 1, 400);
    }
    for (uint64_t left = 4000; left > 0; left = parts_at(p, A)) {
        bool asks_for_more = expiry_free_fields(mesh, p->now);
        assert_in_range(left - parts_at(p, A), 1, 400);
        assert_true(asks_for_more || parts_at(p, A) == 0);
    }
}

/* B gets the counter's new deadline before the HSET that has replaced the old one in time. */
PAIR_TEST(3, due_fields_keep_a_timely_write_that_a_later_deadline_overtakes)
{
    enum { C = B + 1 };
    struct pair *p = started(state);
    assert_at(p, A, "HSETEX h PX 400 FIELDS 1 f 1", "1");
    pair_run(p, 100);
    pair_cut(p, B, C);
    pair_command(p, C, "HSET h f 10");
    pair_run(p, 500);
    assert_at(p, A, "HINCRBY h f 5", "15");
    pair_command(p, A, "HEXPIRE h 100 FIELDS 1 f");
    pair_run(p, 100);
    assert_at(p, B, "HGET h f", "5");
    pair_heal(p, B, C);
    pair_run(p, 1000);
    for (uint32_t node = A; node <= C; node++)
        assert_at(p, node, "HGET h f", "15");
}
