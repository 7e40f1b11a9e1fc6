/* The heap: blocks do not overlap and need no header, holes join, and drained zones become empty. */
#include "unit.h"

#include "../../src/server/os/heap.h"
#include "kv/base/random.h"

#define ZONES  8u
#define BLOCKS 4000u

struct fixture {
    struct heap heap;
    uint8_t *blocks[BLOCKS];
    size_t sizes[BLOCKS];
};

static uint8_t *take(struct fixture *f, size_t i, size_t size)
{
    f->blocks[i] = allocator_alloc(&f->heap.allocator, size);
    f->sizes[i] = size;
    assert_true(f->blocks[i] != nullptr && (uintptr_t)f->blocks[i] % HEAP_GRAIN == 0);
    return memset(f->blocks[i], (uint8_t)i, size);
}

static void give(struct fixture *f, size_t i)
{
    uint8_t *block = f->blocks[i];
    assert_true(block == nullptr ||
                (block[0] == (uint8_t)i && memcmp(block, block + 1, f->sizes[i] - 1) == 0));
    allocator_free(&f->heap.allocator, block);
    f->blocks[i] = nullptr;
}

static int set_up(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof *f);
    heap_init(&f->heap, ZONES * HEAP_ZONE_BYTES);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    for (size_t i = 0; i < BLOCKS; i++)
        give(f, i);
    assert_int_equal(f->heap.used_zones | f->heap.used_bytes | f->heap.libc.used_bytes, 0);
    heap_close(&f->heap);
    free(f);
    return 0;
}

FIXTURE_TEST(heap_keeps_the_contents_of_its_blocks)
{
    struct fixture *f = *state;
    struct random random;
    random_init(&random, unit_seed(__func__));
    for (uint64_t round = unit_rounds(100000); round > 0; round--) {
        size_t i = random_below(&random, BLOCKS);
        struct heap_zone *zone = &f->heap.zones[i % ZONES];
        if (round % 500 == 0 && zone->used_bytes > 0)
            heap_drain(&f->heap, zone, !zone->drains);
        else if (f->blocks[i] == nullptr)
            take(f, i,
                 (i % 50 == 0 ? HEAP_BLOCK_BYTES - 50 : 1) +
                     random_below(&random, i % 2 == 0 ? 60 : 2000));
        else if (round % 4 == 0)
            f->blocks[i] = f->heap.allocator.move(&f->heap.allocator, f->blocks[i]);
        else
            give(f, i);
    }
}

FIXTURE_TEST(heap_joins_the_holes_on_both_sides)
{
    struct fixture *f = *state;
    for (size_t i = 0; i < 5; i++)
        take(f, i, 48);
    uint8_t *lowest = f->blocks[3];
    give(f, 1);
    give(f, 3);
    give(f, 2);
    assert_ptr_equal(take(f, 1, 144), lowest);
}

FIXTURE_TEST(heap_returns_empty_zones_in_steps_and_uses_them_again)
{
    struct fixture *f = *state;
    for (int round = 0; round < 2; round++) {
        size_t count = 0;
        while (f->heap.libc.used_bytes == 0) /* until the region is full */
            take(f, count++, 50000);
        assert_int_equal(count, ZONES * 20 + 1);
        while (count > 0)
            give(f, --count);
        assert_true(heap_return_some(&f->heap, 0, 0));
        assert_true(heap_return_some(&f->heap, 0, 0));
        assert_false(heap_return_some(&f->heap, 0, 0));
    }
}

TEST(heap_leaves_each_block_to_memcheck_and_the_sanitizer)
{
    [[gnu::weak]] extern void __asan_init(void); /* NOLINT: the sanitizer's own name */
    assert_true((!unit_in_valgrind() && __asan_init == nullptr) || heap_region_bytes() == 0);
}
