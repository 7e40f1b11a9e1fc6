/* Keys with parts: the same records make the same store, in any order and through any faults. */
#include "failing_allocator.h"
#include "records.h"
#include "unit.h"

#include "kv/base/random.h"
#include "kv/data/parts.h"
#include "kv/data/position.h"
#include "kv/data/score.h"

#define ROUNDS  300u
#define RECORDS 60u

struct fixture {
    struct failing_allocator allocator;
    struct random random;
    uint32_t keys, names; /* how many there are */
    uint8_t kind; /* of most parts */
    bool short_members; /* otherwise those of sorted sets are long in half of the rounds */
    struct record records[RECORDS];
    uint8_t sums[RECORDS][EXPIRY_VALUE_BYTES];
    uint8_t positions[RECORDS][POSITION_BYTES];
    uint8_t pending[RECORDS][XPENDING_NAME_BYTES];
    uint8_t members[RECORDS][RECORDS_LONG_NAME_BYTES];
};

static const char *const NAMES[] = {"",  "a",  "b", "c", "field", "another field",
                                    "0", "-1", "d", "e", "f",     "g"};
static const char VALUES[3000] = "12";
static const char *const NUMBERS[] = {"9", "-9", "99999", "-999999999999", "9223372036854775807"};

static void open_fixture(struct fixture *f, const char *test)
{
    f->short_members = false;
    failing_allocator_init(&f->allocator);
    random_init(&f->random, unit_seed(test));
}

static struct store *new_store(struct fixture *f)
{
    struct store *s = store_new(&f->allocator.allocator, random_next(&f->random));
    assert_non_null(s);
    return s;
}

static uint64_t below(struct fixture *f, uint64_t end)
{
    return random_below(&f->random, end);
}

/* Of any length and sign, so that the text of a counter grows and shrinks. */
static uint64_t some_sum(struct fixture *f)
{
    uint64_t sum = below(f, 2) == 0 ? below(f, 10) : random_next(&f->random) >> below(f, 64);
    return below(f, 3) == 0 ? 0 - sum : sum;
}

/* Makes an item that was pushed, or a change of one. */
static void make_item(struct fixture *f, uint32_t i)
{
    struct record *rec = &f->records[i];
    enum position_end end = below(f, 2) == 0 ? POSITION_LEFT : POSITION_RIGHT;
    uint32_t of = (uint32_t)below(f, i + 1);
    if (i == of || f->records[of].kind != RECORD_ITEM)
        rec->part = position_of_push(end, rec->stamp, rec->origin, f->positions[i]);
    else
        rec->part = f->records[of].part;
}

#define GROUPS    2u
#define CONSUMERS 3u

/* Gives a pending entry one of a few names and consumers. Some values fill half a page. */
static void make_pending(struct fixture *f, uint32_t i)
{
    struct record *rec = &f->records[i];
    uint64_t name = below(f, f->names), consumer = below(f, CONSUMERS);
    memset(f->pending[i], (int)(name % GROUPS), XPENDING_NAME_BYTES);
    xid_write(name < GROUPS ? XID_MAX : (struct xid){name, 0}, f->pending[i] + XGROUP_KEY_BYTES);
    rec->part = bytes_of(f->pending[i], XPENDING_NAME_BYTES);
    rec->tombstone = below(f, 3) == 0;
    if (!rec->tombstone)
        rec->value = bytes_of(VALUES, XPENDING_HEAD_BYTES + consumer * consumer * 200);
}

/* Makes the record an expiry part: one that ends, "never", or a tombstone. */
static void make_expiry(struct fixture *f, uint32_t i)
{
    struct record *rec = &f->records[i];
    struct expiry x = {.expires_ms = below(f, 4) == 0 ? 0 : 1 + below(f, 3000),
                       .begun = below(f, rec->stamp)};
    rec->kind = RECORD_EXPIRY;
    rec->tombstone = below(f, 4) == 0;
    if (!rec->tombstone)
        rec->value = expiry_write(&x, f->sums[i]);
}

/* Stamps are unique, as on real nodes. */
static void make_record(struct fixture *f, uint32_t i)
{
    static const char *const KEYS[] = {"k", "key", "other"};
    struct record *rec = &f->records[i];
    *rec = (struct record){.key = bytes_text(KEYS[below(f, f->keys)]),
                           .stamp = (1 + below(f, 3000)) << STAMP_COUNTER_BITS | (i + 1),
                           .origin = 1 + below(f, 5)};
    if (below(f, 4) == 0)
        rec->since = 1 + below(f, rec->stamp);
    if (below(f, 10) == 0) {
        make_expiry(f, i);
        return;
    }
    rec->kind = (uint8_t)(below(f, 6) == 0   ? 0
                          : below(f, 4) == 0 ? RECORD_COUNT
                          : below(f, 9) == 0 ? RECORD_FIELD + below(f, 4)
                                             : f->kind);
    if (rec->kind == RECORD_XPENDING) {
        make_pending(f, i);
        return;
    }
    if (rec->kind == RECORD_ITEM)
        make_item(f, i);
    else if (rec->kind == RECORD_SCORE && !f->short_members && f->names % 2 == 0)
        rec->part = records_long_name((uint32_t)below(f, f->names) * 4 / 3, f->members[i]);
    else if (rec->kind > RECORD_COUNT)
        rec->part = bytes_text(NAMES[below(f, f->names)]);
    rec->tombstone = rec->kind != RECORD_COUNT && below(f, 3) == 0;
    bool counts = rec->kind == RECORD_FIELD || rec->kind == RECORD_SCORE;
    if (rec->kind == RECORD_COUNT || (counts && !rec->tombstone && below(f, 3) == 0)) {
        rec->share = 101 + 2 * below(f, 3);
        put_u64(f->sums[i], some_sum(f));
        if (rec->kind == RECORD_SCORE)
            memcpy(f->sums[i], &(double){(double)below(f, 9) / 10}, 8);
        rec->value = bytes_of(f->sums[i], 8);
    } else if (!rec->tombstone && rec->kind == RECORD_SCORE) {
        rec->value = score_write((double)below(f, 5) - 1.5, f->sums[i]);
    } else if (!rec->tombstone && below(f, 3) == 0) {
        rec->value = bytes_text(NUMBERS[below(f, sizeof NUMBERS / sizeof NUMBERS[0])]);
    } else if (!rec->tombstone) {
        rec->value = bytes_of(VALUES, below(f, 12) == 0 ? below(f, sizeof VALUES) : below(f, 3));
    }
    if (rec->kind == 0 && below(f, 3) == 0)
        rec->expires_ms = 1 + below(f, 3000);
    if (below(f, RECORDS) == 0) /* FLUSHDB; another node can have written with the same stamp */
        *rec = (struct record){.stamp = f->records[below(f, i + 1)].stamp,
                               .origin = 6 + i,
                               .tombstone = true,
                               .flush = true};
}

static void make_records(struct fixture *f)
{
    f->keys = 1 + (uint32_t)below(f, 3);
    f->names = 1 + (uint32_t)below(f, sizeof NAMES / sizeof NAMES[0]);
    f->kind = (uint8_t)(below(f, 5) == 0 ? RECORD_XPENDING : RECORD_FIELD + below(f, 4));
    for (uint32_t i = 0; i < RECORDS; i++)
        make_record(f, i);
}

/* All members are there once, in the order of their scores. Returns a hash over them. */
static uint64_t seen_ranks(struct parts *members)
{
    struct parts ranked = parts_by_score(members);
    struct parts_walk w = parts_walk(&ranked, 0);
    struct part part, member;
    uint64_t rank = 0, hash = 0;
    for (; parts_next(&w, &part); rank++) {
        assert_true(parts_find(members, part.name, &member));
        assert_true(score_read(part.value) == score_read(member.value));
        uint64_t score = score_read_order(part.value);
        assert_true(parts_before_score(&ranked, score, part.name) == rank);
        hash = hash_mix(hash, hash_mix(hash_key(part.name), hash_key(part.value)));
    }
    assert_true(rank == members->count);
    for (w = parts_walk_back(&ranked, rank); parts_next(&w, &part);)
        assert_true(parts_before_score(&ranked, score_read_order(part.value), part.name) == --rank);
    assert_true(rank == 0);
    return hash;
}

/* Each pending entry has one owner, and there are no others. Returns a hash over the entries. */
static uint64_t seen_pending(const struct parts *any)
{
    struct parts pending = parts_beside(any, RECORD_XPENDING);
    struct parts owners = parts_beside(any, RECORD_XOWNER);
    struct part part, owner;
    uint8_t name[XOWNER_NAME_BYTES];
    uint64_t hash = 0;
    assert_int_equal(parts_count(&owners), parts_count(&pending));
    for (struct parts_walk w = parts_walk(&pending, 0); parts_next(&w, &part);) {
        uint64_t consumer = xconsumer_key(xpending_read(part.value).consumer);
        assert_true(parts_find(&owners, xowner_name(part.name, consumer, name), &owner));
        assert_int_equal(owner.since, part.since);
        hash = hash_mix(hash, hash_mix(hash_key(part.name), consumer));
    }
    return hash;
}

/* What clients see of a key, at a time. */
static uint64_t seen(struct store *s, const char *key, uint64_t wall_ms)
{
    struct record rec;
    struct parts parts;
    struct part part;
    if (!store_get(s, bytes_text(key), wall_ms, &rec))
        return 0;
    uint64_t hash = hash_mix(hash_key(rec.value), rec.expires_ms);
    if (!record_is_collection(&rec))
        return hash_mix(hash, rec.holds);
    assert_true(parts_of(s, &rec, rec.holds, &parts));
    hash = hash_mix(hash, seen_pending(&parts));
    if (rec.holds == RECORD_XENTRY)
        return hash;
    uint64_t rank = 0, last = 0;
    for (struct parts_walk w = parts_walk(&parts, 0); parts_next(&w, &part); rank++) {
        struct part again;
        uint8_t name[POSITION_BYTES];
        hash = hash_mix(hash, hash_mix(hash_key(part.name), hash_key(part.value)));
        uint64_t position = parts_position(parts.kind, part.name);
        if (parts.kind == RECORD_ITEM)
            part.name = bytes_of(memcpy(name, part.name.data, sizeof name), sizeof name);
        assert_true(parts_find(&parts, part.name, &again) && bytes_equal(part.value, again.value));
        bool same = rank > 0 && position == last; /* items that were pushed in the same moment */
        assert_true(!same || parts.kind == RECORD_ITEM);
        assert_true(same || parts_rank(&parts, position) == rank);
        assert_true(position >= last);
        last = position;
    }
    assert_true(rank == parts.count && rank > 0);
    if (parts.kind == RECORD_SCORE)
        hash = hash_mix(hash, seen_ranks(&parts));
    return hash_mix(hash, rec.holds);
}

static void assert_same(struct store *a, struct store *b)
{
    static const char *const KEYS[] = {"k", "key", "other"};
    store_free_removed(a, UINT64_MAX); /* b purges a key when it is read */
    for (uint32_t i = 0; i < 3; i++) {
        for (uint64_t ms = 1; ms < 4000; ms += 499)
            assert_true(seen(a, KEYS[i], ms) == seen(b, KEYS[i], ms));
    }
    store_free_removed(b, UINT64_MAX);
    assert_true(store_digest(a) == store_digest(b));
    assert_true(store_live_count(a) == store_live_count(b));
    assert_true(store_expiring_count(a) == store_expiring_count(b));
    assert_true(store_live_bytes(a) == store_live_bytes(b));
}

static void merge_in_any_order(struct fixture *f, uint64_t rounds)
{
    for (uint64_t round = rounds; round > 0; round--) {
        struct store *first = new_store(f), *second = new_store(f), *copy = new_store(f);
        make_records(f);
        records_merge_all(first, f->records, RECORDS);
        records_shuffle(&f->random, f->records, RECORDS);
        records_merge_all(second, f->records, RECORDS);
        assert_same(first, second);
        records_copy_store(copy, first);
        assert_same(first, copy);
        records_merge_all(second, f->records, RECORDS); /* once more */
        assert_same(first, second);
        store_free(first);
        store_free(second);
        store_free(copy);
    }
    assert_int_equal(f->allocator.live, 0);
}

TEST(store_parts_are_the_same_in_any_order)
{
    struct fixture f;
    open_fixture(&f, __func__);
    merge_in_any_order(&f, unit_rounds(ROUNDS));
}

/* With this seed, a late delete ends all ranks of a key that is also a stream, but not all increments of a member. */
TEST(store_parts_show_a_sorted_set_whose_ranks_have_ended)
{
    struct fixture f = {.short_members = true};
    failing_allocator_init(&f.allocator);
    random_init(&f.random, 1798428960221565455u);
    merge_in_any_order(&f, ROUNDS);
}

TEST(store_parts_are_the_same_whenever_keys_expire)
{
    struct fixture f;
    open_fixture(&f, __func__);
    for (uint64_t round = unit_rounds(ROUNDS); round > 0; round--) {
        struct store *early = new_store(&f), *late = new_store(&f);
        uint64_t now_ms = 0;
        make_records(&f);
        records_merge_all(late, f.records, RECORDS);
        records_shuffle(&f.random, f.records, RECORDS);
        for (uint32_t i = 0; i < RECORDS; i++) {
            assert_true(store_merge(early, &f.records[i], false) > 0);
            now_ms += below(&f, 60);
            store_expire(early, now_ms, 1 + below(&f, 3));
        }
        store_free_removed(early, UINT64_MAX); /* before that, a partition is not swept */
        store_free_removed(late, UINT64_MAX);
        store_expire(early, 4000, UINT64_MAX);
        store_expire(late, 4000, UINT64_MAX);
        assert_same(early, late);
        store_free(early);
        store_free(late);
    }
    assert_int_equal(f.allocator.live, 0);
}

/* Returns how many keys clients see, and adds those with an expiry to *expiring. */
static uint64_t count_seen(struct store *s, uint64_t wall_ms, uint64_t *expiring)
{
    static const char *const KEYS[] = {"k", "key", "other"};
    struct record rec;
    uint64_t count = 0;
    for (uint32_t i = 0; i < 3; i++) {
        bool found = store_get(s, bytes_text(KEYS[i]), wall_ms, &rec);
        count += found;
        *expiring += found && rec.expires_ms != 0;
    }
    return count;
}

/* A store that is built anew from the records has added up its counts and digests in another way. */
static void assert_counted_right(struct fixture *f, struct store *s, uint64_t wall_ms, bool shifted)
{
    struct store *copy = new_store(f);
    uint64_t expiring = 0;
    store_free_removed(s, UINT64_MAX);
    store_expire(s, wall_ms, UINT64_MAX);
    assert_int_equal(store_live_count(s), count_seen(s, wall_ms, &expiring));
    assert_int_equal(store_expiring_count(s), expiring);
    seen(s, "k", wall_ms);
    records_copy_store(copy, s);
    store_free_removed(copy, UINT64_MAX);
    store_expire(copy, wall_ms, UINT64_MAX);
    assert_int_equal(store_digest(s), store_digest(copy));
    /* A shift can make `since` equal to the stamp. A copy then leaves it out. */
    assert_true(shifted || store_live_bytes(s) == store_live_bytes(copy));
    store_free(copy);
}

/* Drops all that tombstone_gc() could, each time with a failing allocation first. */
static void drop_remains(struct fixture *f, struct store *s, const char *key)
{
    struct store_cursor c;
    struct record rec;
    store_cursor_open(&c, s, store_partition(bytes_text(key)));
    for (enum store_remains found;
         (found = store_cursor_next_remains(&c, &rec)) != STORE_NO_MORE;) {
        if (found != STORE_TOMBSTONE)
            continue;
        failing_allocator_arm(&f->allocator, 1);
        int error = store_drop(s, &rec);
        failing_allocator_disarm(&f->allocator);
        if (error != 0)
            assert_int_equal(store_drop(s, &rec), 0);
    }
    store_cursor_close(&c);
}

TEST(store_parts_are_counted_right_after_sweeps_drops_and_shifts)
{
    struct fixture f;
    open_fixture(&f, __func__);
    for (uint64_t round = unit_rounds(ROUNDS); round > 0; round--) {
        struct store *s = new_store(&f);
        uint64_t now_ms = 1 + below(&f, 3000);
        /* So small a shift keeps the order of the records. */
        uint64_t after = stamp_of_wall(2000) + RECORDS;
        struct stamp_shift shift = {.after = after, .by = 30000, .floor = after + 1, .origin = 999};
        make_records(&f);
        records_merge_all(s, f.records, 1 + (uint32_t)below(&f, RECORDS));
        assert_counted_right(&f, s, now_ms, false);
        drop_remains(&f, s, "k");
        assert_counted_right(&f, s, now_ms, false);
        assert_int_equal(store_reserve_shift(s, &shift), 0);
        store_shift(s, &shift);
        assert_counted_right(&f, s, now_ms, true);
        struct record flush = {
            .stamp = stamp_of_wall(9000), .origin = 1, .tombstone = true, .flush = true};
        assert_int_equal(store_merge(s, &flush, false), STORE_MERGED);
        store_free_removed(s, UINT64_MAX);
        assert_int_equal(store_live_count(s) + store_part_count(s) + store_live_bytes(s), 0);
        assert_int_equal(store_tombstone_count(s) + store_tombstone_bytes(s), 0);
        store_free(s);
    }
    assert_int_equal(f.allocator.live, 0);
}

TEST(store_shift_ends_the_keys_that_are_then_older_than_a_flush)
{
    struct stamp_shift shift = {.after = 1600, .by = 1000, .floor = 900, .origin = 9};
    struct record flush = {.stamp = 1002, .origin = 2, .tombstone = true, .flush = true};
    struct fixture f;
    open_fixture(&f, __func__);
    struct store *s = new_store(&f);
    for (uint32_t i = 1; i < 5; i++) {
        struct record rec = {.key = bytes_text(NAMES[i]), .stamp = 2000 + i, .origin = 1};
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
    assert_int_equal(store_merge(s, &flush, false), STORE_MERGED);
    store_free_removed(s, UINT64_MAX);
    assert_int_equal(store_reserve_shift(s, &shift), 0);
    assert_int_equal(store_shift(s, &shift), 4);
    assert_int_equal(store_live_count(s), 3);
    store_free(s);
}

/* The member's oldest increment is another one after the shift. A delete ends this one, and the score changes. */
TEST(store_shift_keeps_one_rank_for_each_member)
{
    static const uint64_t stamps[] = {1500, 2000};
    struct stamp_shift shift = {.after = 1600, .by = 1000, .floor = 900, .origin = 9};
    struct record key = {.key = bytes_text("key"), .stamp = 1200, .origin = 2, .tombstone = true};
    uint8_t sum[RECORD_SHARE_BYTES];
    struct parts members;
    struct fixture f;
    double one = 1;
    open_fixture(&f, __func__);
    struct store *s = new_store(&f);
    memcpy(sum, &one, sizeof sum);
    for (uint32_t i = 0; i < 2; i++) {
        struct record rec = {.key = key.key,
                             .part = bytes_text("m"),
                             .value = bytes_of(sum, sizeof sum),
                             .share = 1 + i,
                             .stamp = stamps[i],
                             .origin = 1 + i,
                             .kind = RECORD_SCORE};
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
    assert_int_equal(store_reserve_shift(s, &shift), 0);
    assert_int_equal(store_shift(s, &shift), 1);
    assert_int_equal(store_merge(s, &key, false), STORE_MERGED);
    store_free_removed(s, UINT64_MAX);
    assert_true(store_get(s, key.key, 1, &key) && parts_of(s, &key, RECORD_SCORE, &members));
    struct parts ranks = parts_by_score(&members);
    assert_int_equal(parts_count(&members), 1);
    assert_int_equal(parts_count(&ranks), 1);
    store_free(s);
}

/* The entry was delivered again ahead of time. After the shift, it has begun no later than its new stamp. */
TEST(store_shift_moves_the_owner_of_a_pending_entry)
{
    struct stamp_shift shift = {.after = 1600, .by = 1000, .floor = 900, .origin = 9};
    struct record rec = {.key = bytes_text("k"),
                         .part = bytes_of(VALUES, XPENDING_NAME_BYTES),
                         .value = bytes_of(VALUES, XPENDING_HEAD_BYTES),
                         .since = 1500,
                         .stamp = 2000,
                         .origin = 1,
                         .kind = RECORD_XPENDING};
    struct fixture f;
    open_fixture(&f, __func__);
    struct store *s = new_store(&f);
    assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    assert_int_equal(store_reserve_shift(s, &shift), 0);
    assert_int_equal(store_shift(s, &shift), 1);
    assert_int_not_equal(seen(s, "k", 1), 0);
    assert_int_equal(store_part_count(s), 1);
    store_free(s);
}

TEST(store_shift_moves_the_time_in_an_expiry_part_unless_it_was_only_repeated)
{
    struct stamp_shift shift = {
        .after = stamp_of_wall(2000), .by = stamp_of_wall(5000), .floor = 1, .origin = 9};
    struct fixture f;
    uint8_t value[EXPIRY_VALUE_BYTES];
    open_fixture(&f, __func__);
    for (int repeated = 0; repeated < 2; repeated++) {
        struct store *s = new_store(&f);
        struct expiry x = {.expires_ms = 9000, .begun = stamp_of_wall(repeated ? 1000 : 7000)};
        struct record rec = {.key = bytes_text("k"),
                             .value = expiry_write(&x, value),
                             .stamp = stamp_of_wall(7000),
                             .since = repeated ? x.begun : 0,
                             .origin = 1,
                             .kind = RECORD_EXPIRY};
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
        assert_int_equal(store_reserve_shift(s, &shift), 0);
        assert_int_equal(store_shift(s, &shift), 1);
        assert_true(store_find_expiry(s, &rec, &x));
        assert_int_equal(x.expires_ms, repeated ? 9000 : 4000);
        assert_true(x.begun <= x.stamp);
        store_free(s);
    }
}

TEST(store_parts_survive_a_lack_of_memory)
{
    struct fixture f;
    open_fixture(&f, __func__);
    for (uint64_t round = unit_rounds(ROUNDS); round > 0; round--) {
        struct store *lucky = new_store(&f), *poor = new_store(&f);
        make_records(&f);
        records_merge_all(lucky, f.records, RECORDS);
        for (uint32_t i = 0; i < RECORDS; i++) {
            for (uint64_t at = 1;; at++) {
                store_free_removed(poor, UINT64_MAX); /* it would change the digest */
                uint64_t digest = store_digest(poor);
                failing_allocator_arm(&f.allocator, at);
                int outcome = store_merge(poor, &f.records[i], false);
                failing_allocator_disarm(&f.allocator);
                if (outcome > 0)
                    break;
                assert_true(store_digest(poor) == digest);
            }
        }
        assert_same(lucky, poor);
        store_free(lucky);
        store_free(poor);
    }
    assert_int_equal(f.allocator.live, 0);
}

/* Everything that is there throughout is visited, whatever else comes and goes. */
TEST(store_cursor_finds_its_place_among_parts_again)
{
    struct fixture f;
    open_fixture(&f, __func__);
    for (uint64_t round = unit_rounds(ROUNDS); round > 0; round--) {
        struct store *s = new_store(&f), *copy = new_store(&f);
        struct store_cursor c;
        struct record rec;
        make_records(&f);
        f.keys = 1;
        for (uint32_t i = 0; i < RECORDS; i++)
            f.records[i].key = bytes_text(f.records[i].flush ? "" : "k");
        records_merge_all(s, f.records, RECORDS);
        for (uint32_t i = 0; i < RECORDS; i++) { /* these belong to another partition */
            if (f.records[i].flush)
                assert_true(store_merge(copy, &f.records[i], false) > 0);
        }
        store_cursor_open(&c, s, store_partition(bytes_text("k")));
        while (store_cursor_next(&c, &rec)) {
            assert_true(store_cursor_pauses(&rec) || store_merge(copy, &rec, false) > 0);
            make_record(&f, 0);
            f.records[0].stamp += below(&f, 4000) << STAMP_COUNTER_BITS;
            if (below(&f, 2) == 0) {
                assert_true(store_merge(s, &f.records[0], false) > 0);
                assert_true(store_merge(copy, &f.records[0], false) > 0);
            }
        }
        store_cursor_close(&c);
        assert_same(s, copy);
        store_free(s);
        store_free(copy);
    }
    assert_int_equal(f.allocator.live, 0);
}

/* The positions of items that were pushed at once differ only in their last bits. */
TEST(store_cursor_misses_no_item_when_others_are_removed)
{
    enum { ITEMS = 40 };
    struct fixture f;
    uint8_t position[POSITION_BYTES];
    open_fixture(&f, __func__);
    for (uint64_t removed = 1; removed <= ITEMS; removed++) {
        struct store *s = new_store(&f);
        struct store_cursor c;
        struct record rec = {.key = bytes_text("l"), .origin = 1, .kind = RECORD_ITEM}, found;
        for (rec.stamp = 1; rec.stamp <= ITEMS; rec.stamp++) {
            rec.part = position_of_push(POSITION_RIGHT, rec.stamp, 1, position);
            assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
        }
        store_cursor_open(&c, s, store_partition(rec.key));
        for (uint64_t i = 1; i <= ITEMS; i++) {
            assert_true(store_cursor_next(&c, &found));
            assert_int_equal(found.stamp, i);
            if (i != removed)
                continue;
            rec.tombstone = true;
            rec.part = position_of_push(POSITION_RIGHT, removed, 1, position);
            assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
        }
        store_cursor_close(&c);
        store_free(s);
    }
}

/* Otherwise a restored list would have its items twice. Keys that are added make others move. */
TEST(store_cursor_visits_no_key_twice_in_a_row)
{
    enum { KEYS = 120 };
    struct fixture f;
    char keys[KEYS][16];
    uint8_t position[POSITION_BYTES];
    open_fixture(&f, __func__);
    records_keys_of_partition(9, keys, KEYS);
    for (uint32_t count = 1; count < KEYS; count++) {
        struct store *s = new_store(&f);
        struct store_cursor c;
        struct record rec = {.origin = 1, .stamp = 1, .kind = RECORD_ITEM}, found;
        uint64_t before = 0;
        rec.part = position_of_push(POSITION_RIGHT, 1, 1, position);
        for (uint32_t i = 0; i < count; i++) {
            rec.key = bytes_text(keys[i]);
            assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
        }
        store_cursor_open(&c, s, 9);
        for (uint32_t i = count; store_cursor_next(&c, &found);) {
            assert_true(hash_key(found.key) != before);
            before = hash_key(found.key);
            for (uint32_t end = i + 20; i < end && i < KEYS; i++) {
                rec.key = bytes_text(keys[i]);
                assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
            }
        }
        store_cursor_close(&c);
        store_free(s);
    }
}

/* Also if a chunk has more keys than may be removed at once. */
TEST(store_frees_what_a_flush_has_ended)
{
    struct fixture f;
    char keys[8][16];
    open_fixture(&f, __func__);
    struct store *s = new_store(&f);
    uint64_t empty = store_memory_bytes(s);
    records_keys_of_partition(9, keys, 8);
    for (uint32_t i = 0; i < 8; i++) {
        struct record rec = {.key = bytes_text(keys[i]), .origin = 1, .stamp = i + 1};
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
    struct record flush = {.origin = 1, .stamp = 100, .tombstone = true, .flush = true};
    assert_int_equal(store_merge(s, &flush, false), STORE_MERGED);
    while (store_free_removed(s, 5))
        ;
    assert_int_equal(store_memory_bytes(s), empty);
    store_free(s);
}

#define FLUSHED_KEYS 200u

/* Returns a store in which a flush has just ended many keys of partition 9. */
static struct store *new_flushed_store(struct fixture *f, char (*keys)[16])
{
    struct store *s = new_store(f);
    records_keys_of_partition(9, keys, FLUSHED_KEYS);
    for (uint32_t i = 0; i < FLUSHED_KEYS; i++) {
        struct record rec = {.key = bytes_text(keys[i]), .origin = 1, .stamp = i + 1};
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
    struct record flush = {
        .origin = 1, .stamp = FLUSHED_KEYS + 1, .tombstone = true, .flush = true};
    assert_int_equal(store_merge(s, &flush, false), STORE_MERGED);
    return s;
}

/* With 10 million keys, freeing a whole partition takes milliseconds, and a pipeline can use all partitions. */
TEST(store_purges_few_keys_at_once_after_a_flush)
{
    struct fixture f;
    struct record rec;
    struct store_cursor c;
    char keys[FLUSHED_KEYS][16];
    open_fixture(&f, __func__);
    struct store *s = new_flushed_store(&f, keys);
    assert_false(store_get(s, bytes_text(keys[0]), 1, &rec));
    assert_int_equal(store_flushed_keys(s, 9), FLUSHED_KEYS - 1);
    store_cursor_open(&c, s, 9);
    assert_false(store_cursor_next(&c, &rec));
    store_cursor_close(&c);
    assert_int_equal(store_flushed_keys(s, 9), FLUSHED_KEYS - 1);
    assert_true(store_free_removed(s, 10));
    assert_int_equal(store_flushed_keys(s, 9), FLUSHED_KEYS - 11);
    store_free(s);
}

/* Keys of another database use up each step. */
TEST(store_purges_all_partitions_although_flushes_keep_coming)
{
    struct fixture f;
    char keys[FLUSHED_KEYS][16], name[16];
    open_fixture(&f, __func__);
    struct store *s = new_flushed_store(&f, keys);
    for (uint32_t stamp = 1000, kept = 0; kept < 20; stamp++) {
        struct record rec = {.origin = 1, .stamp = stamp, .database = 1};
        rec.key = bytes_of(name, (size_t)snprintf(name, sizeof name, "%u", stamp));
        if (store_partition_in(1, rec.key) < 9)
            kept += store_merge(s, &rec, false) == STORE_MERGED;
    }
    uint64_t full = store_memory_bytes(s);
    for (uint32_t i = 0; i < FLUSHED_KEYS; i++) {
        struct record flush = {.origin = 1, .stamp = 100000 + i, .tombstone = true, .flush = true};
        assert_int_equal(store_merge(s, &flush, false), STORE_MERGED);
        store_free_removed(s, 10);
    }
    assert_true(store_memory_bytes(s) < full / 2);
    store_free(s);
}

TEST(store_never_counts_less_than_no_keys_after_a_late_flush)
{
    struct fixture f;
    struct record rec = {.key = bytes_text("k"), .origin = 1, .stamp = 2, .expires_ms = 9};
    struct record flush = {.origin = 2, .stamp = 1, .tombstone = true, .flush = true};
    struct record gone = {.key = rec.key, .origin = 1, .stamp = 3, .tombstone = true};
    open_fixture(&f, __func__);
    struct store *s = new_store(&f);
    records_merge_all(s, (struct record[]){rec, flush, gone}, 3);
    assert_true(store_live_count(s) == 0 && store_expiring_count(s) == 0);
    assert_true(store_database(s, 0).live == 0 && store_database(s, 0).expiring == 0);
    store_free(s);
}

TEST(store_keeps_what_is_written_while_a_flush_is_purged)
{
    struct fixture f;
    char keys[FLUSHED_KEYS][16];
    open_fixture(&f, __func__);
    struct store *s = new_flushed_store(&f, keys);
    for (uint32_t i = 0; i < FLUSHED_KEYS; i += 2) {
        struct record rec = {.key = bytes_text(keys[i]), .origin = 1, .stamp = 1000 + i};
        rec.kind = i % 4 == 0 ? RECORD_FIELD : RECORD_KEY;
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
        store_free_removed(s, i % 3);
    }
    store_free_removed(s, UINT64_MAX);
    for (uint32_t i = 0; i < FLUSHED_KEYS; i++)
        assert_int_equal(seen(s, keys[i], 1) != 0, i % 2 == 0);
    assert_int_equal(store_live_count(s), FLUSHED_KEYS / 2);
    store_free(s);
}

/* A snapshot misses the keys that the flush has removed. So it must have the flush. */
TEST(store_cursors_over_all_partitions_find_a_flush_that_has_come_meanwhile)
{
    struct fixture f;
    struct record rec,
        flush = {.origin = 1, .stamp = 100, .database = 3, .tombstone = true, .flush = true};
    uint32_t found = 0;
    open_fixture(&f, __func__);
    struct store *s = new_store(&f);
    for (uint32_t p = 0; p < STORE_PARTITIONS; p++) {
        struct store_cursor c;
        store_cursor_open(&c, s, p);
        if (p == STORE_PARTITIONS - 1)
            assert_int_equal(store_merge(s, &flush, false), STORE_MERGED);
        for (; store_cursor_next(&c, &rec); found++)
            assert_true(rec.database == 3 && rec.stamp == 100 && rec.key.size == 0);
        store_cursor_close(&c);
    }
    assert_int_equal(found, 1);
    store_free(s);
}

/* They are all in the partition of their key. */
TEST(store_frees_the_tombstones_of_many_parts_in_steps)
{
    struct fixture f;
    char name[16];
    open_fixture(&f, __func__);
    struct store *s = new_store(&f);
    for (uint32_t i = 0; i < 1000; i++) {
        struct record rec = {
            .key = bytes_text("k"), .origin = 1, .stamp = i + 1, .tombstone = true};
        rec.kind = RECORD_FIELD;
        rec.part = bytes_of(name, (size_t)snprintf(name, sizeof name, "%u", i));
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
    struct record flush = {.origin = 1, .stamp = 900, .tombstone = true, .flush = true};
    assert_int_equal(store_merge(s, &flush, false), STORE_MERGED);
    unsigned steps = 0;
    for (; store_free_removed(s, 100); steps++)
        assert_in_range(store_tombstone_count(s), 100, 1000 - 50 * steps);
    assert_in_range(steps, 6, 10);
    assert_int_equal(store_tombstone_count(s), 101);
    store_free(s);
    assert_int_equal(f.allocator.live, 0);
}

#define MANY 30000u

/* Enough fields for a tree of several levels. */
TEST(store_parts_can_be_many)
{
    struct fixture f;
    char name[16];
    open_fixture(&f, __func__);
    struct store *s = new_store(&f);
    struct record rec = {.key = bytes_text("k"), .origin = 1, .kind = RECORD_FIELD}, found;
    struct parts parts;
    struct part part;
    for (uint32_t i = 0; i < MANY; i++) {
        rec.part = rec.value = bytes_of(name, (size_t)snprintf(name, sizeof name, "%u", i));
        rec.stamp = i + 1;
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
    assert_true(store_get(s, rec.key, 1, &found));
    assert_true(parts_of(s, &found, RECORD_FIELD, &parts));
    assert_int_equal(parts.count, MANY);
    for (uint32_t i = 0; i < MANY; i += 7) {
        assert_true(parts_find(&parts, bytes_of(name, (size_t)snprintf(name, sizeof name, "%u", i)),
                               &part));
        assert_true(bytes_equal(part.name, part.value));
        assert_true(parts_rank(&parts, parts_position(parts.kind, part.name)) < MANY);
    }
    /* A delete in the middle of the writes ends what is older. */
    rec = (struct record){.key = rec.key, .origin = 2, .stamp = MANY / 2, .tombstone = true};
    assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    assert_true(store_get(s, rec.key, 1, &found));
    assert_true(parts_of(s, &found, RECORD_FIELD, &parts));
    assert_int_equal(parts.count, MANY - MANY / 2 + 1);
    rec.stamp = MANY + 1;
    assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    assert_false(store_get(s, rec.key, 1, &found));
    store_free(s);
    assert_int_equal(f.allocator.live, 0);
}

/* The tombstone of an item finds it by its position, so this must stay. */
TEST(store_shift_keeps_the_positions_of_items)
{
    enum { ITEMS = 200 };
    struct fixture f;
    open_fixture(&f, __func__);
    struct store *s = new_store(&f);
    uint8_t positions[ITEMS][POSITION_BYTES];
    struct stamp_shift shift = {.after = 50, .by = 1000, .floor = 40, .origin = 9};
    for (uint32_t i = 0; i < ITEMS; i++) {
        struct record rec = {
            .key = bytes_text("list"), .stamp = 2000 + i, .origin = 1 + i % 3, .kind = RECORD_ITEM};
        rec.part = position_of_push(i % 2 == 0 ? POSITION_LEFT : POSITION_RIGHT, rec.stamp,
                                    rec.origin, positions[i]);
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
    assert_int_equal(store_reserve_shift(s, &shift), 0);
    assert_int_equal(store_shift(s, &shift), ITEMS);
    for (uint32_t i = 0; i < ITEMS; i++) {
        struct record gone = {.key = bytes_text("list"),
                              .part = bytes_of(positions[i], POSITION_BYTES),
                              .stamp = 3000 + i,
                              .origin = 1,
                              .kind = RECORD_ITEM,
                              .tombstone = true};
        assert_true(store_part_count(s) == ITEMS - i);
        assert_true(store_has_live(s, &gone));
        assert_int_equal(store_merge(s, &gone, false), STORE_MERGED);
    }
    assert_true(store_part_count(s) == 0);
    store_free(s);
    assert_int_equal(f.allocator.live, 0);
}

/* Until then, the fields seemed newer than a delete by a right clock. */
TEST(store_shift_ends_the_parts_that_are_then_older_than_a_delete)
{
    static const uint8_t kinds[] = {RECORD_FIELD, RECORD_SCORE};
    struct stamp_shift shift = {.after = 1600, .by = 1000, .floor = 900, .origin = 9};
    struct record gone = {.stamp = 1002, .origin = 2, .tombstone = true};
    struct fixture f;
    open_fixture(&f, __func__);
    for (size_t k = 0; k < sizeof kinds; k++) {
        struct store *s = new_store(&f);
        gone.key = bytes_text("key");
        for (uint32_t i = 0; i < 5; i++) {
            struct record rec = {.key = gone.key,
                                 .part = bytes_text(NAMES[i]),
                                 .value = bytes_text("1"),
                                 .stamp = 2000 + i,
                                 .origin = 1,
                                 .kind = kinds[k]};
            assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
        }
        assert_int_equal(store_merge(s, &gone, false), STORE_MERGED);
        assert_int_equal(store_part_count(s), 5);
        assert_int_equal(store_reserve_shift(s, &shift), 0);
        assert_int_equal(store_shift(s, &shift), 5);
        assert_int_equal(store_part_count(s), 3);
        store_free(s);
    }
    assert_int_equal(f.allocator.live, 0);
}

/* The delete ends the scores, and leaves the increments that came after it, in some pages of a large tree. */
TEST(store_ranks_members_anew_of_which_a_late_delete_leaves_a_part)
{
    const uint32_t members = 6000, each = 150;
    struct fixture f;
    struct parts set;
    struct record key = {.key = bytes_text("z"), .stamp = 10000, .origin = 2, .tombstone = true};
    open_fixture(&f, __func__);
    struct store *s = new_store(&f);
    for (uint32_t i = 0; i < members; i++) {
        uint8_t score[SCORE_BYTES];
        struct record rec = {.key = key.key,
                             .part = bytes_of(&i, sizeof i),
                             .value = score_write(1000.0 - i, score),
                             .stamp = 1 + i,
                             .origin = 1,
                             .kind = RECORD_SCORE};
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
        double added = i;
        rec.value = bytes_of(&added, sizeof added);
        rec.stamp += key.stamp;
        rec.share = 7;
        if (i % each == 0)
            assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
    assert_int_equal(store_merge(s, &key, false), STORE_MERGED);
    assert_true(store_get_in(s, 0, bytes_text("z"), 0, &key));
    assert_true(parts_of(s, &key, RECORD_SCORE, &set));
    assert_int_equal(parts_count(&set), members / each);
    seen_ranks(&set);
    store_free(s);
    assert_int_equal(f.allocator.live, 0);
}

/* All tombstones of a key are in one table, which is gone with the last of them. */
TEST(store_flush_removes_the_tombstones_of_a_long_queue)
{
    enum { ITEMS = 500000 }; /* with fewer, it was luck whether reading behind the table did harm */
    struct fixture f;
    unit_skip_in_valgrind();
    open_fixture(&f, __func__);
    struct store *s = new_store(&f);
    for (uint32_t i = 0; i < ITEMS; i++) {
        uint8_t position[POSITION_BYTES];
        struct record rec = {.key = bytes_text("queue"),
                             .part = position_of_push(POSITION_RIGHT, i + 1, 1, position),
                             .stamp = ITEMS + i,
                             .origin = 1,
                             .kind = RECORD_ITEM,
                             .tombstone = true};
        assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
    struct record flush = {.stamp = 3 * ITEMS, .origin = 1, .tombstone = true, .flush = true};
    assert_int_equal(store_merge(s, &flush, false), STORE_MERGED);
    while (store_free_removed(s, 1000))
        ;
    assert_true(store_tombstone_count(s) == 0);
    store_free(s);
    assert_int_equal(f.allocator.live, 0);
}
