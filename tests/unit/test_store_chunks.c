/* The table of a partition and its entries: many keys, keys with equal hashes, and sizes and origins
 * that need the larger form of an entry. */
#include "failing_allocator.h"
#include "records.h"
#include "unit.h"

#include "kv/base/bytes.h"

#define KEYS_MAX  1000u
#define PARTITION 7u
#define SEED      UINT64_C(12345)

/* The first 8 bytes of the secret with which XXH3 begins, see xxhash.h. */
#define XXH3_SECRET UINT64_C(0xbe4ba423396cfeb8)

struct fixture {
    struct failing_allocator allocator;
    struct store *store;
    uint8_t keys[KEYS_MAX][32];
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    failing_allocator_init(&f->allocator);
    f->store = store_new(&f->allocator.allocator, SEED);
    *state = f;
    return f->store == nullptr;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    store_free(f->store);
    bool leaked = f->allocator.live != 0;
    free(f);
    return leaked;
}

/* Makes keys of one partition. If `first` is what the seed makes of XXH3's secret, this word cancels
 * the next one, and all keys have the same seeded hash. */
static void make_keys(struct fixture *f, uint64_t first)
{
    uint8_t key[32] = {};
    uint64_t number = 0;
    put_u64(key, first);
    for (uint32_t i = 0; i < KEYS_MAX; i++) {
        do
            put_u64(key + 8, ++number);
        while (store_partition(bytes_of(key, sizeof key)) != PARTITION);
        memcpy(f->keys[i], key, sizeof key);
    }
}

static struct record make(const struct fixture *f, uint32_t key, uint64_t stamp)
{
    return (struct record){.key = bytes_of(f->keys[key], sizeof f->keys[key]),
                           .value = bytes_of(f->keys[key], key % 32),
                           .stamp = stamp,
                           .origin = 1};
}

static void assert_holds(struct fixture *f, uint32_t from, uint32_t to)
{
    struct record found;
    for (uint32_t i = 0; i < KEYS_MAX; i++) {
        struct record rec = make(f, i, i + 1);
        bool there = store_find(f->store, rec.key, &found);
        assert_int_equal(there, i >= from && i < to);
        assert_true(!there || records_equal(&found, &rec));
    }
}

static void fill_and_empty(struct fixture *f)
{
    uint64_t before = store_memory_bytes(f->store);
    for (uint32_t i = 0; i < KEYS_MAX; i++) {
        struct record rec = make(f, i, i + 1);
        assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
        if (i % 50 == 0)
            assert_holds(f, 0, i + 1);
    }
    for (uint32_t i = 0; i < KEYS_MAX; i++) {
        struct record rec = make(f, i, KEYS_MAX + 1);
        rec.tombstone = true;
        rec.value.size = 0;
        assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
        assert_int_equal(store_drop(f->store, &rec), 0);
        if (i % 50 == 0)
            assert_holds(f, i + 1, KEYS_MAX);
    }
    assert_int_equal(store_memory_bytes(f->store), before);
}

FIXTURE_TEST(store_keeps_many_keys_in_one_partition)
{
    struct fixture *f = *state;
    make_keys(f, 0);
    fill_and_empty(f);
}

FIXTURE_TEST(store_keeps_many_keys_with_equal_hashes)
{
    unit_skip_in_valgrind();
    struct fixture *f = *state;
    make_keys(f, XXH3_SECRET + SEED);
    for (uint32_t i = 1; i < KEYS_MAX; i++)
        assert_true(hash_seeded(bytes_of(f->keys[i], 32), SEED) ==
                    hash_seeded(bytes_of(f->keys[0], 32), SEED));
    fill_and_empty(f);
}

FIXTURE_TEST(store_gives_memory_back_when_most_keys_of_a_partition_go)
{
    struct fixture *f = *state;
    make_keys(f, 0);
    for (uint32_t i = 0; i < KEYS_MAX; i++) {
        struct record rec = make(f, i, 1);
        rec.tombstone = true;
        rec.value.size = 0;
        assert_true(store_merge(f->store, &rec, false) >= 0);
    }
    uint64_t full = store_memory_bytes(f->store) - store_tombstone_bytes(f->store);
    for (uint32_t i = 0; i < KEYS_MAX * 9 / 10; i++) {
        struct record rec = make(f, i, 1);
        rec.tombstone = true;
        assert_int_equal(store_drop(f->store, &rec), 0);
    }
    assert_true(store_memory_bytes(f->store) - store_tombstone_bytes(f->store) < full * 3 / 4);
}

/* --- entries ------------------------------------------------------------------------------- */

static const uint8_t BYTES[70000];

FIXTURE_TEST(store_keeps_every_field_of_any_size)
{
    struct fixture *f = *state;
    const size_t key_sizes[] = {1, 255, 256, 65535}, value_sizes[] = {0, 1023, 1024, 65536};
    struct record rec = {.stamp = 1, .origin = 1}, found;
    for (uint32_t i = 0; i < 4 * 4 * 2 * 2; i++, rec.stamp++) {
        rec.key = bytes_of(BYTES, key_sizes[i % 4]);
        rec.value = bytes_of(BYTES, value_sizes[i / 4 % 4]);
        rec.expires_ms = i / 16 % 2 == 0 ? 0 : 5000 + i;
        rec.database = i / 32 % 2 == 0 ? 0 : 255;
        assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
        assert_true(store_find_in(f->store, rec.database, rec.key, &found));
        assert_true(records_equal(&found, &rec));
    }
}

#define ORIGINS 600u

static struct record of_origin(const struct fixture *f, uint32_t origin)
{
    struct record rec = make(f, origin, stamp_of_wall(1000) + origin);
    rec.origin = origin;
    return rec;
}

FIXTURE_TEST(store_keeps_records_of_many_origins)
{
    struct fixture *f = *state;
    struct record found;
    make_keys(f, 0);
    for (uint32_t i = 1; i < ORIGINS; i++) {
        struct record rec = of_origin(f, i);
        assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
    }
    for (uint32_t i = 1; i < ORIGINS; i++) {
        struct record rec = of_origin(f, i);
        assert_true(store_find(f->store, rec.key, &found) && records_equal(&found, &rec));
    }
}

/* The new origin does not fit into the smaller entries. */
FIXTURE_TEST(store_shift_finds_room_for_one_more_origin)
{
    struct fixture *f = *state;
    const struct stamp_shift shift = {
        .after = stamp_of_wall(900), .by = stamp_of_wall(500), .origin = 99999};
    struct record found;
    make_keys(f, 0);
    for (uint32_t i = 1; i < ORIGINS; i++) {
        struct record rec = of_origin(f, i);
        assert_true(store_merge(f->store, &rec, false) >= 0);
    }
    assert_int_equal(store_reserve_shift(f->store, &shift), 0);
    failing_allocator_arm(&f->allocator, 5);
    assert_int_equal(store_shift(f->store, &shift), ORIGINS - 1);
    assert_true(failing_allocator_disarm(&f->allocator));
    uint32_t old = 0;
    for (uint32_t i = 1; i < ORIGINS; i++) {
        struct record rec = of_origin(f, i);
        assert_true(store_find(f->store, rec.key, &found));
        rec.stamp -= shift.by;
        rec.origin = found.origin == i ? i : shift.origin;
        old += found.origin == i;
        assert_true(records_equal(&found, &rec));
    }
    assert_int_equal(old, 1); /* there was no memory for this one */
}
