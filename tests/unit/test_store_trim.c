/* While a late delete is trimmed in steps, a key shows the same as if the delete had come first. */
#include "failing_allocator.h"
#include "records.h"
#include "unit.h"

#include "kv/base/random.h"
#include "kv/data/parts.h"
#include "kv/data/score.h"

#define ROUNDS    60u
#define PARTS_MAX 900u /* records */
#define TIME_MS   1000u

/* What ends the older parts. */
enum ending { BY_DELETE, BY_FLUSH, BY_EXPIRY, ENDINGS };

struct written {
    struct record rec;
    uint8_t name[RECORDS_LONG_NAME_BYTES], value[EXPIRY_VALUE_BYTES];
};

struct fixture {
    struct failing_allocator allocator;
    struct random random;
    uint8_t kind; /* of most parts */
    uint32_t names, name_bytes, count;
    uint32_t shares; /* of four parts, so many are increments */
    bool has_long_names; /* from records_long_name() */
    bool has_expiries; /* some parts are expiries that have not passed */
    struct written *parts; /* owned */
    struct record end; /* the delete, or one that does the same as the flush or the expiry */
};

static const char KEY[] = "key";

static int set_up(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof *f);
    failing_allocator_init(&f->allocator);
    f->parts = calloc(PARTS_MAX, sizeof *f->parts);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(f->allocator.live, 0);
    free(f->parts);
    free(f);
    return 0;
}

static uint64_t below(struct fixture *f, uint64_t end)
{
    return random_below(&f->random, end);
}

static struct store *new_store(struct fixture *f)
{
    struct store *s = store_new(&f->allocator.allocator, 1);
    assert_non_null(s);
    return s;
}

/* Makes one more record of a part. */
static const struct record *next_part(struct fixture *f)
{
    struct written *w = &f->parts[f->count++];
    struct record *rec = &w->rec;
    *rec = (struct record){.key = bytes_text(KEY),
                           .part = bytes_of(w->name, f->name_bytes),
                           .stamp = stamp_of_wall(1 + below(f, TIME_MS)) + f->count,
                           .origin = 1 + below(f, 3),
                           .kind = below(f, 50) == 0 ? RECORD_FIELD : f->kind};
    memset(w->name, 0, sizeof w->name);
    put_u16(w->name, (uint16_t)below(f, f->names));
    if (f->has_long_names)
        rec->part = records_long_name(get_u16(w->name), w->name);
    if (f->has_expiries && below(f, 300) == 0) {
        rec->kind = RECORD_EXPIRY;
        rec->part.size = 0;
        rec->value =
            expiry_write(&(struct expiry){.expires_ms = 10 * TIME_MS + f->count}, w->value);
    } else if ((rec->kind == RECORD_FIELD || rec->kind == RECORD_SCORE) &&
               below(f, 4) < f->shares) {
        double score = (double)below(f, 3) / 10;
        put_u64(w->value, 1 + below(f, 9));
        if (rec->kind == RECORD_SCORE)
            memcpy(w->value, &score, sizeof score);
        rec->value = bytes_of(w->value, RECORD_SHARE_BYTES);
        rec->share = 101 + 2 * below(f, 3);
        rec->since = 1 + below(f, rec->stamp);
    } else if (below(f, 8) == 0) {
        rec->tombstone = true;
    } else if (rec->kind == RECORD_SCORE) {
        rec->value = score_write((double)below(f, 3) / 10, w->value);
    } else if (rec->kind != RECORD_MEMBER) {
        rec->value = bytes_text("7");
    }
    return rec;
}

static void merge(struct store *s, const struct record *rec)
{
    assert_true(store_merge(s, rec, false) > 0);
}

/* Returns a store with all records, in which nothing was ever trimmed. */
static struct store *new_model(struct fixture *f)
{
    struct store *s = new_store(f);
    merge(s, &f->end);
    for (uint32_t i = 0; i < f->count; i++)
        merge(s, &f->parts[i].rec);
    return s;
}

static void end_late(struct fixture *f, struct store *s, enum ending ending)
{
    uint64_t ms = stamp_wall_ms(f->end.stamp) + 1 + below(f, TIME_MS / 2 + 10);
    f->end = (struct record){
        .key = bytes_text(KEY), .stamp = stamp_of_wall(ms), .origin = 9, .tombstone = true};
    struct record rec = f->end;
    rec.flush = ending == BY_FLUSH;
    if (rec.flush)
        rec.key.size = 0;
    if (ending == BY_EXPIRY) {
        struct record old;
        rec.since = store_find(s, rec.key, &old) && old.stamp != 0 ? record_since(&old) : 1;
        rec.expires_ms = ms;
    }
    merge(s, &rec);
    if (ending == BY_EXPIRY && store_parts_newest(s, &rec) != 0) {
        store_expire(s, ms, UINT64_MAX);
        (void)store_drop(s, &rec);
    }
}

/* Returns a hash over the living records of parts that a cursor finds. */
static uint64_t visited(struct store *s)
{
    struct store_cursor c;
    struct record rec;
    uint64_t sum = 0;
    store_cursor_open(&c, s, store_partition(bytes_text(KEY)));
    while (store_cursor_next(&c, &rec)) {
        if (!rec.tombstone && rec.kind != RECORD_KEY)
            sum += hash_mix(hash_mix(record_identity(&rec), rec.stamp), hash_key(rec.value));
    }
    store_cursor_close(&c);
    return sum;
}

static void assert_same_part(struct store *const s[2], const struct record *rec)
{
    struct parts parts[2];
    struct part part[2];
    struct record share[2];
    bool fits[2], found[2], shared[2];
    for (int i = 0; i < 2; i++) {
        parts[i] = (struct parts){.store = s[i], .kind = rec->kind, .by_name = true};
        shared[i] = store_find_share(s[i], rec, &share[i]);
        fits[i] = parts_use(&parts[i], 0, rec->key, 1);
        found[i] = parts_find(&parts[i], rec->part, &part[i]);
    }
    assert_true(fits[0] == fits[1] && found[0] == found[1] && shared[0] == shared[1]);
    assert_true(!found[0] || bytes_equal(part[0].value, part[1].value));
    assert_true(store_has_live(s[0], rec) == store_has_live(s[1], rec));
}

/* Returns a hash over all parts in their order; for a sorted set, that of the scores. */
static uint64_t listed(struct store *s)
{
    struct record key;
    struct parts parts;
    struct part part;
    if (!store_get(s, bytes_text(KEY), 1, &key))
        return 0;
    assert_true(parts_of(s, &key, key.holds, &parts));
    uint64_t hash = hash_mix(hash_mix(key.holds, parts.count), key.expires_ms);
    if (key.holds == RECORD_SCORE)
        parts = parts_by_score(&parts);
    for (struct parts_walk w = parts_walk(&parts, 0); parts_next(&w, &part);)
        hash = hash_mix(hash, hash_mix(hash_key(part.name), hash_key(part.value)));
    return hash;
}

/* Merges a record, and trims a little. Memory may run out in each. */
static void go_on(struct fixture *f, struct store *s)
{
    const struct record *rec = next_part(f);
    if (record_since(rec) < f->end.stamp) { /* after an expiry, the vector keeps these out */
        f->count--;
        return;
    }
    failing_allocator_arm(&f->allocator, below(f, 6));
    if (below(f, 8) == 0)
        store_free_removed(s, 1);
    int outcome = store_merge(s, rec, false);
    failing_allocator_disarm(&f->allocator);
    if (outcome < 0)
        merge(s, rec);
}

/* Returns true if the key was still being trimmed at the end. */
static bool check_round(struct fixture *f, enum ending ending)
{
    struct store *s = new_store(f);
    while (f->count < PARTS_MAX - 100)
        merge(s, next_part(f));
    for (uint64_t ends = 1 + below(f, 2); ends > 0; ends--) {
        end_late(f, s, ending);
        for (uint64_t i = below(f, 50); i > 0; i--)
            go_on(f, s);
    }
    struct store *model = new_model(f);
    assert_true(visited(s) == visited(model));
    for (uint32_t i = 0; i < f->count; i += 3) {
        if (f->parts[i].rec.kind != RECORD_EXPIRY)
            assert_same_part((struct store *[]){s, model}, &f->parts[i].rec);
    }
    bool trimmed = store_is_trimming(s);
    assert_true(!trimmed || store_digest(s) != store_digest(model));
    for (bool more = below(f, 2) == 0; more;)
        more = store_free_removed(s, 8);
    assert_true(listed(s) == listed(model));
    store_free_removed(s, UINT64_MAX);
    assert_true(store_digest(s) == store_digest(model));
    assert_int_equal(store_part_count(s), store_part_count(model));
    assert_int_equal(store_live_count(s), store_live_count(model));
    assert_int_equal(store_expiring_count(s), store_expiring_count(model));
    assert_int_equal(store_live_bytes(s), store_live_bytes(model));
    store_free(s);
    store_free(model);
    return trimmed;
}

FIXTURE_TEST(store_trim_shows_what_an_early_delete_would_leave)
{
    static const uint8_t kinds[] = {RECORD_FIELD, RECORD_MEMBER, RECORD_SCORE, RECORD_SCORE};
    struct fixture *f = *state;
    uint64_t rounds = unit_rounds(ROUNDS), trimmed = 0;
    random_init(&f->random, unit_seed(__func__));
    for (uint64_t round = 0; round < rounds; round++) {
        f->kind = kinds[below(f, sizeof kinds)];
        f->names = 1 + (uint32_t)below(f, 1u << (3 + below(f, 9)));
        f->name_bytes = below(f, 2) == 0 ? 8 : 300;
        f->has_long_names = f->kind == RECORD_SCORE && round % 2 == 0;
        f->shares = (uint32_t)below(f, 5);
        f->has_expiries = round % ENDINGS != BY_EXPIRY;
        f->count = 0;
        f->end.stamp = 0;
        trimmed += check_round(f, (enum ending)(round % ENDINGS));
    }
    assert_true(trimmed > 0 || rounds < ROUNDS);
}

#define COUNTED 200u

/* Gives each member a score before the delete, and an increment after it. So the trim must rank each one anew. */
static struct store *new_store_with_counted_members(struct fixture *f)
{
    struct store *s = new_store(f);
    const double increment = 0.5;
    f->end = (struct record){.key = bytes_text(KEY), .stamp = 1000, .origin = 9, .tombstone = true};
    for (f->count = 0; f->count < 2 * COUNTED; f->count++) {
        struct written *w = &f->parts[f->count];
        put_u64(w->name, f->count / 2);
        w->rec = (struct record){.key = f->end.key,
                                 .part = bytes_of(w->name, 8),
                                 .value = score_write(1000 + f->count, w->value),
                                 .stamp = 2 + f->count,
                                 .origin = 1,
                                 .kind = RECORD_SCORE};
        if (f->count % 2 == 1) {
            w->rec.value =
                bytes_of(memcpy(w->value, &increment, sizeof increment), RECORD_SHARE_BYTES);
            w->rec.stamp += f->end.stamp;
            w->rec.share = 101;
        }
        merge(s, &w->rec);
    }
    merge(s, &f->end);
    assert_true(store_is_trimming(s));
    return s;
}

static void assert_ends_as_the_model(struct fixture *f, struct store *s)
{
    struct store *model = new_model(f);
    store_free_removed(s, UINT64_MAX);
    assert_true(listed(s) == listed(model));
    assert_true(store_digest(s) == store_digest(model));
    store_free(s);
    store_free(model);
}

FIXTURE_TEST(store_trim_loses_no_member_whichever_allocation_of_a_rank_fails)
{
    struct fixture *f = *state;
    bool has_failed = true;
    for (uint64_t n = 1; has_failed; n++) {
        struct store *s = new_store_with_counted_members(f);
        failing_allocator_arm(&f->allocator, n);
        store_free_removed(s, UINT64_MAX);
        has_failed = failing_allocator_disarm(&f->allocator);
        assert_true(has_failed || n > 1);
        assert_ends_as_the_model(f, s);
    }
}

FIXTURE_TEST(store_trim_refuses_a_merge_whose_member_it_cannot_rank)
{
    struct fixture *f = *state;
    struct store *s = new_store_with_counted_members(f);
    uint32_t refusals = 0;
    for (uint32_t i = 0; i < 2 * COUNTED; i += 2) {
        failing_allocator_arm(&f->allocator, 1);
        int outcome = store_merge(s, &f->parts[i + 1].rec, false);
        failing_allocator_disarm(&f->allocator);
        refusals += outcome < 0;
    }
    assert_ends_as_the_model(f, s);
    assert_true(refusals > 0);
}

/* --- the size of steps --------------------------------------------------------------------- */

#define MANY       20000u
#define PAGE_PARTS 64u /* at most, of those below */

/* Returns a store whose hash has MANY increments, and the delete that ends all but one in `each`. All were changed after
 * it, so every page must be looked at. */
static struct store *new_trimmed_store(struct fixture *f, uint32_t each)
{
    struct store *s = new_store(f);
    struct record rec = {.key = bytes_text(KEY), .stamp = 2, .origin = 2, .tombstone = true};
    for (uint32_t i = 1; i <= MANY; i++) {
        merge(s, &(struct record){.key = rec.key,
                                  .part = bytes_of(&i, sizeof i),
                                  .value = bytes_of("\1\0\0\0\0\0\0", RECORD_SHARE_BYTES),
                                  .stamp = 2 + i,
                                  .since = i % each == 0 ? 0 : 1,
                                  .origin = 1,
                                  .share = 7,
                                  .kind = RECORD_FIELD});
    }
    merge(s, &rec);
    return s;
}

FIXTURE_TEST(store_trim_goes_in_steps_and_gives_the_memory_back)
{
    struct store *s = new_trimmed_store(*state, 20);
    uint64_t left = MANY, full = store_memory_bytes(s);
    for (; store_is_trimming(s); store_free_removed(s, 1)) {
        assert_in_range(left - store_part_count(s), 0, PAGE_PARTS);
        left = store_part_count(s);
    }
    assert_int_equal(store_part_count(s), MANY / 20);
    store_free_removed(s, UINT64_MAX);
    assert_in_range(store_memory_bytes(s), 0, full / 5);
    store_free(s);
}

FIXTURE_TEST(store_trim_makes_a_cursor_pause_among_parts_that_have_ended)
{
    struct store *s = new_trimmed_store(*state, MANY + 1);
    struct store_cursor c;
    struct record rec;
    uint32_t pauses = 0;
    store_cursor_open_parts(&c, s, 0, bytes_text(KEY), 0);
    for (; store_cursor_next_part(&c, &rec); pauses++)
        assert_true(store_cursor_pauses(&rec));
    assert_in_range(pauses, MANY / PAGE_PARTS, MANY);
    store_cursor_close(&c);
    store_free(s);
}

/* Until it has found a part that stays, it is not clear whether the key exists. */
FIXTURE_TEST(store_trim_lets_readers_by_name_wait_only_for_a_part_that_stays)
{
    struct store *none = new_trimmed_store(*state, MANY + 1), *all = new_trimmed_store(*state, 2);
    assert_true(store_key_waits(none, 0, bytes_text(KEY), true));
    assert_in_range(store_part_count(none), MANY - PAGE_PARTS, MANY);
    while (store_key_waits(all, 0, bytes_text(KEY), true))
        ;
    assert_in_range(store_part_count(all), MANY - 10 * PAGE_PARTS, MANY);
    assert_true(store_key_waits(all, 0, bytes_text(KEY), false));
    store_free(none);
    store_free(all);
}
