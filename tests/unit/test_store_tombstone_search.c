/* The search for partitions that have tombstones to drop. */
#include "failing_allocator.h"
#include "records.h"
#include "unit.h"

static void bury(struct store *s, uint32_t partition, uint32_t count, uint64_t stamp)
{
    char keys[40][16];
    assert_true(count <= 40);
    records_keys_of_partition(partition, keys, count);
    for (uint32_t i = 0; i < count; i++) {
        struct record rec = {
            .key = bytes_text(keys[i]), .stamp = stamp, .origin = 7, .tombstone = true};
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
}

static uint32_t next_due(struct store *s, uint32_t first, uint64_t below)
{
    return first + store_partitions_without_tombstones(s, first, below, 100);
}

TEST(tombstone_search_misses_no_partition_at_the_ends_of_groups)
{
    static const uint32_t due[] = {0, 63, 64, 130, STORE_PARTITIONS - 1};
    struct failing_allocator allocator;
    failing_allocator_init(&allocator);
    struct store *s = store_new(&allocator.allocator, 42);
    assert_int_equal(next_due(s, 0, 10), STORE_PARTITIONS);
    for (size_t i = 0; i < sizeof due / sizeof *due; i++)
        bury(s, due[i], 1, 9);
    assert_int_equal(next_due(s, 0, 9), STORE_PARTITIONS);
    for (size_t i = 0; i < sizeof due / sizeof *due; i++) {
        assert_int_equal(next_due(s, i == 0 ? 0 : due[i - 1] + 1, 10), due[i]);
        assert_int_equal(next_due(s, due[i], 10), due[i]);
    }
    /* A search during the visit of a partition does not hide the tombstones that stay there. */
    store_partition_swept(s, 130, UINT64_MAX);
    assert_int_equal(next_due(s, 65, 10), STORE_PARTITIONS - 1);
    store_partition_swept(s, 130, 9);
    assert_int_equal(next_due(s, 65, 10), 130);
    store_free(s);
}

TEST(tombstone_search_finds_a_large_partition_after_its_wait)
{
    struct failing_allocator allocator;
    failing_allocator_init(&allocator);
    struct store *s = store_new(&allocator.allocator, 42);
    bury(s, 1000, 40, 9);
    assert_int_equal(next_due(s, 0, 10), STORE_PARTITIONS);
    assert_int_equal(next_due(s, 0, 109), STORE_PARTITIONS);
    assert_int_equal(next_due(s, 0, 110), 1000);
    store_free(s);
}
