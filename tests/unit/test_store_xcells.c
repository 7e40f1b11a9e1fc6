/* However the store packs the entry of a stream, it gives back the same record. */
#include "failing_allocator.h"
#include "records.h"
#include "unit.h"

#include "kv/data/parts.h"

#include <stdio.h>
#include <stdlib.h>

#define ENTRIES 400u
#define NOW_MS  UINT64_C(1800000000000)

struct xcells {
    struct failing_allocator allocator, texts;
    struct random random;
    struct store *store;
    struct record records[ENTRIES]; /* in the order of their ids */
    uint8_t ids[ENTRIES][XID_BYTES];
    struct buffer values[ENTRIES];
};

static void open_xcells(struct xcells *f, const char *test)
{
    memset(f, 0, sizeof *f);
    failing_allocator_init(&f->allocator);
    failing_allocator_init(&f->texts);
    random_init(&f->random, unit_seed(test));
    f->store = store_new(&f->allocator.allocator, 1);
    for (uint32_t i = 0; i < ENTRIES; i++)
        buffer_init(&f->values[i], &f->texts.allocator);
}

static void close_xcells(struct xcells *f)
{
    store_free(f->store);
    for (uint32_t i = 0; i < ENTRIES; i++)
        buffer_close(&f->values[i]);
}

static struct record entry_of(struct bytes id, const struct buffer *value, uint64_t stamp_ms)
{
    return (struct record){.key = bytes_text("stream"),
                           .part = id,
                           .value = buffer_bytes(value),
                           .stamp = stamp_of_wall(stamp_ms),
                           .origin = 1,
                           .kind = RECORD_XENTRY};
}

/* Returns a power of two below 2^bits, or one of its neighbours. */
static uint64_t near_a_limit(struct xcells *f, unsigned bits)
{
    return (UINT64_C(1) << random_below(&f->random, bits)) - 1 + random_below(&f->random, 3);
}

/* Few lists of names, so that they come again. Some entries have the mark of 0.2.0. */
static void make_value(struct xcells *f, struct buffer *value)
{
    static const size_t name_sizes[] = {0, 5, 127, 128};
    uint8_t text[1025];
    size_t name_size = name_sizes[random_below(&f->random, 4)];
    for (uint64_t left = 1 + random_below(&f->random, 3); left > 0; left--) {
        xentry_append(value, bytes_of(memset(text, (int)left, name_size), name_size));
        size_t size = near_a_limit(f, 11);
        xentry_append(value,
                      bytes_of(memset(text, (int)random_below(&f->random, 256), size), size));
    }
    if (random_below(&f->random, 10) == 0)
        buffer_append(value, bytes_text("\x80"));
}

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, XID_BYTES);
}

/* The ids are at all distances before and after their stamps, and have sequence numbers of all sizes. */
static void write_entries(struct xcells *f)
{
    for (uint32_t i = 0; i < ENTRIES;) {
        uint64_t distance = near_a_limit(f, 64);
        xid_write(
            (struct xid){i % 2 == 0 ? NOW_MS + distance : NOW_MS - distance, near_a_limit(f, 64)},
            f->ids[i]);
        uint32_t same = 0;
        while (compare_ids(f->ids[same], f->ids[i]) != 0)
            same++;
        i += same == i;
    }
    qsort(f->ids, ENTRIES, XID_BYTES, compare_ids);
    for (uint32_t i = 0; i < ENTRIES; i++) {
        make_value(f, &f->values[i]);
        f->records[i] = entry_of(bytes_of(f->ids[i], XID_BYTES), &f->values[i], NOW_MS + i % 2);
    }
    for (uint32_t i = 0; i < ENTRIES; i++)
        records_merge_all(f->store, &f->records[i * 7 % ENTRIES], 1);
}

/* The store must have just the first `count` of the records, for a cursor, a walk and a search. */
static void assert_has_entries(struct xcells *f, uint32_t count)
{
    struct store_cursor c;
    struct record rec;
    struct parts parts;
    struct part part;
    uint32_t work = 0;
    assert_true(store_get(f->store, bytes_text("stream"), 0, &rec));
    assert_true(parts_of(f->store, &rec, RECORD_XENTRY, &parts));
    assert_int_equal(parts.count, count);
    struct parts_walk w = parts_walk(&parts, 0);
    store_cursor_open_parts(&c, f->store, 0, bytes_text("stream"), 0);
    for (uint32_t i = 0; i < count; i++) {
        const struct record *wanted = &f->records[i];
        assert_true(store_pass_next(&c, &work, UINT32_MAX, &rec));
        assert_true(parts_next(&w, &part) && bytes_equal(part.name, wanted->part));
        assert_true(bytes_equal(part.value, wanted->value));
        assert_true(parts_find(&parts, wanted->part, &part));
        assert_true(bytes_equal(part.value, wanted->value));
        assert_int_equal(parts_before_name(&parts, wanted->part), i);
        assert_true(records_equal(&rec, wanted) && bytes_equal(rec.part, wanted->part));
    }
    store_cursor_close(&c);
}

TEST(store_xcells_keep_their_records_through_removals_and_a_rollback)
{
    struct xcells f;
    open_xcells(&f, __func__);
    write_entries(&f);
    assert_has_entries(&f, ENTRIES);
    uint64_t bytes = store_live_bytes(f.store);
    store_open(f.store);
    for (uint32_t i = ENTRIES / 5; i < ENTRIES; i++) {
        struct record gone = f.records[i];
        gone.tombstone = true;
        gone.value.size = 0;
        gone.stamp += 2;
        records_merge_all(f.store, &gone, 1);
    }
    assert_has_entries(&f, ENTRIES / 5);
    assert_int_equal(store_rollback(f.store), 0);
    assert_has_entries(&f, ENTRIES);
    assert_int_equal(store_live_bytes(f.store), bytes);
    close_xcells(&f);
}

TEST(store_xcells_keep_their_ids_when_their_stamps_move)
{
    struct stamp_shift shift = {
        .after = stamp_of_wall(NOW_MS), .by = stamp_of_wall(1000), .floor = 1, .origin = 9};
    struct xcells f;
    open_xcells(&f, __func__);
    write_entries(&f);
    uint64_t bytes = store_live_bytes(f.store);
    assert_int_equal(store_reserve_shift(f.store, &shift), 0);
    store_shift(f.store, &shift);
    for (struct record *rec = f.records; rec < f.records + ENTRIES; rec++) {
        rec->origin = rec->stamp > shift.after ? shift.origin : rec->origin;
        rec->stamp = stamp_shifted(&shift, rec->stamp);
    }
    assert_has_entries(&f, ENTRIES);
    assert_int_equal(store_live_bytes(f.store), bytes); /* packing does not change what counts */
    close_xcells(&f);
}

TEST(store_xcells_are_compared_by_their_whole_values)
{
    struct xcells f;
    open_xcells(&f, __func__);
    write_entries(&f);
    for (uint32_t i = 0; i < ENTRIES; i++)
        assert_int_equal(store_merge(f.store, &f.records[i], false), STORE_STALE);
    close_xcells(&f);
}

/* Adds an entry with this number in the name of its field, and reads it back. */
static void add_numbered(struct xcells *f, uint64_t ms, uint32_t list, int name_size)
{
    char name[128];
    struct record key;
    struct parts parts;
    struct part part;
    snprintf(name, sizeof name, "%0*u", name_size, list);
    buffer_truncate(&f->values[0], 0);
    xentry_append(&f->values[0], bytes_text(name));
    xentry_append(&f->values[0], bytes_text("value"));
    struct record rec = entry_of(xid_write((struct xid){ms, 0}, f->ids[0]), &f->values[0], ms);
    records_merge_all(f->store, &rec, 1);
    assert_true(store_get(f->store, rec.key, 0, &key));
    assert_true(parts_of(f->store, &key, RECORD_XENTRY, &parts));
    assert_true(parts_find(&parts, rec.part, &part) && bytes_equal(part.value, rec.value));
}

TEST(store_xcells_keep_their_own_names_when_too_many_lists_have_come)
{
    for (int name_size = 4; name_size <= 100; name_size += 96) {
        struct xcells f;
        open_xcells(&f, __func__);
        for (uint32_t i = 0; i < 6000; i++)
            add_numbered(&f, NOW_MS + i, i / 2, name_size);
        close_xcells(&f);
    }
}

/* Names that come only once must not take the room of those that come again. */
TEST(store_xcells_store_neither_whole_ids_nor_repeated_names)
{
    struct xcells f;
    open_xcells(&f, __func__);
    for (uint32_t i = 0; i < 2000; i++)
        add_numbered(&f, NOW_MS + i, 3 + i, 100);
    uint64_t before = store_memory_bytes(f.store);
    for (uint32_t i = 2000; i < 4000; i++)
        add_numbered(&f, NOW_MS + i, i % 3, 100);
    assert_true(store_memory_bytes(f.store) - before < 2000 * 24);
    close_xcells(&f);
}
