/* The index of deadlines agrees with the records of a hash, whatever happens to them. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/base/random.h"
#include "kv/data/deadlines.h"
#include "kv/data/parts.h"

#define FIELDS 200u
#define SHOWN  128

struct fixture {
    struct failing_allocator allocator;
    struct random random;
    struct store *store;
    uint64_t now_ms, names;
};

static uint64_t below(struct fixture *f, uint64_t end)
{
    return random_below(&f->random, end);
}

/* Each value and each share counts 1. */
static void merge_some_record(struct fixture *f)
{
    static const uint8_t ONE[RECORD_SHARE_BYTES] = {1}, NO_EXPIRY[EXPIRY_VALUE_BYTES];
    uint8_t name = (uint8_t)below(f, f->names), deadline[RECORD_SHARE_BYTES];
    uint64_t what = below(f, 200), ms = ++f->now_ms - below(f, 20);
    struct record rec = {.key = bytes_text("h"), .stamp = stamp_of_wall(ms), .origin = 1};
    rec.since = below(f, 2) * (rec.stamp - stamp_of_wall(below(f, 200)));
    if (what == 0) {
        rec.tombstone = true;
    } else if (what < 4) {
        rec.kind = RECORD_EXPIRY;
        rec.value = bytes_of(NO_EXPIRY, sizeof NO_EXPIRY);
    } else {
        rec.kind = RECORD_FIELD;
        rec.part = bytes_of(&name, 1);
        rec.tombstone = what < 20;
        rec.share = what >= 150 ? 5 + 2 * below(f, 3) : 0;
        rec.value = rec.share != 0 ? bytes_of(ONE, sizeof ONE) : bytes_of("1", !rec.tombstone);
        if (rec.share == 0 && below(f, 8) != 0)
            rec.expires_ms = below(f, 8) == 0 ? RECORD_FIELD_NEVER : (ms + below(f, 60)) / 8 * 8;
        if (rec.expires_ms != 0 && what >= 120) {
            put_u64(deadline, rec.expires_ms);
            rec.value = bytes_of(deadline, sizeof deadline);
            rec.share = record_deadline_share(5 + 2 * below(f, 3));
            rec.expires_ms = 0;
        }
    }
    (void)store_merge(f->store, &rec, false);
}

/* Gives each field two deadlines, and deletes the key between their beginnings. That leaves the one that did not count. */
static void uncover_deadlines(struct fixture *f)
{
    uint64_t stamp = stamp_of_wall(++f->now_ms);
    uint8_t deadline[RECORD_SHARE_BYTES];
    for (uint64_t i = 0; i < 2 * f->names; i++) {
        uint8_t name = (uint8_t)(i / 2);
        put_u64(deadline, f->now_ms + below(f, 60));
        struct record rec = {.key = bytes_text("h"),
                             .part = bytes_of(&name, 1),
                             .value = bytes_of(deadline, sizeof deadline),
                             .stamp = stamp + 3 + i % 2,
                             .since = i % 2 == 0 ? stamp + 2 : stamp,
                             .origin = 1,
                             .share = record_deadline_share(5 + 2 * (i % 2)),
                             .kind = RECORD_FIELD};
        (void)store_merge(f->store, &rec, false);
    }
    struct record gone = {
        .key = bytes_text("h"), .stamp = stamp + 1, .origin = 1, .tombstone = true};
    (void)store_merge(f->store, &gone, false);
}

/* Returns how many fields are due. values: by name, plus SHOWN; 0 = missing. */
static uint64_t read_records(struct fixture *f, uint8_t values[FIELDS])
{
    struct record deadlines[FIELDS] = {}, rec;
    struct store_cursor c;
    uint64_t due = 0;
    for (uint32_t pass = 0, work = 0; pass < 2; pass++) {
        store_cursor_open_parts(&c, f->store, 0, bytes_text("h"), 0);
        while (store_pass_next(&c, &work, UINT32_MAX, &rec)) {
            if (rec.kind != RECORD_FIELD)
                continue;
            struct record *deadline = &deadlines[rec.part.data[0]];
            bool is_share = record_is_deadline_share(&rec);
            if (is_share)
                rec.expires_ms = get_u64(rec.value.data);
            if (pass == 0 && rec.expires_ms != 0 && !rec.tombstone &&
                (rec.stamp != deadline->stamp ? rec.stamp > deadline->stamp
                                              : rec.expires_ms > deadline->expires_ms))
                *deadline = rec;
            if (pass == 1 && (!record_expired(deadline, f->now_ms) ||
                              record_since(&rec) >= record_end(deadline)))
                values[rec.part.data[0]] =
                    (uint8_t)((values[rec.part.data[0]] | SHOWN) + !is_share);
        }
    }
    for (unsigned i = 0; i < FIELDS; i++)
        due += record_expired(&deadlines[i], f->now_ms);
    return due;
}

static void assert_shown(struct fixture *f, const uint8_t values[FIELDS])
{
    struct parts parts = {.store = f->store, .kind = RECORD_FIELD};
    struct part part;
    struct record key;
    uint64_t count = 0;
    assert_true(parts_use(&parts, 0, bytes_text("h"), f->now_ms));
    for (uint8_t name = 0; name < FIELDS; name++) {
        bool found = parts_find(&parts, bytes_of(&name, 1), &part);
        assert_int_equal(found ? SHOWN + part.value.data[0] - '0' : 0, values[name]);
        count += found;
    }
    assert_int_equal(parts_count(&parts), count);
    uint64_t rank = below(f, count + 1);
    for (struct parts_walk w = parts_walk(&parts, rank); parts_next(&w, &part); rank++)
        assert_int_equal(SHOWN + part.value.data[0] - '0', values[part.name.data[0]]);
    assert_int_equal(rank, count);
    assert_int_equal(store_get(f->store, bytes_text("h"), f->now_ms, &key), count > 0);
    store_expire(f->store, f->now_ms, UINT64_MAX);
    assert_int_equal(store_live_count(f->store), count > 0);
}

static uint64_t free_all_due(struct fixture *f)
{
    struct record due;
    uint64_t budget = UINT64_MAX, count = 0;
    for (; store_next_due(f->store, f->now_ms, &budget, &due); count++) {
        uint8_t name = due.part.data[0];
        struct record gone = field_tombstone(&due);
        gone.key = bytes_text("h");
        gone.part = bytes_of(&name, 1);
        gone.stamp = gone.since;
        gone.origin = 1;
        assert_int_equal(store_merge(f->store, &gone, false), STORE_MERGED);
    }
    return count;
}

static void try_shift(struct fixture *f)
{
    uint64_t after = stamp_of_wall(f->now_ms - 40);
    struct stamp_shift shift = {after, stamp_of_wall(15), after, 2};
    failing_allocator_disarm(&f->allocator);
    assert_int_equal(store_reserve_shift(f->store, &shift), 0);
    store_shift(f->store, &shift);
}

static void change_store(struct fixture *f)
{
    bool rolls_back = below(f, 4) == 0;
    if (rolls_back)
        store_open(f->store);
    if (below(f, 16) == 0)
        uncover_deadlines(f);
    if (!rolls_back)
        failing_allocator_arm(&f->allocator, below(f, 20));
    for (uint64_t i = below(f, 40); i > 0; i--)
        merge_some_record(f);
    if (rolls_back)
        assert_int_equal(store_rollback(f->store), 0);
    else if (below(f, 8) == 0)
        try_shift(f);
    failing_allocator_disarm(&f->allocator);
}

TEST(deadlines_hide_what_the_records_say_and_freeing_changes_nothing)
{
    /* With 72 names, the hash often crosses the size from which it has an index. */
    static const uint64_t NAMES[] = {2, 72, FIELDS};
    struct fixture f = {.now_ms = 1000};
    failing_allocator_init(&f.allocator);
    random_init(&f.random, unit_seed(__func__));
    for (uint64_t round = unit_rounds(30); round > 0; round--) {
        f.store = store_new(&f.allocator.allocator, round);
        f.names = NAMES[round % 3];
        for (int turn = 0; turn < 60; turn++) {
            uint8_t values[FIELDS] = {};
            change_store(&f);
            uint64_t due = read_records(&f, values);
            assert_shown(&f, values);
            assert_int_equal(store_expired_bytes(f.store) != 0, due != 0);
            if (below(&f, 10) != 0)
                continue;
            assert_int_equal(free_all_due(&f), due);
            assert_shown(&f, values);
            assert_int_equal(store_expired_bytes(f.store), 0);
        }
        store_free(f.store);
    }
    assert_int_equal(f.allocator.live, 0);
}

static struct record numbered_field(const uint32_t *number, uint64_t expires_ms)
{
    return (struct record){.key = bytes_text("h"),
                           .part = bytes_of(number, sizeof *number),
                           .value = bytes_text("24 bytes of some value.."),
                           .stamp = stamp_of_wall(1000) + 2 * *number,
                           .expires_ms = expires_ms,
                           .origin = 1,
                           .kind = RECORD_FIELD};
}

static struct parts parts_at_time(struct store *s, uint64_t wall_ms)
{
    struct parts parts = {.store = s, .kind = RECORD_FIELD};
    assert_true(parts_use(&parts, 0, bytes_text("h"), wall_ms));
    return parts;
}

TEST(deadlines_take_little_memory)
{
    static const uint32_t LIMITS[][2] = {
        {10, 60}, {60, 74}, {5000, 120}}; /* fields, bytes for each */
    struct failing_allocator a;
    failing_allocator_init(&a);
    for (size_t i = 0; i < sizeof LIMITS / sizeof LIMITS[0]; i++) {
        struct store *s = store_new(&a.allocator, 1);
        uint64_t before = 0;
        for (uint32_t n = 0; n <= LIMITS[i][0]; n++) {
            struct record rec = numbered_field(&n, 5000 + n);
            assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
            before = n == 0 ? store_memory_bytes(s) : before;
        }
        assert_in_range((store_memory_bytes(s) - before) / LIMITS[i][0], 0, LIMITS[i][1]);
        store_free(s);
    }
}

TEST(deadlines_of_any_size_are_kept)
{
    static const uint64_t BEYOND = UINT64_C(1) << 48;
    const uint64_t times[] = {2000, BEYOND - 2, BEYOND - 1, BEYOND, RECORD_FIELD_NEVER};
    static const uint8_t LONG_VALUE[300] = {7};
    struct failing_allocator a;
    struct stored_field found;
    struct part part;
    failing_allocator_init(&a);
    struct store *s = store_new(&a.allocator, 1);
    for (uint32_t n = 0; n < 2 * sizeof times / sizeof times[0]; n++) {
        struct record rec = numbered_field(&n, times[n / 2]);
        rec.value = bytes_of(LONG_VALUE, n % 2 == 0 ? 1 : sizeof LONG_VALUE);
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
        store_find_field(s, &rec, &found);
        assert_int_equal(found.own.expires_ms, rec.expires_ms);
        struct parts parts = parts_at_time(s, 1500);
        assert_true(parts_find(&parts, rec.part, &part) && bytes_equal(part.value, rec.value));
    }
    store_free(s);
}

TEST(deadlines_of_a_small_hash_are_swept_after_a_lack_of_memory)
{
    struct failing_allocator a;
    failing_allocator_init(&a);
    struct store *s = store_new(&a.allocator, 1);
    for (uint32_t n = 0; n < 5; n++) {
        struct record rec = numbered_field(&n, n == 0 ? 9000 : 2000);
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
    failing_allocator_arm(&a, 1);
    store_expire(s, 2000, UINT64_MAX);
    failing_allocator_disarm(&a);
    struct parts parts = parts_at_time(s, 2000);
    assert_int_equal(parts_count(&parts), 1);
    assert_int_equal(store_swept_fields(s), 0);
    store_expire(s, 2001, UINT64_MAX);
    assert_int_equal(store_swept_fields(s), 4);
    store_free(s);
}

/* One node runs DEL and HSETEX. Another one runs HPERSIST on the old counter. The delete arrives last. */
TEST(deadlines_return_if_a_delete_ends_what_has_removed_them)
{
    struct failing_allocator a;
    uint8_t never[RECORD_SHARE_BYTES];
    uint32_t n = 5;
    failing_allocator_init(&a);
    struct store *s = store_new(&a.allocator, 1);
    put_u64(never, 2000);
    struct record set = numbered_field(&n, 0), persist = set;
    set.value = persist.value = bytes_of(never, sizeof never);
    set.share = record_deadline_share(5);
    assert_int_equal(store_merge(s, &set, false), STORE_MERGED);
    put_u64(never, RECORD_FIELD_NEVER);
    persist.share = record_deadline_share(7);
    persist.stamp = set.stamp + 2;
    persist.since = set.stamp - 4;
    assert_int_equal(store_merge(s, &persist, false), STORE_MERGED);
    struct record gone = {.key = set.key, .stamp = set.stamp - 2, .origin = 1, .tombstone = true};
    assert_int_equal(store_merge(s, &gone, false), STORE_MERGED);
    struct parts parts = parts_at_time(s, 2000);
    assert_int_equal(parts_count(&parts), 0);
    store_free(s);
}
