/* A sorted set gets ranks when it grows, and loses them when it shrinks. Readers see no difference. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/base/random.h"
#include "kv/data/parts.h"
#include "kv/data/score.h"
#include "kv/data/store.h"

#include <errno.h>

#define MEMBERS        48u
#define MEMBERS_MAX    160u
#define SCORES         9u /* few, so that names decide, too */
#define NAME_BYTES_MAX 900u

struct model {
    uint8_t scores[MEMBERS_MAX]; /* 0 = no member */
};

struct fixture {
    struct failing_allocator allocator;
    struct store *store;
    struct model model;
    uint64_t stamp;
    size_t name_bytes;
};

static void open_fixture(struct fixture *f, size_t name_bytes)
{
    *f = (struct fixture){.name_bytes = name_bytes};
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
    uint8_t name[NAME_BYTES_MAX] = {member}, value[SCORE_BYTES];
    struct record rec = {.key = bytes_text("z"),
                         .part = bytes_of(name, f->name_bytes),
                         .value = score == 0 ? bytes_of(NULL, 0) : score_write(score, value),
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
            assert_true(part.name.data[0] == member && score_read(part.value) == score);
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

/* With few cells in a page, a new rank often splits the page of its member, or a node above it. */
TEST(store_finds_a_member_that_its_new_rank_has_moved)
{
    struct random r;
    random_init(&r, unit_seed(__func__));
    for (unsigned round = 0; round < 150; round++) {
        struct fixture f;
        open_fixture(&f, round % 2 == 0 ? NAME_BYTES_MAX : 200); /* smaller cells halve a page */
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
