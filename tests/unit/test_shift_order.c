/* A shift changes the order of a node's own records and those of its peers. The store must then be as if they had come in
 * that order, or a client's next write could lose against what is there. */
#include "pair.h"
#include "unit.h"

#include "kv/base/random.h"
#include "kv/data/shift.h"

#define HOUR_MS 3600000
#define ROUNDS  200U
#define WRITES  12U
#define CHOICES 10U

enum { AHEAD, RIGHT };

static const char *const FAMILIES[][CHOICES] = {
    {"HINCRBY k f 1", "HINCRBY k f 1", "HSET k f 5", "HDEL k f", "HSET k g 1",
     "HPEXPIRE k 3 FIELDS 1 f", "HEXPIRE k 9000 FIELDS 1 f", "HPERSIST k FIELDS 1 f",
     "EXPIRE k 9000", "DEL k"},
    {"ZINCRBY k 1 m", "ZINCRBY k 1 m", "ZADD k 5 m", "ZREM k m", "ZADD k 1 n", "PEXPIRE k 3",
     "EXPIRE k 9000", "PERSIST k", "DEL k", "FLUSHDB"},
    {"INCR k", "INCR k", "SET k 5", "SET k 5 EX 9000", "SET k 5 KEEPTTL", "PEXPIRE k 3",
     "EXPIRE k 9000", "PERSIST k", "DEL k", "FLUSHDB"},
    {"SETBIT k 9000 1", "SETBIT k 1 1", "APPEND k x", "SET k 5", "PFADD k e", "PEXPIRE k 3",
     "EXPIRE k 9000", "PERSIST k", "DEL k", "FLUSHDB"}};

static void merge_all(struct store *from, struct store *to)
{
    struct store_cursor c;
    struct record rec;
    uint32_t work = 0;
    store_pass_begin(&c, from, STORE_RECORDS, 0, STORE_PARTITIONS);
    while (store_pass_next(&c, &work, UINT32_MAX, &rec))
        assert_true(store_merge(to, &rec, false) > 0);
}

static void start_apart(struct pair *p)
{
    pair_open(p, 2);
    pair_start_all(p);
    pair_run(p, 1000);
    pair_cut(p, AHEAD, RIGHT);
    p->nodes[AHEAD].clock_ahead_ms = HOUR_MS;
}

static const char *run_later(struct pair *p, uint32_t node, const char *line)
{
    p->now.wall_ms++;
    p->now.mono_ms++;
    return pair_command(p, node, line);
}

static void receive_and_shift(struct pair *p)
{
    struct replica *r = &p->nodes[AHEAD].node->replica;
    run_later(p, AHEAD, "SET other 1");
    merge_all(p->nodes[RIGHT].node->replica.store, r->store);
    p->nodes[AHEAD].clock_ahead_ms = 0;
    run_later(p, AHEAD, "SET other 2");
    struct stamp_shift shift = shift_plan(r, p->now);
    assert_true(shift_reserve(r, &shift));
    assert_true(shift_apply(r, p->now, &shift) > 0);
}

TEST(shift_ends_the_increments_that_are_then_older_than_a_write_of_their_part)
{
    struct pair p;
    start_apart(&p);
    run_later(&p, AHEAD, "HINCRBY h set 1\nHINCRBY h deleted 1\nZINCRBY z 1 m");
    run_later(&p, RIGHT, "HSET h set 10 deleted 10 stays 10\nHDEL h deleted\nZADD z 10 m");
    run_later(&p, AHEAD, "HINCRBY h stays 1");
    receive_and_shift(&p);
    assert_string_equal(
        run_later(&p, AHEAD,
                  "HINCRBY h set 2\nHINCRBY h deleted 2\nZINCRBY z 2 m\nHINCRBY h stays 2"),
        "12\n2\n12\n13");
    pair_close(&p);
}

TEST(shift_leaves_only_what_a_peer_would_merge_and_any_write_can_follow)
{
    struct random random;
    struct pair p;
    random_init(&random, unit_seed(__func__));
    for (uint64_t round = unit_rounds(ROUNDS); round > 0; round--) {
        const char *const *lines = FAMILIES[round % (sizeof FAMILIES / sizeof FAMILIES[0])];
        start_apart(&p);
        for (uint64_t i = 1 + random_below(&random, WRITES); i > 0; i--) {
            uint32_t node = (uint32_t)random_below(&random, 2);
            run_later(&p, node, lines[random_below(&random, CHOICES)]);
        }
        receive_and_shift(&p);
        struct replica *r = &p.nodes[AHEAD].node->replica;
        struct store *copy = store_new(r->allocator, 1);
        merge_all(r->store, copy);
        store_free_removed(copy, UINT64_MAX);
        assert_true(store_digest(copy) == store_digest(r->store));
        store_free(copy);
        for (uint32_t i = 0; i < WRITES; i++)
            run_later(&p, AHEAD, lines[random_below(&random, CHOICES)]);
        pair_close(&p);
    }
}
