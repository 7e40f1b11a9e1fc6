/* The recovery point before a flush, while other clients write in the same turn. */
#include "unit.h"
#include "visitor.h"

#include "kv/disk/rewind.h"

#define FLUSH_POINT_SCRIPT(text) "EVAL \"" text "\" 0\r\n"

struct flush_undo {
    uint64_t keys, other_writes;
    bool is_in_doubt;
};

static void flush_point_start(struct pair *p)
{
    pair_add_disks(p);
    pair_start_with_leader(p);
    pair_command(p, 0, "SET old 1");
    pair_run(p, 2000);
}

/* The node runs the requests, but takes no turn. */
static struct visitor *flush_point_send(struct pair *p, uint32_t node, const char *requests)
{
    struct visitor *v = visitor_new(p, node);
    assert_string_equal(visitor_ask(v, "*1\r\n$4\r\nPING\r\n"), "+PONG\r\n");
    session_read(&v->session, pair_now(p, node), bytes_text(requests));
    return v;
}

static struct flush_undo flush_point_undo(struct pair *p, uint32_t node)
{
    struct rewind rewind;
    struct replica r = {};
    rewind_init(&rewind, &p->wire_allocator, nullptr, &p->nodes[node].disk->disk);
    assert_int_equal(rewind_scan(&rewind, REWIND_LATEST), 0);
    const struct rewind_flush *f = rewind_meant_flush(&rewind);
    assert_non_null(f);
    assert_int_equal(replica_init(&r, &p->nodes[node].config, &p->wire_allocator, p->now), 0);
    assert_int_equal(rewind_load(&rewind, &f->before, &r, p->now), 0);
    assert_int_equal(rewind_add_late_writes(&rewind, &f->before, &r), 0);
    struct flush_undo undo = {store_live_count(r.store), f->before.other_writes,
                              rewind_point_is_in_doubt(&f->before)};
    replica_close(&r);
    rewind_close(&rewind);
    return undo;
}

/* Two writes of another client and the request reach the leader in one turn. */
static void flush_point_expect(struct pair *p, const char *request, struct flush_undo expected)
{
    flush_point_start(p);
    struct visitor *flusher = flush_point_send(p, 0, "");
    struct visitor *writer = flush_point_send(p, 0, "SET a 1\r\nSET b 1\r\n");
    session_read(&flusher->session, pair_now(p, 0), bytes_text(request));
    assert_string_equal(visitor_wait(writer), "+OK\r\n+OK\r\n");
    pair_run(p, 2000);
    for (uint32_t node = 0; node < p->size; node++) {
        struct flush_undo undo = flush_point_undo(p, node);
        assert_int_equal(undo.keys, expected.keys);
        assert_int_equal(undo.other_writes, expected.other_writes);
    }
}

PAIR_TEST(3, flush_point_follows_the_writes_of_its_group_on_each_node)
{
    flush_point_expect(*state, "FLUSHALL\r\n", (struct flush_undo){.keys = 3});
}

PAIR_TEST(3, flush_point_is_before_the_whole_transaction)
{
    flush_point_expect(*state, "MULTI\r\nSET half 1\r\nFLUSHDB\r\nEXEC\r\n",
                       (struct flush_undo){.keys = 3});
}

PAIR_TEST(3, flush_point_is_before_a_script_that_begins_with_the_flush)
{
    flush_point_expect(*state,
                       FLUSH_POINT_SCRIPT("redis.call('flushdb') redis.call('set', 'half', 1)"),
                       (struct flush_undo){.keys = 3});
}

PAIR_TEST(3, flush_point_counts_the_other_writes_before_a_script_that_has_written)
{
    flush_point_expect(*state,
                       FLUSH_POINT_SCRIPT("redis.call('set', 'half', 1) redis.call('flushall')"),
                       (struct flush_undo){.keys = 1, .other_writes = 2});
}

PAIR_TEST(3, flush_point_does_not_part_a_script_from_its_message)
{
    flush_point_expect(*state,
                       FLUSH_POINT_SCRIPT("redis.call('publish', 'c', 1) redis.call('flushall')"),
                       (struct flush_undo){.keys = 1, .other_writes = 2});
}

PAIR_TEST(3, flush_point_can_be_in_the_middle_of_the_read_of_a_guest)
{
    struct pair *p = *state;
    flush_point_start(p);
    struct visitor *guest =
        flush_point_send(p, 1, "SET a 1\r\n" FLUSH_POINT_SCRIPT("return redis.call('flushall')"));
    assert_string_equal(visitor_wait(guest), "+OK\r\n+OK\r\n");
    pair_run(p, 2000);
    for (uint32_t node = 0; node < p->size; node++)
        assert_int_equal(flush_point_undo(p, node).keys, 2);
}

PAIR_TEST(3, flush_point_of_the_local_port_is_before_any_script)
{
    struct pair *p = *state;
    flush_point_start(p);
    session_read(&p->nodes[0].session, pair_now(p, 0),
                 bytes_text("SET a 1\r\n*3\r\n$4\r\nEVAL\r\n$51\r\n"
                            "redis.call('set', 'half', 1) redis.call('flushall')\r\n$1\r\n0\r\n"));
    pair_run(p, 2000);
    struct flush_undo undo = flush_point_undo(p, 0);
    assert_int_equal(undo.keys, 2);
    assert_int_equal(undo.other_writes, 0);
}

/* --- writes that race with the flush of a local port --- */

/* The leader runs the requests, and the node flushes before it learns of their commit. */
static struct flush_undo flush_point_race(struct pair *p, uint32_t node, const char *before,
                                          const char *after)
{
    flush_point_start(p);
    struct visitor *writer = flush_point_send(p, 0, before);
    p->now.wall_ms += 5;
    session_read(&p->nodes[node].session, pair_now(p, node),
                 bytes_text("*1\r\n$8\r\nFLUSHALL\r\n"));
    p->now.wall_ms += 5;
    session_read(&writer->session, pair_now(p, 0), bytes_text(after));
    pair_run(p, 2000);
    (void)visitor_wait(writer);
    assert_string_equal(visitor_ask(writer, "SET later 1\r\n"), "+OK\r\n");
    pair_run(p, 2000);
    return flush_point_undo(p, node);
}

static void flush_point_assert(struct flush_undo undo, struct flush_undo expected)
{
    assert_int_equal(undo.keys, expected.keys);
    assert_int_equal(undo.other_writes, expected.other_writes);
    assert_int_equal(undo.is_in_doubt, expected.is_in_doubt);
}

PAIR_TEST(3, flush_point_of_a_follower_gets_the_entries_in_flight)
{
    flush_point_assert(flush_point_race(*state, 1, "MSET a 1 b 1\r\n", ""),
                       (struct flush_undo){.keys = 3});
}

PAIR_TEST(3, flush_point_of_the_leader_gets_its_uncommitted_entries)
{
    flush_point_assert(flush_point_race(*state, 0, "MSET a 1 b 1\r\n", ""),
                       (struct flush_undo){.keys = 3});
}

PAIR_TEST(3, flush_point_gets_a_later_write_that_the_flush_has_deleted)
{
    flush_point_assert(flush_point_race(*state, 1, "SET n 1 EX 100\r\n", "INCR n\r\n"),
                       (struct flush_undo){.keys = 2});
}

PAIR_TEST(3, flush_point_counts_the_deleted_writes_of_an_entry_that_spans_the_flush)
{
    flush_point_assert(flush_point_race(*state, 1, "MSET a 1 b 1\r\n", "SET c 1\r\n"),
                       (struct flush_undo){.keys = 1, .other_writes = 2});
}

PAIR_TEST(3, flush_point_leaves_out_the_writes_after_the_flush_without_a_count)
{
    flush_point_assert(flush_point_race(*state, 0, "", "MSET a 1 b 1\r\n"),
                       (struct flush_undo){.keys = 1});
}

PAIR_TEST(3, flush_point_adds_no_entry_after_one_that_it_must_leave_out)
{
    struct pair *p = *state;
    flush_point_start(p);
    struct visitor *writer = flush_point_send(p, 0, "SET n 1 EX 100\r\n");
    assert_string_equal(visitor_wait(writer), "+OK\r\n");
    pair_run(p, 2000);
    p->stalled[1][0] = p->stalled[1][2] = true;
    pair_command(p, 1, "FLUSHALL");
    p->now.wall_ms += 5;
    assert_string_equal(visitor_ask(writer, "SET survivor 1\r\n"), "+OK\r\n");
    assert_string_equal(visitor_ask(writer, "INCR n\r\n"), ":2\r\n");
    p->stalled[1][0] = p->stalled[1][2] = false;
    pair_run(p, 2000);
    flush_point_assert(flush_point_undo(p, 1), (struct flush_undo){.keys = 2, .other_writes = 1});
}

PAIR_TEST(3, flush_point_of_the_leader_port_ignores_the_writes_after_it)
{
    flush_point_expect(*state, "FLUSHALL\r\nINCR old\r\nSET c 1\r\n",
                       (struct flush_undo){.keys = 3});
}

/* --- writes of another node's local port --- */

/* Node 0 flushes before it has the requests of node 1. */
static void flush_point_overtake(struct pair *p, const char *write, const char *flush)
{
    flush_point_start(p);
    p->stalled[1][0] = true;
    pair_command(p, 1, write);
    pair_run(p, PAIR_STEP_MS);
    pair_command(p, 0, flush);
    pair_run(p, PAIR_STEP_MS);
    p->stalled[1][0] = false;
    pair_run(p, 2000);
}

PAIR_TEST(3, flush_point_counts_the_writes_of_a_peer_that_the_flush_has_overtaken)
{
    struct pair *p = *state;
    flush_point_overtake(p, "MSET a 1 b 1", "FLUSHALL");
    flush_point_assert(flush_point_undo(p, 0), (struct flush_undo){.keys = 1, .other_writes = 2});
    flush_point_assert(flush_point_undo(p, 1), (struct flush_undo){.keys = 3});
    pair_stop(p, 0);
    pair_start(p, 0);
    pair_run(p, 5000);
    assert_string_equal(pair_command(p, 0, "DBSIZE"), "0");
    flush_point_assert(flush_point_undo(p, 0), (struct flush_undo){.keys = 1, .other_writes = 2});
}

PAIR_TEST(3, flush_point_does_not_count_the_flush_of_a_peer)
{
    flush_point_overtake(*state, "FLUSHALL", "FLUSHALL");
    flush_point_assert(flush_point_undo(*state, 0), (struct flush_undo){.keys = 1});
}

PAIR_TEST(3, flush_point_stays_before_the_flush_that_has_deleted_the_data)
{
    struct pair *p = *state;
    flush_point_overtake(p, "MSET a 1 b 1", "FLUSHALL");
    pair_command(p, 0, "FLUSHALL");
    pair_run(p, 2000);
    flush_point_assert(flush_point_undo(p, 0), (struct flush_undo){.keys = 1, .other_writes = 2});
}

static void flush_point_isolate(struct pair *p, uint32_t node, bool is_cut)
{
    for (uint32_t other = 0; other < p->size; other++) {
        if (other == node)
            continue;
        (is_cut ? pair_cut : pair_heal)(p, node, other);
        pair_reset(p, node, other);
    }
}

/* Node 0 flushes while node 1 is cut off. write: for node 1, or NULL. */
static void flush_point_flush_apart(struct pair *p, const char *write)
{
    flush_point_start(p);
    flush_point_isolate(p, 1, true);
    pair_run(p, 4000);
    if (write != nullptr)
        pair_command(p, 1, write);
    pair_run(p, 1000);
    pair_command(p, 0, "FLUSHALL");
    pair_run(p, 1000);
}

PAIR_TEST(3, flush_point_counts_the_writes_of_a_peer_that_was_cut_off)
{
    struct pair *p = *state;
    flush_point_flush_apart(p, "MSET a 1 b 1");
    flush_point_isolate(p, 1, false);
    pair_run(p, 10000);
    flush_point_assert(flush_point_undo(p, 0), (struct flush_undo){.keys = 1, .other_writes = 2});
}

PAIR_TEST(3, flush_point_is_exact_if_the_peer_that_was_cut_off_has_not_written)
{
    struct pair *p = *state;
    flush_point_flush_apart(p, nullptr);
    flush_point_isolate(p, 1, false);
    pair_run(p, 10000);
    flush_point_assert(flush_point_undo(p, 0), (struct flush_undo){.keys = 1});
}

PAIR_TEST(3, flush_point_is_in_doubt_if_a_catch_up_skips_the_writes_of_a_peer)
{
    struct pair *p = *state;
    flush_point_flush_apart(p, "MSET a 1 b 1");
    pair_stop(p, 1);
    pair_start(p, 1);
    pair_heal(p, 1, 2);
    p->unreachable[2][1] = true; /* so node 1 gets the flush before it sends anything */
    pair_run(p, 10000);
    flush_point_isolate(p, 1, false);
    pair_run(p, 10000);
    flush_point_assert(flush_point_undo(p, 0), (struct flush_undo){.keys = 1, .is_in_doubt = true});
}

PAIR_TEST(3, flush_point_is_exact_if_a_peer_was_down_and_journals_nothing_there)
{
    struct pair *p = *state;
    flush_point_start(p);
    pair_stop(p, 1);
    pair_run(p, 5000);
    pair_command(p, 2, "MSET a 1 b 1");
    pair_run(p, 1000);
    pair_command(p, 0, "FLUSHALL");
    pair_run(p, 1000);
    pair_start(p, 1);
    pair_run(p, 10000);
    flush_point_assert(flush_point_undo(p, 0), (struct flush_undo){.keys = 3});
    const struct replica *returned = &p->nodes[1].node->replica;
    assert_int_equal(vector_get(&returned->outbox.appended, p->nodes[2].node->replica.origin), 0);
}
