/* The memory beside the data: how it follows --max-memory, how tombstones leave it, and how writers wait for it. */
#include "pair.h"
#include "unit.h"

#include "kv/data/headroom.h"
#include "kv/disk/dump.h"

#define MIB        (UINT64_C(1) << 20)
#define LIMIT      (8 * MIB)
#define SHARE      (2 * MIB + LIMIT / 64)
#define LINE_BYTES 10000u
#define DRIFT_MS   5000u /* of pair.c */

enum { A, B, C };

static struct replica *replica_of(struct pair *p, uint32_t node)
{
    return &p->nodes[node].node->replica;
}

static uint64_t tombstone_bytes(struct pair *p, uint32_t node)
{
    return store_tombstone_bytes(replica_of(p, node)->store);
}

static void start(struct pair *p, uint64_t limit_bytes, uint64_t tombstone_memory)
{
    for (uint32_t i = 0; i < p->size; i++) {
        p->nodes[i].config.max_memory_bytes = limit_bytes;
        p->nodes[i].config.tombstone_memory_bytes = tombstone_memory;
        p->nodes[i].config.backlog_bytes = HEADROOM_AUTO;
    }
    pair_start_all(p);
    pair_run(p, 3000);
}

/* Sends a line of LINE_BYTES, whose last word is padded. Returns false if the command has to wait. */
static bool send_long(struct pair *p, const char *beginning, uint32_t number)
{
    char line[LINE_BYTES + 1];
    size_t size = (size_t)snprintf(line, sizeof line, "%s%u", beginning, number);
    memset(line + size, '.', LINE_BYTES - size);
    line[LINE_BYTES] = 0;
    assert_null(strstr(pair_command(p, A, line), "ERROR"));
    return !p->nodes[A].session.is_throttled;
}

/* Returns how many commands ran before one had to wait; `most` if none had to. */
static uint32_t send_until_held(struct pair *p, const char *beginning, uint32_t most)
{
    uint32_t first = (uint32_t)replica_of(p, A)->counters.commands, sent = 0;
    while (sent < most && send_long(p, beginning, first + sent))
        sent++;
    return sent;
}

/* Lets a period pass. The command that has waited must run then. */
static void next_period(struct pair *p)
{
    pair_run(p, NODE_TICK_MS);
    struct session *s = &p->nodes[A].session;
    node_reply(p->nodes[A].node, s, pair_now(p, A));
    assert_int_equal(buffer_size(&s->in), 0);
    assert_true(session_wants_input(s));
}

/* --- sizes --------------------------------------------------------------------------------- */

TEST(headroom_follows_the_limit_unless_an_option_sets_it)
{
    struct node_config c = {.backlog_bytes = HEADROOM_AUTO,
                            .tombstone_memory_bytes = HEADROOM_AUTO};
    assert_int_equal(headroom_backlog_bytes(&c), 64 * MIB);
    assert_int_equal(headroom_tombstone_bytes(&c), 64 * MIB);
    c.max_memory_bytes = 256 * MIB;
    assert_int_equal(headroom_backlog_bytes(&c), 6 * MIB);
    assert_int_equal(headroom_tombstone_bytes(&c), 6 * MIB);
    c.max_memory_bytes = 65536 * MIB;
    assert_int_equal(headroom_backlog_bytes(&c), 64 * MIB);
    c.backlog_bytes = c.tombstone_memory_bytes = 100 * MIB;
    assert_int_equal(headroom_backlog_bytes(&c), 100 * MIB);
    assert_int_equal(headroom_tombstone_bytes(&c), 100 * MIB);
}

PAIR_TEST(2, headroom_of_the_backlog_follows_config_set_without_a_delta)
{
    struct pair *p = *state;
    start(p, LIMIT, HEADROOM_AUTO);
    uint64_t deltas = replica_of(p, B)->counters.deltas_received;
    assert_int_equal(replica_of(p, A)->backlog.capacity, SHARE);
    assert_string_equal(pair_command(p, A, "SET before 1\nCONFIG SET maxmemory 64mb"), "OK\nOK");
    pair_tick(p);
    pair_tick(p);
    assert_int_equal(replica_of(p, A)->backlog.capacity, SHARE); /* the write is not sent yet */
    pair_run(p, 300);
    assert_int_equal(replica_of(p, A)->backlog.capacity, 3 * MIB);
    pair_command(p, A, "SET after 2");
    pair_settle(p);
    assert_string_equal(pair_command(p, B, "GET before\nGET after"), "1\n2");
    assert_int_equal(replica_of(p, B)->counters.deltas_received, deltas);
}

PAIR_TEST(2, headroom_the_backlog_keeps_only_what_a_member_lacks)
{
    struct pair *p = *state;
    start(p, 0, HEADROOM_AUTO);
    struct backlog *backlog = &replica_of(p, A)->backlog;
    uint64_t deltas = replica_of(p, B)->counters.deltas_received;
    pair_cut(p, A, B);
    assert_int_equal(send_until_held(p, "SET k ", 400), 400);
    pair_run(p, 8000);
    assert_true(backlog_bytes(backlog) > 400 * (uint64_t)LINE_BYTES - MIB / 8);
    assert_int_equal(backlog_take_unused(backlog, SIZE_MAX).size, 0);
    pair_heal(p, A, B);
    pair_run(p, 8000);
    assert_int_equal(replica_of(p, B)->counters.deltas_received, deltas);
    assert_true(backlog_bytes(backlog) < MIB + MIB / 8);
    assert_true(backlog_take_unused(backlog, SIZE_MAX).size > 2 * MIB);
    assert_int_equal(backlog_take_unused(backlog, SIZE_MAX).size, 0);
}

/* --- tombstones ---------------------------------------------------------------------------- */

PAIR_TEST(2, headroom_tombstones_refuse_no_write)
{
    struct pair *p = *state;
    start(p, 20 * (uint64_t)LINE_BYTES, HEADROOM_AUTO);
    pair_stop(p, B);
    assert_int_equal(send_until_held(p, "DEL ", 50), 50);
    assert_true(tombstone_bytes(p, A) > replica_of(p, A)->config.max_memory_bytes);
    assert_string_equal(pair_command(p, A, "SET job 1\nRPUSH queue job"), "OK\n1");
}

PAIR_TEST(1, headroom_a_turn_drops_as_many_tombstones_as_it_has_made)
{
    struct pair *p = *state;
    char line[64];
    start(p, LIMIT, 1000);
    for (uint32_t i = 0; i < 5000; i++) {
        snprintf(line, sizeof line, "SET k%u v\nDEL k%u", i, i);
        pair_command(p, A, line);
    }
    pair_turn(p);
    assert_true(tombstone_bytes(p, A) <= 1000);
    assert_int_equal(replica_of(p, A)->counters.tombstones_unconfirmed, 0);
}

PAIR_TEST(3, headroom_a_young_tombstone_waits_for_linked_members_only)
{
    struct pair *p = *state;
    start(p, LIMIT, 1);
    pair_stop(p, C);
    pair_run(p, 200);
    pair_cut(p, A, B);
    pair_command(p, B, "SET k older");
    pair_tick(p);
    pair_command(p, A, "DEL k");
    pair_run(p, 1000);
    assert_true(tombstone_bytes(p, A) > 0);
    pair_heal(p, A, B);
    pair_run(p, 1500);
    assert_int_equal(tombstone_bytes(p, A) + tombstone_bytes(p, B), 0);
    assert_string_equal(pair_command(p, A, "EXISTS k"), "0");
    assert_string_equal(pair_command(p, B, "EXISTS k"), "0");
}

PAIR_TEST(2, headroom_a_young_tombstone_stays_without_a_limit_of_memory)
{
    struct pair *p = *state;
    start(p, 0, 1);
    pair_command(p, A, "DEL k");
    pair_run(p, DRIFT_MS - 500);
    assert_true(tombstone_bytes(p, A) > 0);
}

PAIR_TEST(2, headroom_a_comparison_leaves_no_tombstones_even_during_a_snapshot)
{
    struct pair *p = *state;
    struct dump dump;
    struct buffer file;
    start(p, LIMIT, 1);
    pair_command(p, A, "SET one 1\nSET two 2\nSET stays 3");
    pair_run(p, 500);
    pair_cut(p, A, B);
    pair_reset(p, A, B);
    pair_command(p, A, "DEL one two");
    pair_run(p, 500);
    backlog_skip(&replica_of(p, A)->backlog, replica_of(p, A)->last_write);
    buffer_init(&file, &p->allocator.allocator);
    dump_begin(&dump, replica_of(p, B),
               &(struct segment_header){.kind = SEGMENT_SNAPSHOT, .origin = 1});
    dump_read(&dump, 1, &file);
    pair_heal(p, A, B);
    pair_run(p, 6000);
    assert_string_equal(pair_command(p, B, "DBSIZE"), "1");
    assert_int_equal(tombstone_bytes(p, B), 0);
    dump_end(&dump);
    buffer_close(&file);
}

/* --- writers wait -------------------------------------------------------------------------- */

PAIR_TEST(2, headroom_a_silent_peer_slows_the_writers_but_never_stops_them)
{
    struct pair *p = *state;
    start(p, LIMIT, HEADROOM_AUTO);
    replica_of(p, A)->config.backlog_bytes = SHARE; /* so that only tombstones count */
    pair_run(p, NODE_TICK_MS);
    pair_cut(p, A, B);
    for (uint32_t ms = 0; ms < DRIFT_MS + 2000; ms += NODE_TICK_MS) {
        assert_true(send_until_held(p, "DEL ", 1000) < 1000);
        assert_false(session_wants_input(&p->nodes[A].session));
        assert_true(tombstone_bytes(p, A) < 2 * SHARE);
        next_period(p);
        if (!mesh_hears(p->nodes[A].node->mesh.members.list[0]))
            break;
    }
    pair_run(p, NODE_TICK_MS);
    assert_true(tombstone_bytes(p, A) <= SHARE);
}

PAIR_TEST(2, headroom_writers_wait_until_the_links_have_sent_the_backlog)
{
    struct pair *p = *state;
    start(p, LIMIT, HEADROOM_AUTO);
    uint64_t deltas = replica_of(p, B)->counters.deltas_received;
    for (uint32_t turn = 0; turn < 10; turn++) {
        assert_true(send_until_held(p, "SET k ", 1000) < SHARE / 2 / LINE_BYTES);
        pair_settle(p); /* no time passes */
        assert_false(p->nodes[A].session.is_throttled);
        node_reply(p->nodes[A].node, &p->nodes[A].session, pair_now(p, A));
    }
    pair_run(p, 500);
    assert_true(pair_is_equal(p));
    assert_int_equal(replica_of(p, B)->counters.deltas_received, deltas);
}

PAIR_TEST(2, headroom_a_turn_in_which_no_link_sends_releases_no_writer)
{
    struct pair *p = *state;
    start(p, LIMIT, HEADROOM_AUTO);
    assert_true(send_until_held(p, "SET k ", 1000) < 1000);
    node_turn(p->nodes[A].node, pair_now(p, A));
    assert_true(p->nodes[A].session.is_throttled);
}

PAIR_TEST(2, headroom_a_reader_does_not_wait_with_the_writers)
{
    struct pair *p = *state;
    struct session reader;
    start(p, LIMIT, HEADROOM_AUTO);
    assert_true(send_until_held(p, "SET k ", 1000) < 1000);
    session_init(&reader, &p->nodes[A].node->clients);
    session_read(&reader, pair_now(p, A), bytes_text("EXISTS k\n"));
    assert_int_equal(buffer_size(session_output(&reader)), 2);
    session_close(&reader);
}

PAIR_TEST(2, headroom_a_crowded_node_slows_the_writers_of_its_peers)
{
    struct pair *p = *state;
    struct dump dump;
    struct buffer file;
    start(p, LIMIT, HEADROOM_AUTO);
    uint32_t usual = send_until_held(p, "SET k ", 1000);
    next_period(p);
    buffer_init(&file, &p->allocator.allocator);
    dump_begin(&dump, replica_of(p, B),
               &(struct segment_header){.kind = SEGMENT_BACKUP, .origin = 1});
    while (dump.walk.partition < store_partition(bytes_text("k")))
        dump_read(&dump, 1, &file);
    for (uint32_t i = 0; i < 3; i++) {
        send_until_held(p, "SET k ", 1000);
        next_period(p);
    }
    assert_true(p->nodes[B].node->mesh.crowding);
    assert_true(send_until_held(p, "SET k ", 1000) < usual * 2 / 3);
    /* The reader of the backup takes nothing, so the backup fails in the end. */
    for (uint32_t ms = 0; ms < WALK_STALLED_MS + 1000; ms += NODE_TICK_MS) {
        next_period(p);
        send_until_held(p, "SET k ", 10);
    }
    assert_int_not_equal(dump.walk.error, 0);
    assert_false(p->nodes[B].node->mesh.crowding);
    dump_end(&dump);
    buffer_close(&file);
}

/* --- scripts ------------------------------------------------------------------------------- */

PAIR_TEST(2, headroom_a_script_may_write_about_as_much_as_the_limit)
{
    struct pair *p = *state;
    start(p, 20 * MIB, HEADROOM_AUTO);
    const char *reply = pair_command(
        p, A, "EVAL \"local v = ('x'):rep(100000) while true do redis.call('SET', 'k', v) end\" 0");
    assert_non_null(strstr(reply, "raise --max-memory"));
    assert_in_range(replica_of(p, A)->written_bytes, 20 * MIB, 21 * MIB);
}

PAIR_TEST(2, headroom_a_script_may_remove_all_elements_of_a_key_with_a_long_name)
{
    struct pair *p = *state;
    start(p, LIMIT, HEADROOM_AUTO);
    for (uint32_t i = 0; i < 4; i++) {
        pair_command(p, A,
                     "EVAL \"for i = 1, 500 do redis.call('RPUSH', ('k'):rep(10000), i) end\" 0");
        pair_run(p, 200);
    }
    assert_string_equal(
        pair_command(p, A,
                     "EVAL \"local n = 0 while redis.call('LPOP', ('k'):rep(10000)) "
                     "do n = n + 1 end return n\" 0"),
        "2000");
}
