/* The store: what a merge keeps, what reads show, what counts, digests and memory tell. */
#include "failing_allocator.h"
#include "records.h"
#include "unit.h"

#include "kv/base/hash.h"
#include "kv/data/piece.h"

#include <errno.h>

struct fixture {
    struct failing_allocator allocator;
    struct store *store;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    failing_allocator_init(&f->allocator);
    f->store = store_new(&f->allocator.allocator, 42);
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

static struct record live(const char *key, const char *value, uint64_t stamp)
{
    return (struct record){
        .key = bytes_text(key), .value = bytes_text(value), .stamp = stamp, .origin = 7};
}

static struct record tombstone(const char *key, uint64_t stamp)
{
    return (struct record){.key = bytes_text(key), .stamp = stamp, .origin = 7, .tombstone = true};
}

static int merge(struct fixture *f, struct record rec)
{
    return store_merge(f->store, &rec, false);
}

static void assert_value(struct fixture *f, const char *key, const char *value)
{
    struct record rec;
    assert_true(store_get(f->store, bytes_text(key), 0, &rec));
    assert_bytes_are(rec.value, value);
}

/* --- what wins ----------------------------------------------------------------------------- */

FIXTURE_TEST(store_merge_keeps_a_first_record)
{
    struct fixture *f = *state;
    struct record rec;
    assert_int_equal(merge(f, live("k", "v", 5)), STORE_MERGED);
    assert_true(store_get(f->store, bytes_text("k"), 0, &rec));
    assert_bytes_are(rec.key, "k");
    assert_bytes_are(rec.value, "v");
    assert_true(rec.stamp == 5 && rec.origin == 7 && rec.expires_ms == 0 && !rec.tombstone);
}

FIXTURE_TEST(store_merge_takes_a_newer_stamp)
{
    struct fixture *f = *state;
    merge(f, live("k", "old", 5));
    assert_int_equal(merge(f, live("k", "a longer value that does not fit", 6)), STORE_MERGED);
    assert_value(f, "k", "a longer value that does not fit");
    assert_int_equal(store_live_count(f->store), 1);
}

FIXTURE_TEST(store_merge_ignores_an_older_stamp)
{
    struct fixture *f = *state;
    merge(f, live("k", "new", 5));
    assert_int_equal(merge(f, live("k", "old", 4)), STORE_STALE);
    assert_value(f, "k", "new");
}

FIXTURE_TEST(store_merge_finds_the_same_record_stale)
{
    struct fixture *f = *state;
    merge(f, live("k", "v", 5));
    assert_int_equal(merge(f, live("k", "v", 5)), STORE_STALE);
}

FIXTURE_TEST(store_merge_takes_the_greater_origin_of_equal_stamps)
{
    struct fixture *f = *state;
    struct record other = live("k", "other", 5);
    other.origin = 8;
    merge(f, live("k", "v", 5));
    assert_int_equal(merge(f, other), STORE_MERGED);
    assert_int_equal(merge(f, live("k", "zzz", 5)), STORE_STALE);
    assert_value(f, "k", "other");
}

FIXTURE_TEST(store_merge_takes_a_tombstone_of_equal_stamp_and_origin)
{
    struct fixture *f = *state;
    struct record rec;
    merge(f, live("k", "v", 5));
    assert_int_equal(merge(f, tombstone("k", 5)), STORE_MERGED);
    assert_int_equal(merge(f, live("k", "v", 5)), STORE_STALE);
    assert_false(store_get(f->store, bytes_text("k"), 0, &rec));
    assert_true(store_find(f->store, bytes_text("k"), &rec));
    assert_true(rec.tombstone);
    assert_int_equal(rec.value.size, 0);
}

FIXTURE_TEST(store_merge_takes_the_later_expiry_then_the_greater_value)
{
    struct fixture *f = *state;
    struct record later = live("k", "a", 5);
    later.expires_ms = 1000;
    merge(f, live("k", "zz", 5));
    assert_int_equal(merge(f, later), STORE_MERGED);
    later.value = bytes_text("b");
    assert_int_equal(merge(f, later), STORE_MERGED);
    later.value = bytes_text("aaaa");
    assert_int_equal(merge(f, later), STORE_STALE);
    assert_value(f, "k", "b");
}

FIXTURE_TEST(store_merge_lets_an_expired_arrival_beat_an_older_live_value)
{
    struct fixture *f = *state;
    struct record expired = live("k", "gone", 6), rec;
    expired.expires_ms = 1000;
    merge(f, live("k", "v", 5));
    assert_int_equal(merge(f, expired), STORE_MERGED);
    assert_true(store_get(f->store, bytes_text("k"), 999, &rec));
    assert_false(store_get(f->store, bytes_text("k"), 1000, &rec));
    assert_true(store_find(f->store, bytes_text("k"), &rec));
}

/* --- the zombie rule ----------------------------------------------------------------------- */

FIXTURE_TEST(store_merge_discards_a_covered_record_whose_key_is_absent)
{
    struct fixture *f = *state;
    struct record rec = live("k", "v", 5);
    assert_int_equal(store_merge(f->store, &rec, true), STORE_STALE);
    assert_false(store_find(f->store, bytes_text("k"), &rec));
    assert_int_equal(store_partition_stamp_max(f->store, store_partition(bytes_text("k"))), 0);
}

/* An older write, which no node had seen, arrived after both. */
FIXTURE_TEST(store_merge_discards_a_covered_record_that_beats_a_live_one)
{
    struct fixture *f = *state;
    struct record rec = live("k", "new", 5);
    merge(f, live("k", "old", 4));
    assert_int_equal(store_merge(f->store, &rec, true), STORE_STALE);
    assert_value(f, "k", "old");
    assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
}

/* A comparison made the tombstone: by what it was beaten, is not known here. */
FIXTURE_TEST(store_merge_discards_a_covered_record_that_beats_a_tombstone)
{
    struct fixture *f = *state;
    struct record rec = live("k", "new", 5);
    merge(f, tombstone("k", 4));
    assert_int_equal(store_merge(f->store, &rec, true), STORE_STALE);
    assert_true(store_find(f->store, bytes_text("k"), &rec) && rec.tombstone);
}

FIXTURE_TEST(store_merge_takes_a_covered_tombstone_that_beats_what_is_there)
{
    struct fixture *f = *state;
    struct record rec = tombstone("k", 5);
    merge(f, live("k", "old", 4));
    assert_int_equal(store_merge(f->store, &rec, true), STORE_MERGED);
    assert_true(store_find(f->store, bytes_text("k"), &rec) && rec.tombstone);
}

FIXTURE_TEST(store_drop_takes_only_that_very_tombstone)
{
    struct fixture *f = *state;
    struct record rec, wrong = tombstone("k", 5);
    merge(f, tombstone("k", 6));
    assert_int_equal(store_drop(f->store, &wrong), 0);
    wrong = tombstone("k", 6);
    wrong.origin = 8;
    assert_int_equal(store_drop(f->store, &wrong), 0);
    wrong = tombstone("absent", 6);
    assert_int_equal(store_drop(f->store, &wrong), 0);
    assert_int_equal(store_tombstone_count(f->store), 1);
    store_find(f->store, bytes_text("k"), &rec);
    assert_int_equal(store_drop(f->store, &rec), 0);
    assert_int_equal(store_tombstone_count(f->store), 0);
    assert_false(store_find(f->store, bytes_text("k"), &rec));
}

FIXTURE_TEST(store_drop_leaves_a_newer_value)
{
    struct fixture *f = *state;
    struct record rec = tombstone("k", 4);
    merge(f, live("k", "v", 5));
    assert_int_equal(store_drop(f->store, &rec), 0);
    assert_value(f, "k", "v");
}

/* --- bytes --------------------------------------------------------------------------------- */

FIXTURE_TEST(store_merge_keeps_any_bytes_and_sizes)
{
    struct fixture *f = *state;
    struct record rec, big = live("", "", 1);
    uint8_t *key = malloc(RECORD_KEY_BYTES_MAX);
    for (size_t i = 0; i < RECORD_KEY_BYTES_MAX; i++)
        key[i] = (uint8_t)(i * 7);
    big.key = bytes_of(key, RECORD_KEY_BYTES_MAX);
    assert_int_equal(merge(f, big), STORE_MERGED);
    assert_true(store_get(f->store, big.key, 0, &rec));
    assert_int_equal(rec.value.size, 0);
    big.value = bytes_of(key, 40000);
    big.stamp = 2;
    assert_int_equal(merge(f, big), STORE_MERGED);
    assert_true(store_get(f->store, big.key, 0, &rec));
    assert_bytes_equal(rec.value, big.value);
    assert_bytes_equal(rec.key, big.key);
    free(key);
}

FIXTURE_TEST(store_merge_updates_in_place_where_it_fits)
{
    struct fixture *f = *state;
    merge(f, live("k", "12345678", 1));
    uint64_t memory = store_memory_bytes(f->store), calls = f->allocator.calls;
    for (uint64_t stamp = 2; stamp < 10; stamp++)
        assert_int_equal(merge(f, live("k", "87654321", stamp)), STORE_MERGED);
    assert_int_equal(f->allocator.calls, calls);
    assert_int_equal(store_memory_bytes(f->store), memory);
    assert_value(f, "k", "87654321");
}

FIXTURE_TEST(store_merge_takes_the_stores_own_bytes)
{
    struct fixture *f = *state;
    struct record own;
    merge(f, live("k", "the value that stays", 1));
    for (uint64_t stamp = 2; stamp < 10; stamp++) {
        assert_true(store_find(f->store, bytes_text("k"), &own));
        own.stamp = stamp;
        own.expires_ms = stamp % 3 == 0 ? 0 : stamp * 1000;
        assert_int_equal(store_merge(f->store, &own, false), STORE_MERGED);
        assert_value(f, "k", "the value that stays");
    }
}

FIXTURE_TEST(store_memory_bytes_counts_what_an_entry_takes)
{
    struct fixture *f = *state;
    char keys[2][16];
    records_keys_of_partition(9, keys, 2);
    merge(f, live(keys[0], "v", 1));
    uint64_t before = store_memory_bytes(f->store);
    merge(f, live(keys[1], "a value of 22 bytes ..", 1));
    assert_int_equal(store_memory_bytes(f->store) - before,
                     store_entry_bytes(strlen(keys[1]), 22, false));
}

FIXTURE_TEST(store_memory_bytes_falls_when_records_go)
{
    struct fixture *f = *state;
    struct record rec = tombstone("first", 1);
    merge(f, rec);
    assert_int_equal(store_drop(f->store, &rec), 0);
    uint64_t before = store_memory_bytes(f->store);
    merge(f, live("k", "value", 1));
    assert_true(store_memory_bytes(f->store) > before);
    rec = tombstone("k", 2);
    merge(f, rec);
    assert_int_equal(store_drop(f->store, &rec), 0);
    assert_int_equal(store_memory_bytes(f->store), before);
}

/* --- counts and digests -------------------------------------------------------------------- */

FIXTURE_TEST(store_counts_tell_live_records_from_tombstones)
{
    struct fixture *f = *state;
    merge(f, live("a", "v", 1));
    merge(f, live("b", "v", 1));
    merge(f, tombstone("b", 2));
    merge(f, tombstone("c", 2));
    merge(f, live("c", "v", 3));
    assert_int_equal(store_live_count(f->store), 2);
    assert_int_equal(store_tombstone_count(f->store), 1);
    assert_true(store_partition_tombstone_min(f->store, store_partition(bytes_text("b"))) <
                UINT64_MAX);
}

FIXTURE_TEST(store_partition_tombstone_min_is_above_no_tombstone)
{
    struct fixture *f = *state;
    char keys[3][16];
    records_keys_of_partition(3, keys, 3);
    assert_true(store_partition_tombstone_min(f->store, 3) == UINT64_MAX);
    merge(f, live(keys[0], "v", 1));
    assert_true(store_partition_tombstone_min(f->store, 3) == UINT64_MAX);
    merge(f, tombstone(keys[1], 9));
    merge(f, tombstone(keys[2], 7));
    assert_int_equal(store_partition_tombstone_min(f->store, 3), 7);
    struct record rec = tombstone(keys[2], 7);
    assert_int_equal(store_drop(f->store, &rec), 0);
    store_partition_swept(f->store, 3, 9);
    assert_int_equal(store_partition_tombstone_min(f->store, 3), 9);
    merge(f, tombstone(keys[2], 8));
    assert_int_equal(store_partition_tombstone_min(f->store, 3), 8);
}

FIXTURE_TEST(store_partition_stamp_max_never_falls)
{
    struct fixture *f = *state;
    uint32_t p = store_partition(bytes_text("k"));
    struct record rec = tombstone("k", 9);
    merge(f, live("k", "v", 5));
    assert_int_equal(store_partition_stamp_max(f->store, p), 5);
    merge(f, rec);
    assert_int_equal(store_drop(f->store, &rec), 0);
    assert_int_equal(store_partition_stamp_max(f->store, p), 9);
}

FIXTURE_TEST(store_digest_forgets_what_was_deleted)
{
    struct fixture *f = *state;
    uint64_t empty = store_digest(f->store);
    merge(f, live("k", "v", 1));
    uint64_t one = store_digest(f->store);
    merge(f, live("other", "v", 2));
    merge(f, tombstone("other", 3));
    assert_true(store_digest(f->store) == one && one != empty);
    merge(f, tombstone("k", 4));
    assert_true(store_digest(f->store) == empty);
}

FIXTURE_TEST(store_digest_differs_by_key_stamp_and_origin)
{
    struct fixture *f = *state;
    uint64_t digests[4];
    struct record records[4] = {live("k", "v", 1), live("l", "v", 1), live("k", "v", 2),
                                live("k", "v", 1)};
    records[3].origin = 8;
    for (size_t i = 0; i < 4; i++) {
        struct store *s = store_new(&f->allocator.allocator, i);
        assert_true(store_merge(s, &records[i], false) >= 0);
        digests[i] = store_digest(s);
        store_free(s);
        for (size_t k = 0; k < i; k++)
            assert_true(digests[i] != digests[k]);
    }
}

FIXTURE_TEST(store_digests_of_partitions_and_groups_tell_where_a_difference_is)
{
    struct fixture *f = *state;
    uint64_t partitions[2], groups[2];
    char keys[2][16];
    const uint32_t p = 3 * STORE_GROUP_PARTITIONS + 5;
    records_keys_of_partition(p, keys, 2);
    struct store *empty = store_new(&f->allocator.allocator, 1);
    for (uint32_t i = 0; i < 2; i++) {
        merge(f, live(keys[i], "v", 1 + i));
        partitions[i] = store_partition_digest(f->store, p);
        groups[i] = store_group_digest(f->store, 3);
        for (uint32_t g = 0; g < STORE_GROUPS; g++)
            assert_int_equal(store_group_digest(f->store, g) == store_group_digest(empty, g),
                             g != 3);
        for (uint32_t q = 0; q < STORE_PARTITIONS; q++)
            assert_int_equal(
                store_partition_digest(f->store, q) == store_partition_digest(empty, q), q != p);
    }
    assert_true(partitions[0] != partitions[1] && groups[0] != groups[1]);
    merge(f, tombstone(keys[1], 9));
    assert_true(store_partition_digest(f->store, p) == partitions[0]);
    assert_true(store_group_digest(f->store, 3) == groups[0]);
    uint64_t whole = 0; /* as earlier versions compute it */
    for (uint32_t g = 0; g < STORE_GROUPS; g++)
        whole = hash_mix(whole, store_group_digest(f->store, g));
    assert_true(whole != 0 && store_digest(f->store) == whole);
    store_free(empty);
}

FIXTURE_TEST(store_tombstone_bytes_counts_what_tombstones_take)
{
    struct fixture *f = *state;
    struct record rec = tombstone("bb", 3);
    merge(f, live("a", "v", 1));
    assert_int_equal(store_tombstone_bytes(f->store), 0);
    merge(f, tombstone("a", 2));
    merge(f, rec);
    assert_int_equal(store_tombstone_bytes(f->store),
                     store_entry_bytes(1, 0, false) + store_entry_bytes(2, 0, false));
    merge(f, live("a", "v", 4));
    assert_int_equal(store_tombstone_bytes(f->store), store_entry_bytes(2, 0, false));
    assert_int_equal(store_drop(f->store, &rec), 0);
    assert_int_equal(store_tombstone_bytes(f->store), 0);
}

/* --- expiry -------------------------------------------------------------------------------- */

FIXTURE_TEST(store_expire_turns_what_is_over_into_tombstones)
{
    struct fixture *f = *state;
    struct record rec, soon = live("soon", "v", 1), late = live("late", "v", 2);
    soon.expires_ms = 1000;
    late.expires_ms = 2000;
    merge(f, soon);
    merge(f, late);
    merge(f, live("ever", "v", 3));
    store_expire(f->store, 999, 100);
    assert_int_equal(store_live_count(f->store), 3);
    store_expire(f->store, 1000, 100);
    assert_int_equal(store_live_count(f->store), 2);
    assert_true(store_find(f->store, bytes_text("soon"), &rec));
    assert_true(rec.tombstone && rec.stamp == 1 && rec.origin == 7 && rec.expires_ms == 1000);
    store_expire(f->store, 5000, 100);
    assert_int_equal(store_live_count(f->store), 1);
    assert_int_equal(store_tombstone_count(f->store), 2);
}

FIXTURE_TEST(store_expire_stops_at_its_budget_and_goes_on_from_there)
{
    struct fixture *f = *state;
    char key[8];
    for (int i = 0; i < 200; i++) {
        snprintf(key, sizeof key, "%d", i);
        struct record rec = live(key, "v", 1);
        rec.expires_ms = 10;
        merge(f, rec);
    }
    store_expire(f->store, 10, 50);
    uint64_t left = store_live_count(f->store);
    assert_in_range(left, 100, 175); /* a new tombstone may be looked at too */
    for (int i = 0; i < 8; i++)
        store_expire(f->store, 10, 50);
    assert_int_equal(store_live_count(f->store), 0);
}

FIXTURE_TEST(store_expire_leaves_a_record_that_was_renewed)
{
    struct fixture *f = *state;
    struct record rec = live("k", "v", 1);
    rec.expires_ms = 1000;
    merge(f, rec);
    rec.stamp = 2;
    rec.expires_ms = 9000;
    merge(f, rec);
    store_expire(f->store, 1000, 100);
    assert_int_equal(store_live_count(f->store), 1);
    merge(f, live("k", "v", 3));
    store_expire(f->store, 9000, 100);
    assert_int_equal(store_live_count(f->store), 1);
}

FIXTURE_TEST(store_partition_is_the_same_on_every_node)
{
    assert_int_equal(store_partition(bytes_of(nullptr, 0)), 0x2d06800538d394c2 >> 52);
    for (uint32_t i = 0; i < 1000; i++)
        assert_true(store_partition(bytes_of(&i, sizeof i)) < STORE_PARTITIONS);
}

/* --- stamps that were made ahead of time --------------------------------------------------- */

FIXTURE_TEST(store_shift_moves_stamps_and_expiries_and_nothing_else)
{
    struct fixture *f = *state;
    const struct stamp_shift shift = {
        .after = stamp_of_wall(100), .by = stamp_of_wall(50), .floor = 0, .origin = 9};
    struct record expires = live("expires", "v", stamp_of_wall(200)), rec;
    expires.expires_ms = 1000;
    merge(f, live("old", "v", stamp_of_wall(100)));
    merge(f, live("k", "value", stamp_of_wall(120)));
    merge(f, tombstone("gone", stamp_of_wall(130)));
    merge(f, expires);
    uint64_t memory = store_memory_bytes(f->store);
    assert_int_equal(store_reserve_shift(f->store, &shift), 0);
    assert_int_equal(store_shift(f->store, &shift), 3);
    assert_true(store_find(f->store, bytes_text("old"), &rec));
    assert_true(rec.stamp == stamp_of_wall(100) && rec.origin == 7);
    assert_true(store_find(f->store, bytes_text("k"), &rec));
    assert_true(rec.stamp == stamp_of_wall(70) && rec.origin == 9);
    assert_bytes_are(rec.value, "value");
    assert_true(store_find(f->store, bytes_text("gone"), &rec));
    assert_true(rec.tombstone && rec.stamp == stamp_of_wall(80));
    assert_true(store_find(f->store, bytes_text("expires"), &rec));
    assert_int_equal(rec.expires_ms, 950);
    uint32_t partition = store_partition(bytes_text("gone"));
    assert_true(store_partition_tombstone_min(f->store, partition) <= stamp_of_wall(80));
    assert_true(store_partition_stamp_max(f->store, partition) == stamp_of_wall(80));
    assert_int_equal(store_memory_bytes(f->store), memory);
    assert_int_equal(store_live_count(f->store), 3);
    /* It is as if they had been written so. */
    struct store *other = store_new(&f->allocator.allocator, 1);
    struct record all[] = {live("old", "v", stamp_of_wall(100)),
                           live("k", "value", stamp_of_wall(70)),
                           live("expires", "v", stamp_of_wall(150))};
    all[1].origin = all[2].origin = 9;
    for (size_t i = 0; i < 3; i++)
        assert_true(store_merge(other, &all[i], false) >= 0);
    assert_true(store_digest(f->store) == store_digest(other));
    store_free(other);
}

/* It is a hint: whatever the keys, nothing is different after it. */
FIXTURE_TEST(store_prefetch_changes_nothing)
{
    struct fixture *f = *state;
    struct bytes keys[STORE_PREFETCH_MAX];
    char texts[STORE_PREFETCH_MAX][8];
    for (uint32_t i = 0; i < STORE_PREFETCH_MAX; i++) {
        snprintf(texts[i], sizeof texts[i], "k%u", i);
        keys[i] = bytes_text(texts[i]);
    }
    store_prefetch(f->store, 0, keys, nullptr, 0);
    store_prefetch(f->store, 0, keys, nullptr,
                   STORE_PREFETCH_MAX); /* no partition has a table yet */
    for (uint32_t i = 0; i < STORE_PREFETCH_MAX; i += 2) {
        struct record rec = live(texts[i], "v", i + 1);
        assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
    }
    /* One key has a small tree of parts, and others have a large one. Items have longer names than most words. */
    for (uint32_t i = 0; i < 5000; i++) {
        uint8_t position[POSITION_BYTES];
        struct record rec = live(texts[i == 0 ? 1 : 3], "v", 1000 + i);
        rec.kind = RECORD_FIELD;
        rec.part = bytes_of(&i, sizeof i);
        assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
        rec = live(texts[5], "v", 10000 + i);
        rec.kind = RECORD_ITEM;
        rec.part = position_of_push(POSITION_RIGHT, rec.stamp, rec.origin, position);
        assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
        rec = live(texts[7], "v", 20000 + i);
        rec.kind = RECORD_PIECE;
        rec.part = piece_name((uint64_t)i * PIECE_BYTES, position);
        assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
    }
    uint64_t digest = store_digest(f->store), memory = store_memory_bytes(f->store);
    store_prefetch(f->store, 0, keys, nullptr, STORE_PREFETCH_MAX);
    store_prefetch(f->store, 0, keys, keys, STORE_PREFETCH_MAX);
    char *word = malloc(1); /* nothing behind it may be read */
    struct bytes short_name = bytes_of(memcpy(word, "x", 1), 1);
    store_prefetch(f->store, 0, &keys[5], &short_name, 1);
    store_prefetch(f->store, 0, &keys[7], &short_name, 1);
    word[0] = '9'; /* the number of a bit */
    store_prefetch(f->store, 0, &keys[7], &short_name, 1);
    free(word);
    for (uint32_t p = 0; p < STORE_PARTITIONS; p++)
        store_prefetch_partition(f->store, p);
    assert_true(store_digest(f->store) == digest && store_memory_bytes(f->store) == memory);
    assert_int_equal(store_live_count(f->store), STORE_PREFETCH_MAX / 2 + 4);
}
