/* A large collection, or many keys, must not make a turn long: other clients would wait.
 *
 * The tests count the work of each turn, and read no clock. Work is a step of the store (store_steps()), an allocation
 * or a release. A turn that visited a whole collection would do several times the work that is allowed. */
#include "pair.h"
#include "stored.h"
#include "unit.h"

#include "kv/disk/dump.h"

#define MANY          40000u
#define TURN_WORK_MAX (MANY / 4)

/* One release can free a page of many elements, so the bytes have a limit, too. An element takes more than 16. */
#define TURN_FREED_BYTES_MAX (MANY * UINT64_C(4))

/* A node merges all that it reads from a peer in the same turn. The server limits the size of a read, too. */
#define READ_BYTES (8u << 10)

/* Elements in one command. */
#define AT_ONCE 50u

/* A test fails if its condition is still false after this many ticks. */
#define TICKS_MAX 20000u

/* The key is "h". */
struct type {
    const char *add, *count;
    const char *remove; /* takes the name of an element */
    bool has_pairs; /* an element is two words */
};

static const struct type TYPES[] = {{"HSET h", "HLEN h", "HDEL h", true},
                                    {"SADD h", "SCARD h", "SREM h", false},
                                    {"ZADD h", "ZCARD h", "ZREM h", true},
                                    {"RPUSH h", "LLEN h", "LREM h 1", false}};

/* --- counting ------------------------------------------------------------------------------ */

static struct store *store_of(const struct pair *p, uint32_t node)
{
    return p->nodes[node].node->replica.store;
}

static uint64_t allocator_work(const struct failing_allocator *a)
{
    return a->calls + (a->calls - a->live); /* allocations and releases */
}

struct work {
    uint64_t done, store_bytes;
};

static struct work work_so_far(const struct pair *p)
{
    struct work w = {.done = allocator_work(&p->allocator)};
    for (uint32_t i = 0; i < p->size; i++) {
        w.done += store_steps(store_of(p, i));
        w.store_bytes += store_memory_bytes(store_of(p, i));
    }
    return w;
}

static void assert_short(const struct pair *p, struct work before)
{
    struct work after = work_so_far(p);
    assert_in_range(after.done - before.done, 0, TURN_WORK_MAX);
    assert_in_range(before.store_bytes, 0, after.store_bytes + TURN_FREED_BYTES_MAX);
}

static const char *short_command(struct pair *p, uint32_t node, const char *line)
{
    struct work before = work_so_far(p);
    const char *reply = pair_command(p, node, line);
    assert_short(p, before);
    assert_null(strstr(reply, "ERROR"));
    return reply;
}

/* Runs a tick, and turns until nothing moves. */
static void short_turns(struct pair *p)
{
    struct work before = work_so_far(p);
    pair_tick(p);
    for (bool moved = true; moved;) {
        assert_short(p, before);
        before = work_so_far(p);
        moved = pair_turn(p);
    }
    assert_short(p, before);
}

static void run_until(struct pair *p, bool (*condition)(const struct pair *p))
{
    for (uint32_t ticks = 0; !condition(p); ticks++) {
        assert_true(ticks < TICKS_MAX);
        short_turns(p);
    }
}

/* --- conditions ---------------------------------------------------------------------------- */

static bool is_settled(const struct pair *p)
{
    return pair_is_meshed(p) && !p->nodes[0].node->replica.joining &&
           !p->nodes[1].node->replica.joining && !store_is_removing(store_of(p, 0)) &&
           !store_is_removing(store_of(p, 1)) && pair_is_equal(p);
}

static bool has_no_tombstones(const struct pair *p)
{
    return store_tombstone_count(store_of(p, 0)) + store_tombstone_count(store_of(p, 1)) == 0;
}

static bool is_freed(const struct pair *p)
{
    return store_memory_bytes(store_of(p, 0)) + store_memory_bytes(store_of(p, 1)) < MANY;
}

/* --- data ---------------------------------------------------------------------------------- */

static void start_both(struct pair *p)
{
    unit_skip_in_valgrind();
    p->chunk_bytes = READ_BYTES;
    pair_start_all(p);
    run_until(p, is_settled);
}

static void stop_both(struct pair *p)
{
    pair_stop(p, 0);
    pair_stop(p, 1);
}

/* Adds `count` elements on node 0. Their names are the numbers from `first` on. */
static void fill(struct pair *p, const struct type *type, uint32_t first, uint32_t count)
{
    char line[AT_ONCE * 24];
    for (uint32_t i = first; i < first + count;) {
        size_t size = (size_t)snprintf(line, sizeof line, "%s", type->add);
        for (uint32_t end = i + AT_ONCE; i < end; i++) {
            for (int word = 0; word <= type->has_pairs; word++)
                size += (size_t)snprintf(line + size, sizeof line - size, " %u", i);
        }
        short_command(p, 0, line);
        pair_settle(p);
    }
}

static void assert_count(struct pair *p, const struct type *type, uint32_t count)
{
    for (uint32_t node = 0; node < 2; node++)
        assert_int_equal(strtoul(short_command(p, node, type->count), nullptr, 10), count);
}

/* Snapshots and backups are both dumps. Returns the number of records. */
static uint64_t dump_in_short_slices(struct pair *p)
{
    struct dump d;
    struct buffer out;
    buffer_init(&out, &p->allocator.allocator);
    dump_begin(&d, &p->nodes[0].node->replica, &(struct segment_header){.kind = SEGMENT_SNAPSHOT});
    for (bool more = true; more; buffer_truncate(&out, 0)) {
        struct work before = work_so_far(p);
        more = dump_read(&d, SIZE_MAX, &out);
        assert_short(p, before);
    }
    dump_end(&d);
    buffer_close(&out);
    return d.records;
}

/* Runs a test for each type, on two nodes that have a collection of MANY elements. */
static void with_each_type(struct pair *p, void (*test)(struct pair *p, const struct type *type))
{
    for (size_t i = 0; i < sizeof TYPES / sizeof TYPES[0]; i++) {
        start_both(p);
        fill(p, &TYPES[i], 0, MANY);
        run_until(p, is_settled);
        test(p, &TYPES[i]);
        stop_both(p);
    }
}

/* --- large collections --------------------------------------------------------------------- */

static void pass_on(struct pair *p, const struct type *type)
{
    assert_true(dump_in_short_slices(p) >= MANY);
    pair_stop(p, 1);
    pair_start(p, 1);
    run_until(p, is_settled);
    assert_count(p, type, MANY);
}

PAIR_TEST(2, turn_work_is_bounded_while_a_collection_goes_to_a_dump_and_to_a_new_node)
{
    with_each_type(*state, pass_on);
}

/* Node 1 loses the key, but its vector still covers the records. */
static void diverge(struct pair *p, const struct type *type)
{
    struct record gone = {.key = bytes_text("h"), .tombstone = true};
    gone.stamp = store_parts_newest(store_of(p, 1), &gone) + 1;
    assert_int_equal(store_drop(store_of(p, 1), &gone), 0);
    assert_false(pair_is_equal(p));
    run_until(p, is_settled);
    assert_count(p, type, 0);
}

PAIR_TEST(2, turn_work_is_bounded_while_a_scrub_compares_a_collection)
{
    with_each_type(*state, diverge);
}

static void remove_a_fifth(struct pair *p, const struct type *type)
{
    char line[32];
    for (uint32_t i = 0; i < MANY / 5; i++) {
        snprintf(line, sizeof line, "%s %u", type->remove, i);
        short_command(p, 0, line);
        pair_settle(p);
    }
    assert_false(has_no_tombstones(p));
    run_until(p, has_no_tombstones);
    assert_count(p, type, MANY - MANY / 5);
}

PAIR_TEST(2, turn_work_is_bounded_while_the_tombstones_of_elements_are_dropped)
{
    with_each_type(*state, remove_a_fifth);
}

/* Rate limiters change the expiry with each request. */
static void expire(struct pair *p, const struct type *type)
{
    assert_string_equal(short_command(p, 0, "EXPIRE h 1000"), "1");
    assert_string_equal(short_command(p, 0, "PERSIST h"), "1");
    assert_string_equal(short_command(p, 0, "PEXPIRE h 10"), "1");
    run_until(p, is_freed);
    assert_count(p, type, 0);
}

PAIR_TEST(2, turn_work_is_bounded_while_a_collection_expires)
{
    with_each_type(*state, expire);
}

static void delete_at_once(struct pair *p, const struct type *type)
{
    assert_string_equal(short_command(p, 0, "DEL h"), "1");
    run_until(p, is_freed);
    assert_count(p, type, 0);
}

PAIR_TEST(2, turn_work_is_bounded_while_a_deleted_collection_is_freed)
{
    with_each_type(*state, delete_at_once);
}

/* Node 0 must pick the newer elements out of all pages. */
static void end_late(struct pair *p, const struct type *type, const char *ending)
{
    pair_cut(p, 0, 1);
    short_command(p, 1, ending);
    short_turns(p);
    fill(p, type, MANY, MANY / 10);
    pair_heal(p, 0, 1);
    run_until(p, is_settled);
    assert_count(p, type, MANY / 10);
}

static void delete_late(struct pair *p, const struct type *type)
{
    end_late(p, type, "DEL h");
}

static void flush_late(struct pair *p, const struct type *type)
{
    end_late(p, type, "FLUSHALL");
}

PAIR_TEST(2, turn_work_is_bounded_after_a_late_delete)
{
    with_each_type(*state, delete_late);
    with_each_type(*state, flush_late);
}

PAIR_TEST(2, turn_work_is_bounded_while_a_client_scans_a_hash)
{
    struct pair *p = *state;
    char line[64];
    unsigned long long cursor = 0;
    start_both(p);
    fill(p, &TYPES[0], 0, MANY);
    do {
        snprintf(line, sizeof line, "HSCAN h %llu COUNT 1000", cursor);
        cursor = strtoull(strchr(short_command(p, 0, line), '\n'), nullptr, 10);
    } while (cursor != 0);
}

/* --- many keys ----------------------------------------------------------------------------- */

PAIR_TEST(2, turn_work_is_bounded_after_a_flush_of_many_keys)
{
    struct pair *p = *state;
    start_both(p);
    fill(p, &(struct type){.add = "MSET", .has_pairs = true}, 0, MANY);
    assert_string_equal(short_command(p, 0, "FLUSHALL"), "OK");
    assert_string_equal(short_command(p, 0, "SET 1 new"), "OK");
    assert_true(dump_in_short_slices(p) < MANY / 100);
    run_until(p, is_freed);
    run_until(p, is_settled);
    assert_string_equal(short_command(p, 1, "DBSIZE"), "1");
}

/* --- a restart ----------------------------------------------------------------------------- */

TEST(turn_work_is_bounded_while_a_node_reads_a_collection_from_its_disk)
{
    struct stored t;
    unit_skip_in_valgrind();
    stored_open(&t, STORAGE_SYNC_EVERYSEC);
    t.config.segment_bytes = 1u << 20;
    assert_int_equal(stored_start(&t), 0);
    for (uint32_t i = 0; i < MANY; i++) {
        struct record rec = {
            .key = bytes_text("h"), .kind = RECORD_MEMBER, .part = bytes_of(&i, sizeof i)};
        assert_int_equal(replica_write(&t.node->replica, t.now, &rec), 0);
        if (i % AT_ONCE == 0)
            stored_settle(&t);
    }
    stored_stop(&t);
    assert_int_equal(stored_begin(&t), 0);
    struct store *s = t.node->replica.store;
    for (int outcome = 1; outcome != 0;) {
        uint64_t before = allocator_work(&t.allocator) + store_steps(s) + store_parts_added(s);
        outcome = node_recover(t.node, t.now);
        assert_true(outcome >= 0);
        uint64_t after = allocator_work(&t.allocator) + store_steps(s) + store_parts_added(s);
        assert_in_range(after - before, 0, TURN_WORK_MAX);
        stored_finish(&t);
    }
    assert_int_equal(store_part_count(s), MANY);
    stored_close(&t);
}
