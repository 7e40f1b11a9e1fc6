/* Slabs: items do not overlap, need no header, and their pages go back to the kernel. */
#define _GNU_SOURCE /* mincore */
#include "unit.h"

#include "kv/base/random.h"
#include "kv/server/slabs.h"

#include <sys/mman.h>

#define SLABS          64u
#define LARGE_PER_SLAB (SLAB_BYTES / SLAB_ITEM_BYTES)
#define ITEMS          (SLABS * LARGE_PER_SLAB)

struct fixture {
    struct slabs slabs;
    uint8_t *items[ITEMS];
    uint8_t sizes[ITEMS];
};

static int set_up(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof *f);
    slabs_init(&f->slabs, SLABS * SLAB_BYTES);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    for (size_t i = 0; i < ITEMS; i++)
        allocator_free(&f->slabs.allocator, f->items[i]);
    slabs_close(&f->slabs);
    free(f);
    return 0;
}

static uint8_t *take(struct fixture *f, size_t i, size_t size)
{
    f->items[i] = allocator_alloc(&f->slabs.allocator, size);
    f->sizes[i] = (uint8_t)size;
    assert_true(f->items[i] != NULL && (uintptr_t)f->items[i] % SLAB_GRAIN == 0);
    return memset(f->items[i], (uint8_t)i, size);
}

static void give(struct fixture *f, size_t i)
{
    assert_true(f->items[i][0] == (uint8_t)i && f->items[i][f->sizes[i] - 1] == (uint8_t)i);
    allocator_free(&f->slabs.allocator, f->items[i]);
    f->items[i] = NULL;
}

static bool is_in_slab(const struct fixture *f, const uint8_t *item)
{
    return (uintptr_t)item - (uintptr_t)f->slabs.region < f->slabs.region_bytes;
}

static unsigned resident_slabs(const struct fixture *f)
{
    unsigned count = 0;
    for (size_t i = 0; i < SLABS; i++) {
        unsigned char resident = 0;
        assert_int_equal(mincore(f->slabs.region + i * SLAB_BYTES, 1, &resident), 0);
        count += resident & 1u;
    }
    return count;
}

FIXTURE_TEST(slabs_keep_the_contents_of_their_items)
{
    struct fixture *f = *state;
    struct random random;
    random_init(&random, unit_seed(__func__));
    for (uint64_t round = unit_rounds(100000); round > 0; round--) {
        size_t i = random_below(&random, 5000);
        if (f->items[i] != NULL)
            give(f, i);
        else
            take(f, i, i % 2 == 0 ? SLAB_ITEM_BYTES : 1 + random_below(&random, 200));
    }
}

FIXTURE_TEST(slabs_fill_a_full_region_only_where_an_item_was_freed)
{
    struct fixture *f = *state;
    for (size_t i = 0; i < ITEMS; i++)
        assert_true(take(f, i, SLAB_ITEM_BYTES) == f->slabs.region + i * SLAB_ITEM_BYTES);
    uint8_t *freed = f->items[7];
    give(f, 7);
    assert_false(is_in_slab(f, take(f, 7, 8)));
    give(f, 7);
    assert_true(take(f, 7, SLAB_ITEM_BYTES) == freed);
}

FIXTURE_TEST(slabs_return_empty_slabs_in_steps_and_use_them_again)
{
    struct fixture *f = *state;
    for (size_t i = 0; i < ITEMS; i++)
        take(f, i, SLAB_ITEM_BYTES);
    for (size_t i = 1; i < ITEMS; i++)
        give(f, i);
    assert_true(slabs_return_some(&f->slabs));
    assert_false(slabs_return_some(&f->slabs));
    assert_int_equal(resident_slabs(f), SLABS_KEPT + 1);
    for (size_t i = LARGE_PER_SLAB; i < ITEMS; i++)
        assert_true(is_in_slab(f, take(f, i, SLAB_ITEM_BYTES - SLAB_GRAIN)));
    give(f, 0);
}

FIXTURE_TEST(slabs_that_must_not_grow_only_fill_their_gaps)
{
    struct fixture *f = *state;
    take(f, 0, 48);
    f->slabs.grows = false;
    assert_true(is_in_slab(f, take(f, 1, 48)));
    assert_false(is_in_slab(f, take(f, 2, 56)));
}

TEST(slabs_leave_each_item_to_memcheck_and_the_sanitizer)
{
    extern void __asan_init(void) __attribute__((weak)); /* NOLINT: the sanitizer's own name */
    struct slabs slabs;
    bool is_checked = unit_in_valgrind() || __asan_init != NULL;
    slabs_init(&slabs, slabs_region_bytes());
    allocator_free(&slabs.allocator, allocator_alloc(&slabs.allocator, 48));
    assert_true(!is_checked || slabs.count == 0);
    slabs_close(&slabs);
}
