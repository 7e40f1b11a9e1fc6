/* Vectors: what they cover, how they grow, and their bytes. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/base/random.h"
#include "kv/data/stamp.h"
#include "kv/data/vector.h"

#include <errno.h>

struct fixture {
    struct failing_allocator allocator;
    struct vector v, other;
    struct buffer out;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    failing_allocator_init(&f->allocator);
    vector_init(&f->v, &f->allocator.allocator);
    vector_init(&f->other, &f->allocator.allocator);
    buffer_init(&f->out, &f->allocator.allocator);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    vector_close(&f->v);
    vector_close(&f->other);
    buffer_close(&f->out);
    bool leaked = f->allocator.live != 0;
    free(f);
    return leaked;
}

static bool is_sorted(const struct vector *v)
{
    for (uint32_t i = 1; i < v->count; i++) {
        if (v->entries[i - 1].origin >= v->entries[i].origin)
            return false;
    }
    return true;
}

FIXTURE_TEST(vector_advance_raises_and_never_lowers)
{
    struct fixture *f = *state;
    assert_int_equal(vector_get(&f->v, 5), 0);
    assert_int_equal(vector_advance(&f->v, 5, 10), 0);
    assert_int_equal(vector_get(&f->v, 5), 10);
    assert_int_equal(vector_advance(&f->v, 5, 7), 0);
    assert_int_equal(vector_get(&f->v, 5), 10);
    assert_int_equal(vector_advance(&f->v, 5, 11), 0);
    assert_int_equal(vector_get(&f->v, 5), 11);
    assert_int_equal(f->v.count, 1);
}

FIXTURE_TEST(vector_advance_to_zero_adds_nothing)
{
    struct fixture *f = *state;
    assert_int_equal(vector_advance(&f->v, 5, 0), 0);
    assert_int_equal(f->v.count, 0);
}

FIXTURE_TEST(vector_covers_up_to_its_stamp)
{
    struct fixture *f = *state;
    assert_int_equal(vector_advance(&f->v, 5, 10), 0);
    assert_true(vector_covers(&f->v, 5, 10));
    assert_false(vector_covers(&f->v, 5, 11));
    assert_false(vector_covers(&f->v, 6, 1));
    assert_true(vector_covers(&f->v, 6, 0));
}

FIXTURE_TEST(vector_keeps_any_origins_sorted)
{
    struct fixture *f = *state;
    struct random random;
    uint64_t stamps[64] = {};
    random_init(&random, unit_seed(__func__));
    for (uint64_t round = unit_rounds(3000); round > 0; round--) {
        uint64_t origin = random_below(&random, 64), stamp = 1 + random_below(&random, 1000);
        assert_int_equal(vector_advance(&f->v, origin + 1, stamp), 0);
        stamps[origin] = stamp > stamps[origin] ? stamp : stamps[origin];
        assert_true(is_sorted(&f->v));
        for (uint64_t i = 0; i < 64; i++)
            assert_int_equal(vector_get(&f->v, i + 1), stamps[i]);
    }
}

FIXTURE_TEST(vector_merge_takes_the_greater_of_each)
{
    struct fixture *f = *state;
    assert_int_equal(vector_advance(&f->v, 1, 10), 0);
    assert_int_equal(vector_advance(&f->v, 2, 20), 0);
    assert_int_equal(vector_advance(&f->other, 2, 5), 0);
    assert_int_equal(vector_advance(&f->other, 1, 30), 0);
    assert_int_equal(vector_advance(&f->other, 3, 1), 0);
    assert_int_equal(vector_merge(&f->v, &f->other), 0);
    assert_int_equal(vector_get(&f->v, 1), 30);
    assert_int_equal(vector_get(&f->v, 2), 20);
    assert_int_equal(vector_get(&f->v, 3), 1);
    assert_true(vector_covers_vector(&f->v, &f->other));
    assert_false(vector_covers_vector(&f->other, &f->v));
}

FIXTURE_TEST(vector_covers_vector_wants_every_origin)
{
    struct fixture *f = *state;
    assert_true(vector_covers_vector(&f->v, &f->other));
    assert_int_equal(vector_advance(&f->v, 1, 10), 0);
    assert_true(vector_covers_vector(&f->v, &f->other));
    assert_false(vector_covers_vector(&f->other, &f->v));
    assert_int_equal(vector_advance(&f->other, 1, 10), 0);
    assert_true(vector_covers_vector(&f->other, &f->v));
    assert_int_equal(vector_advance(&f->v, 2, 1), 0);
    assert_false(vector_covers_vector(&f->other, &f->v));
}

FIXTURE_TEST(vector_copy_forgets_what_was_there)
{
    struct fixture *f = *state;
    assert_int_equal(vector_advance(&f->v, 1, 10), 0);
    assert_int_equal(vector_advance(&f->other, 2, 20), 0);
    assert_int_equal(vector_copy(&f->v, &f->other), 0);
    assert_int_equal(vector_get(&f->v, 1), 0);
    assert_int_equal(vector_get(&f->v, 2), 20);
    vector_close(&f->other);
    assert_int_equal(vector_copy(&f->v, &f->other), 0);
    assert_int_equal(f->v.count, 0);
}

FIXTURE_TEST(vector_reserve_merge_makes_room_for_every_origin)
{
    struct fixture *f = *state;
    for (uint64_t i = 1; i <= 20; i++) {
        assert_int_equal(vector_advance(&f->v, i, i), 0);
        assert_int_equal(vector_advance(&f->other, i + 13, i + 13), 0);
    }
    assert_int_equal(vector_reserve_merge(&f->v, &f->other), 0);
    assert_int_equal(f->v.count, 20);
    uint64_t calls = f->allocator.calls;
    assert_int_equal(vector_merge(&f->v, &f->other), 0);
    assert_int_equal(f->allocator.calls, calls);
    assert_int_equal(f->v.count, 33);
}

FIXTURE_TEST(vector_stays_as_it_is_without_memory)
{
    struct fixture *f = *state;
    for (uint64_t i = 1; i <= 9; i++)
        assert_int_equal(vector_advance(&f->other, i, i), 0);
    for (uint64_t i = 1; i <= 8; i++)
        assert_int_equal(vector_advance(&f->v, 10 * i, i), 0);
    failing_allocator_arm(&f->allocator, 1);
    assert_int_equal(vector_advance(&f->v, 5, 5), -ENOMEM);
    failing_allocator_arm(&f->allocator, 1);
    assert_int_equal(vector_copy(&f->v, &f->other), -ENOMEM);
    failing_allocator_arm(&f->allocator, 1);
    vector_encode(&f->other, &f->out);
    assert_true(buffer_failed(&f->out));
    buffer_close(&f->out);
    vector_encode(&f->other, &f->out);
    failing_allocator_arm(&f->allocator, 1);
    assert_int_equal(vector_decode(&f->v, buffer_bytes(&f->out)), -ENOMEM);
    assert_int_equal(f->v.count, 8);
    for (uint64_t i = 1; i <= 8; i++)
        assert_int_equal(vector_get(&f->v, 10 * i), i);
    assert_int_equal(vector_decode(&f->v, buffer_bytes(&f->out)), 4 + 9 * 16);
}

/* Some entries come first, for which there is room: they stay as they were, too. */
FIXTURE_TEST(vector_merge_without_memory_changes_nothing)
{
    struct fixture *f = *state;
    for (uint64_t i = 1; i <= 30; i++)
        assert_int_equal(vector_advance(&f->other, i, 100), 0);
    for (uint64_t i = 1; i <= 4; i++)
        assert_int_equal(vector_advance(&f->v, 2 * i, i), 0);
    failing_allocator_arm(&f->allocator, 1);
    assert_int_equal(vector_merge(&f->v, &f->other), -ENOMEM);
    assert_int_equal(f->v.count, 4);
    for (uint64_t i = 1; i <= 4; i++)
        assert_int_equal(vector_get(&f->v, 2 * i), i);
}

FIXTURE_TEST(vector_takes_no_more_than_the_most_origins)
{
    struct fixture *f = *state;
    for (uint64_t i = 1; i <= VECTOR_ORIGINS_MAX; i++)
        assert_int_equal(vector_advance(&f->v, i, 1), 0);
    assert_int_equal(vector_advance(&f->v, VECTOR_ORIGINS_MAX + 1, 1), -E2BIG);
    assert_int_equal(vector_advance(&f->v, 7, 2), 0);
    assert_int_equal(f->v.count, VECTOR_ORIGINS_MAX);
    vector_encode(&f->v, &f->out);
    assert_true(vector_decode(&f->other, buffer_bytes(&f->out)) > 0);
    assert_true(vector_covers_vector(&f->other, &f->v));
}

/* --- bytes --------------------------------------------------------------------------------- */

FIXTURE_TEST(vector_encode_writes_the_bytes_as_drawn)
{
    struct fixture *f = *state;
    assert_int_equal(vector_advance(&f->v, 0x0a0b, 2), 0);
    assert_int_equal(vector_advance(&f->v, 1, 0x0102030405060708), 0);
    vector_encode(&f->v, &f->out);
    static const uint8_t EXPECTED[] = {2, 0, 0,    0,    1, 0, 0, 0, 0, 0, 0, 0, 8, 7, 6, 5, 4, 3,
                                       2, 1, 0x0b, 0x0a, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0};
    assert_bytes_equal(buffer_bytes(&f->out), bytes_of(EXPECTED, sizeof EXPECTED));
}

FIXTURE_TEST(vector_decode_refuses_every_prefix)
{
    struct fixture *f = *state;
    for (uint64_t i = 1; i <= 5; i++)
        assert_int_equal(vector_advance(&f->v, i, i), 0);
    vector_encode(&f->v, &f->out);
    struct bytes whole = buffer_bytes(&f->out);
    assert_int_equal(vector_advance(&f->other, 99, 99), 0);
    for (size_t size = 0; size < whole.size; size++) {
        uint8_t *prefix = malloc(size + 1);
        memcpy(prefix, whole.data, size);
        assert_int_equal(vector_decode(&f->other, bytes_of(prefix, size)), -EBADMSG);
        assert_int_equal(vector_get(&f->other, 99), 99);
        free(prefix);
    }
    assert_int_equal(vector_decode(&f->other, whole), whole.size);
    assert_int_equal(vector_get(&f->other, 99), 0);
}

FIXTURE_TEST(vector_decode_refuses_what_no_vector_can_be)
{
    struct fixture *f = *state;
    static const struct vector_entry BAD[][2] = {
        {{2, 5}, {1, 5}}, /* not sorted */
        {{1, 5}, {1, 6}}, /* twice the same */
        {{0, 5}, {1, 5}}, /* no origin */
        {{1, 5}, {2, 0}}, /* no stamp */
        {{1, 5}, {2, STAMP_MAX + 1}},
    };
    for (size_t i = 0; i < sizeof BAD / sizeof BAD[0]; i++) {
        uint8_t bytes[36];
        put_u32(bytes, 2);
        memcpy(bytes + 4, BAD[i], 32);
        assert_int_equal(vector_decode(&f->v, bytes_of(bytes, sizeof bytes)), -EBADMSG);
    }
    uint8_t *many = calloc(VECTOR_ORIGINS_MAX + 2, 16);
    put_u32(many, VECTOR_ORIGINS_MAX + 1);
    for (uint64_t i = 0; i <= VECTOR_ORIGINS_MAX; i++) {
        put_u64(many + 4 + 16 * i, i + 1);
        put_u64(many + 12 + 16 * i, 1);
    }
    assert_int_equal(vector_decode(&f->v, bytes_of(many, 16 * (VECTOR_ORIGINS_MAX + 2))), -EBADMSG);
    put_u32(many, UINT32_MAX);
    assert_int_equal(vector_decode(&f->v, bytes_of(many, 16 * (VECTOR_ORIGINS_MAX + 2))), -EBADMSG);
    free(many);
}

FIXTURE_TEST(vector_decode_leaves_what_follows)
{
    struct fixture *f = *state;
    assert_int_equal(vector_advance(&f->v, 1, 1), 0);
    vector_encode(&f->v, &f->out);
    buffer_append_text(&f->out, "more");
    assert_int_equal(vector_decode(&f->other, buffer_bytes(&f->out)), 20);
}

FIXTURE_TEST(vector_lower_takes_entries_down_and_none_up)
{
    struct fixture *f = *state;
    for (uint64_t origin = 1; origin <= 4; origin++)
        assert_int_equal(vector_advance(&f->v, origin, 10 * origin), 0);
    assert_int_equal(vector_greatest(&f->v, UINT64_MAX), 40);
    assert_int_equal(vector_greatest(&f->v, 39), 30);
    assert_int_equal(vector_greatest(&f->v, 9), 0);
    vector_lower(&f->v, 20, 15);
    for (uint64_t origin = 1; origin <= 4; origin++)
        assert_int_equal(vector_get(&f->v, origin), origin == 1 ? 10 : origin == 2 ? 20 : 15);
    vector_lower(&f->v, 14, 0); /* no entry has a stamp of 0 */
    assert_int_equal(f->v.count, 1);
    assert_int_equal(vector_get(&f->v, 1), 10);
    assert_int_equal(vector_advance(&f->v, 4, 3), 0);
    assert_int_equal(vector_get(&f->v, 4), 3);
}

TEST(vector_changes_finds_a_difference_anywhere_among_many_origins)
{
    struct allocator allocator = allocator_of_c_library();
    for (uint64_t odd = 1; odd <= 200; odd++) {
        struct vector v, told, changes;
        vector_init(&v, &allocator);
        vector_init(&told, &allocator);
        vector_init(&changes, &allocator);
        for (uint64_t origin = 1; origin <= 200; origin++) {
            assert_int_equal(vector_advance(&v, origin, 5), 0);
            assert_int_equal(vector_advance(&told, origin, origin != odd ? 5 : odd % 2 * 4),
                             0); /* older, or missing */
        }
        assert_int_equal(vector_changes(&v, &told, &changes), 0);
        assert_true(changes.count == 1 && vector_get(&changes, odd) == 5);
        assert_true(vector_covers_vector(&v, &told) && !vector_covers_vector(&told, &v));
        vector_close(&v);
        vector_close(&told);
        vector_close(&changes);
    }
}
