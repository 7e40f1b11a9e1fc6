/* A sorted set gets ranks when it grows, and loses them when it shrinks. Readers see no difference. */
#include "failing_allocator.h"
#include "records.h"
#include "unit.h"

#include "kv/base/random.h"
#include "kv/data/parts.h"
#include "kv/data/score.h"
#include "kv/data/store.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#define MEMBERS        48u
#define MEMBERS_MAX    160u
#define SCORES         9u /* few, so that names decide, too */
#define NAME_BYTES_MAX 900u
#define LONG_NAMES     0u /* instead of a size: from records_long_name() */

struct model {
    uint8_t scores[MEMBERS_MAX]; /* 0 = no member */
};

struct fixture {
    struct failing_allocator allocator;
    struct store *store;
    struct model model;
    uint64_t stamp;
    struct bytes names[MEMBERS_MAX]; /* in their order */
    uint8_t texts[MEMBERS_MAX][RECORDS_LONG_NAME_BYTES];
};

static int compare_names(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

static void open_fixture(struct fixture *f, size_t name_bytes)
{
    memset(f, 0, sizeof *f);
    for (uint8_t i = 0; i < MEMBERS_MAX; i++) {
        f->texts[i][0] = i;
        f->names[i] = name_bytes == LONG_NAMES ? records_long_name(i, f->texts[i])
                                               : bytes_of(f->texts[i], name_bytes);
    }
    qsort(f->names, MEMBERS_MAX, sizeof f->names[0], compare_names);
    failing_allocator_init(&f->allocator);
    f->store = store_new(&f->allocator.allocator, 1);
    assert_non_null(f->store);
    store_forget_removed(f->store, true);
}

static void close_fixture(struct fixture *f)
{
    store_free(f->store);
    assert_int_equal(f->allocator.live, 0);
}

/* score: 0 removes the member. */
static int put(struct fixture *f, uint8_t member, uint8_t score)
{
    uint8_t value[SCORE_BYTES];
    struct record rec = {.key = bytes_text("z"),
                         .part = f->names[member],
                         .value = score == 0 ? bytes_of(nullptr, 0) : score_write(score, value),
                         .stamp = ++f->stamp,
                         .origin = 1,
                         .kind = RECORD_SCORE,
                         .tombstone = score == 0};
    int outcome = store_merge(f->store, &rec, false);
    if (outcome == STORE_MERGED)
        f->model.scores[member] = score;
    return outcome;
}

/* Compares the set with the model. Returns how many ranks it has. */
static uint64_t check(struct fixture *f)
{
    struct parts members = {.store = f->store, .kind = RECORD_SCORE};
    struct part part;
    assert_true(parts_use(&members, 0, bytes_text("z"), 0));
    struct parts sorted = parts_by_score(&members), ranks = parts_beside(&members, RECORD_RANK);
    uint64_t rank = sorted.count;
    struct parts_walk w = parts_walk_back(&sorted, rank);
    for (unsigned score = SCORES; score > 0; score--) {
        for (unsigned member = MEMBERS_MAX; member-- > 0;) {
            if (f->model.scores[member] != score)
                continue;
            assert_true(parts_next(&w, &part));
            assert_true(bytes_equal(part.name, f->names[member]) &&
                        score_read(part.value) == score);
            rank--;
            assert_int_equal(parts_before_score(&sorted, score_order(score), part.name), rank);
        }
    }
    assert_false(parts_next(&w, &part));
    assert_true(parts_count(&ranks) == 0 || ranks.count == members.count);
    return ranks.count;
}

TEST(store_keeps_the_members_of_a_small_sorted_set_once)
{
    struct fixture f;
    open_fixture(&f, 8);
    for (uint8_t count = 1; count <= 33; count++) {
        put(&f, count, 1);
        assert_int_equal(check(&f), count <= 32 ? 0 : count);
    }
    for (uint8_t count = 32; count > 0; count--) {
        put(&f, count, 0);
        assert_int_equal(check(&f), count <= 16 ? 0 : count);
    }
    close_fixture(&f);
}

/* Rolls the write back once, and then lets each of its allocations fail. */
static void put_through_faults(struct fixture *f, uint8_t member, uint8_t score)
{
    struct model before = f->model;
    uint64_t ranks = check(f);
    store_open(f->store);
    put(f, member, score);
    check(f);
    assert_int_equal(store_rollback(f->store), 0);
    f->model = before;
    assert_int_equal(check(f), ranks);
    int outcome = -ENOMEM;
    for (uint64_t n = 1; outcome == -ENOMEM; n++) {
        failing_allocator_arm(&f->allocator, n);
        outcome = put(f, member, score);
        failing_allocator_disarm(&f->allocator);
        check(f);
    }
}

TEST(store_keeps_a_set_sorted_that_grows_and_shrinks_through_faults)
{
    struct random r;
    random_init(&r, unit_seed(__func__));
    for (size_t name_bytes = 1; name_bytes <= NAME_BYTES_MAX; name_bytes *= 4) {
        struct fixture f;
        open_fixture(&f, name_bytes);
        for (unsigned i = 0; i < 600; i++) {
            bool removes = random_below(&r, 10) < (i / 150 % 2 == 0 ? 1u : 9u);
            uint8_t member = (uint8_t)random_below(&r, MEMBERS);
            put_through_faults(&f, member, (uint8_t)(removes ? 0 : 1 + random_below(&r, SCORES)));
        }
        close_fixture(&f);
    }
}

/* Checks the place of each name with each score, also if it is no member, and reads the names as ZRANGE does. */
static void check_places(struct fixture *f)
{
    struct parts members = {.store = f->store, .kind = RECORD_SCORE};
    struct bytes texts[PARTS_TEXTS_MAX];
    size_t count = 0, next = 0;
    uint64_t rank = 0;
    assert_true(parts_use(&members, 0, bytes_text("z"), 0));
    struct parts sorted = parts_by_score(&members);
    struct parts_walk w = parts_walk(&sorted, 0);
    for (unsigned i = 0; i < SCORES * MEMBERS_MAX; i++) {
        unsigned score = 1 + i / MEMBERS_MAX, member = i % MEMBERS_MAX;
        assert_int_equal(parts_before_score(&sorted, score_order(score), f->names[member]), rank);
        if (f->model.scores[member] != score)
            continue;
        if (next == count) {
            count = parts_next_texts(&w, sorted.count, PARTS_NAMES, texts);
            next = 0;
        }
        assert_true(next < count && bytes_equal(texts[next++], f->names[member]));
        rank++;
    }
    assert_int_equal(rank, sorted.count);
}

TEST(store_orders_long_members_that_begin_alike_through_faults)
{
    uint8_t one[RECORDS_LONG_NAME_BYTES], other[RECORDS_LONG_NAME_BYTES];
    assert_int_equal(hash_key(records_long_name(3, one)), hash_key(records_long_name(7, other)));
    struct random r;
    random_init(&r, unit_seed(__func__));
    for (uint64_t scores = 1; scores <= SCORES; scores *= 3) {
        struct fixture f;
        open_fixture(&f, LONG_NAMES);
        for (unsigned i = 0; i < 500; i++) {
            bool removes = random_below(&r, 10) < (i < 300 ? 1u : 8u);
            uint8_t member = (uint8_t)random_below(&r, MEMBERS_MAX);
            put_through_faults(&f, member, (uint8_t)(removes ? 0 : 1 + random_below(&r, scores)));
            if (i % 20 == 0)
                check_places(&f);
        }
        close_fixture(&f);
    }
}

/* Returns the member with long name number i. */
static uint8_t long_member(const struct fixture *f, uint32_t i)
{
    uint8_t member = 0;
    while (f->names[member].data != f->texts[i])
        member++;
    return member;
}

static void increment(struct fixture *f, uint8_t member, uint64_t node)
{
    double by = 1;
    struct record rec = {.key = bytes_text("z"),
                         .part = f->names[member],
                         .value = bytes_of(&by, sizeof by),
                         .stamp = ++f->stamp,
                         .origin = node,
                         .share = node,
                         .kind = RECORD_SCORE};
    assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
}

/* During the trim, the tree has members whose ranks are gone, and ranks with scores that their members do not have yet. */
TEST(store_orders_long_members_with_one_hash_during_a_trim)
{
    struct fixture f;
    open_fixture(&f, LONG_NAMES);
    put(&f, long_member(&f, 3), 5);
    for (uint32_t i = 15; i < MEMBERS_MAX; i += 4)
        increment(&f, long_member(&f, i), 1);
    struct record late = {
        .key = bytes_text("z"), .stamp = ++f.stamp, .origin = 2, .tombstone = true};
    for (uint32_t i = 15; i < MEMBERS_MAX; i += 4) {
        increment(&f, long_member(&f, i), 3);
        f.model.scores[long_member(&f, i)] = 1;
    }
    for (uint32_t i = 0; i < MEMBERS_MAX; i += 4)
        put(&f, long_member(&f, i), 9);
    assert_int_equal(store_merge(f.store, &late, false), STORE_MERGED);
    f.model.scores[long_member(&f, 3)] = 0;
    put(&f, long_member(&f, 7), 5);
    put(&f, long_member(&f, 11), 5);
    assert_true(store_is_trimming(f.store));
    check(&f);
    close_fixture(&f);
}

/* Jobs of a scheduler: they begin alike, and have different times or all the same one. */
TEST(store_keeps_long_members_once)
{
    enum { JOBS = 2000, JOB_BYTES = 1000 };
    char job[JOB_BYTES] = "";
    uint8_t score[SCORE_BYTES];
    for (unsigned times = 1; times <= JOBS; times *= JOBS) {
        struct fixture f;
        open_fixture(&f, 1);
        uint64_t empty = store_memory_bytes(f.store);
        for (unsigned i = 0; i < JOBS; i++) {
            snprintf(job, sizeof job, "%0100u", i * 7919 % JOBS);
            struct record rec = {.key = bytes_text("z"),
                                 .part = bytes_of(job, sizeof job),
                                 .value = score_write(i % times, score),
                                 .stamp = 1 + i,
                                 .origin = 1,
                                 .kind = RECORD_SCORE};
            assert_int_equal(store_merge(f.store, &rec, false), STORE_MERGED);
        }
        assert_in_range(store_memory_bytes(f.store) - empty, 0, JOBS * JOB_BYTES * 13 / 10);
        close_fixture(&f);
    }
}

/* With few cells in a page, a new rank often splits the page of its member, or a node above it. */
TEST(store_finds_a_member_that_its_new_rank_has_moved)
{
    /* Smaller cells halve a page. The smallest have whole ranks. */
    static const size_t sizes[] = {NAME_BYTES_MAX, 200, 120, LONG_NAMES};
    struct random r;
    random_init(&r, unit_seed(__func__));
    for (unsigned round = 0; round < 150; round++) {
        struct fixture f;
        open_fixture(&f, sizes[round % 4]);
        for (unsigned i = 0; i < 4 * MEMBERS_MAX; i++) {
            uint8_t member = (uint8_t)random_below(&r, 1 + i / 4);
            assert_int_equal(put(&f, member, (uint8_t)random_below(&r, SCORES + 1)), STORE_MERGED);
        }
        check(&f);
        close_fixture(&f);
    }
}

/* Nodes of 0.3.0 decide in this way. */
TEST(store_shows_a_small_sorted_set_that_was_also_written_as_a_stream)
{
    static const uint8_t id[XID_BYTES] = {1};
    struct record entry = {.key = bytes_text("z"),
                           .part = bytes_of(id, sizeof id),
                           .stamp = 1,
                           .origin = 2,
                           .kind = RECORD_XENTRY};
    for (uint8_t before = 0; before < 2; before++) {
        struct fixture f;
        open_fixture(&f, 8);
        put(&f, 1, before);
        assert_int_equal(store_merge(f.store, &entry, false), STORE_MERGED);
        put(&f, 2, 1);
        put(&f, 3, 1);
        put(&f, 3, 0);
        assert_int_equal(check(&f), 1 + before);
        close_fixture(&f);
    }
}
