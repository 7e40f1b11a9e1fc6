/* Counters: their sums, and their memory. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/data/store.h"

struct fixture {
    struct failing_allocator allocator;
    struct store *store;
};

static int set_up(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof *f);
    failing_allocator_init(&f->allocator);
    f->store = store_new(&f->allocator.allocator, 1);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    store_free(f->store);
    assert_int_equal(f->allocator.live, 0);
    free(f);
    return 0;
}

/* Each stamp gives another share. field: NULL = the key itself. */
static void add(struct fixture *f, const char *field, uint64_t stamp, int64_t sum)
{
    uint8_t value[RECORD_SHARE_BYTES];
    put_u64(value, (uint64_t)sum);
    struct record rec = {.key = bytes_text("k"),
                         .part = bytes_text(field == nullptr ? "" : field),
                         .value = bytes_of(value, sizeof value),
                         .stamp = stamp,
                         .origin = 1,
                         .share = 2 * stamp + 1,
                         .kind = field == nullptr ? RECORD_COUNT : RECORD_FIELD};
    assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
}

static int set(struct fixture *f, uint64_t stamp, const char *value)
{
    struct record rec = {
        .key = bytes_text("k"), .value = bytes_text(value), .stamp = stamp, .origin = 2};
    return store_merge(f->store, &rec, false);
}

static void assert_shows(struct fixture *f, const char *text)
{
    struct record rec;
    assert_true(store_get(f->store, bytes_text("k"), 1, &rec));
    assert_true(bytes_equal(rec.value, bytes_text(text)));
}

FIXTURE_TEST(counter_adds_shares_of_every_size)
{
    struct fixture *f = *state;
    add(f, nullptr, 10, -8388608);
    assert_shows(f, "-8388608");
    add(f, nullptr, 11, 8388608);
    assert_shows(f, "0");
    add(f, nullptr, 12, INT64_MAX);
    add(f, nullptr, 13, 1);
    assert_shows(f, "-9223372036854775808");
}

FIXTURE_TEST(counter_gets_longer_when_a_late_write_ends_a_share)
{
    struct fixture *f = *state;
    add(f, nullptr, 10, 1000000);
    add(f, nullptr, 30, -1000000);
    assert_int_equal(set(f, 20, ""), STORE_MERGED);
    assert_shows(f, "-1000000");
}

FIXTURE_TEST(counter_gets_longer_with_a_late_value_or_stays_as_it_is)
{
    struct fixture *f = *state;
    add(f, nullptr, 30, 1);
    for (uint64_t n = 1;; n++) {
        failing_allocator_arm(&f->allocator, n);
        int outcome = set(f, 20, "999999999999");
        failing_allocator_disarm(&f->allocator);
        if (outcome == STORE_MERGED)
            break;
        assert_shows(f, "1");
    }
    assert_shows(f, "1000000000000");
}

/* The late value ends the fields and the first share. The fields take several pages, so the trim goes in steps. */
FIXTURE_TEST(counter_adds_its_value_again_when_a_merge_trims_a_share)
{
    struct fixture *f = *state;
    char names[500][8];
    struct store_cursor c;
    struct record rec = {
        .key = bytes_text("k"), .stamp = 25, .origin = 2, .kind = RECORD_FIELD, .tombstone = true};
    add(f, nullptr, 10, 5);
    for (unsigned i = 0; i < 500; i++) {
        snprintf(names[i], sizeof names[i], "%u", i);
        add(f, names[i], 11, 1);
    }
    add(f, nullptr, 30, 1);
    assert_int_equal(set(f, 20, "100"), STORE_MERGED);
    for (unsigned i = 0; i < 500; i++) {
        rec.part = bytes_text(names[i]);
        assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
    }
    rec = (struct record){.key = rec.key,
                          .value = bytes_of("\1\0\0\0\0\0\0", RECORD_SHARE_BYTES),
                          .stamp = 30,
                          .origin = 1,
                          .share = 61,
                          .kind = RECORD_COUNT};
    assert_int_equal(store_merge(f->store, &rec, false), STORE_STALE); /* the second share again */
    assert_true(store_is_trimming(f->store));
    /* Unlike store_get(), a cursor does not finish the trim. */
    store_cursor_open(&c, f->store, store_partition(rec.key));
    assert_true(store_cursor_next_key(&c, &rec));
    store_cursor_close(&c);
    assert_true(bytes_equal(rec.value, bytes_text("101")));
}

FIXTURE_TEST(counter_with_one_small_share_takes_little_memory)
{
    struct fixture *f = *state;
    add(f, nullptr, 10, 100);
    assert_in_range(store_entries_bytes(f->store), 1, 80);
}

FIXTURE_TEST(counters_in_a_hash_take_little_memory)
{
    static const char *const FIELDS[] = {"views", "likes", "shares", "clicks", "replies"};
    struct fixture *f = *state;
    for (unsigned i = 0; i < 5; i++)
        add(f, FIELDS[i], 10 + i, 3);
    assert_in_range(store_entries_bytes(f->store), 1, 224);
}

TEST(counter_of_a_key_is_a_share_without_a_name)
{
    uint8_t encoded[100], sum[RECORD_SHARE_BYTES] = {1};
    for (unsigned i = 0; i < 3; i++) {
        struct record read, rec = {.key = bytes_text("k"),
                                   .part = bytes_text(i == 1 ? "name" : ""),
                                   .value = bytes_of(sum, sizeof sum),
                                   .stamp = 1,
                                   .origin = 1,
                                   .share = i == 2 ? 0 : 1,
                                   .kind = RECORD_COUNT};
        record_encode(&rec, encoded);
        assert_int_equal(record_decode(&read, bytes_of(encoded, record_bytes(&rec))) > 0, i == 0);
    }
}
