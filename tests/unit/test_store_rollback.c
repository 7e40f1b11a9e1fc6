/* A store that has rolled merges back is like a twin that never saw them. */
#include "failing_allocator.h"
#include "records.h"
#include "unit.h"

#include "kv/base/buffer.h"
#include "kv/data/parts.h"
#include "kv/data/score.h"

#include <errno.h>

#define ROUNDS    40u
#define TURNS     30u
#define KEYS      150u /* in one partition, so that its chunks split */
#define PARTITION 7u
#define SPANS_MAX 5u
#define CURSORS   6u
#define PUSHES    256u

/* All from which the next steps follow. A copy makes the same steps again. */
struct script {
    struct random random;
    uint64_t steps;
    uint8_t pushed[PUSHES][POSITION_BYTES];
};

struct fixture {
    struct failing_allocator allocator;
    struct random random;
    struct store *store, *twin;
    struct script script;
    char keys[KEYS][16];
    uint32_t key_count, names, deletes; /* of this round. One of so many records is that of a key */
    uint64_t rollbacks, while_trimming, while_purging, repeated, lost;
};

static int set_up(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof *f);
    failing_allocator_init(&f->allocator);
    records_keys_of_partition(PARTITION, f->keys, KEYS);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(f->allocator.live, 0);
    free(f);
    return 0;
}

static uint64_t below(struct fixture *f, uint64_t end)
{
    return random_below(&f->random, end);
}

static uint64_t pick(struct script *c, uint64_t end)
{
    return random_below(&c->random, end);
}

/* --- random steps -------------------------------------------------------------------------- */

struct written {
    struct record rec;
    uint8_t name[RECORDS_LONG_NAME_BYTES], value[3000];
};

static uint64_t now_ms(const struct script *c)
{
    return 1000 + c->steps;
}

static struct bytes some_value(struct script *c, struct written *w)
{
    size_t size = pick(c, 30) == 0 ? pick(c, sizeof w->value) : pick(c, 4);
    memset(w->value, (int)('1' + pick(c, 9)), size);
    return bytes_of(w->value, size);
}

static void name_part(struct fixture *f, struct script *c, struct written *w)
{
    struct record *rec = &w->rec;
    uint64_t name = pick(c, f->names);
    memset(w->name, 0, sizeof w->name);
    put_u16(w->name + name % 2 * 8, (uint16_t)name); /* half of them have the same order */
    rec->part = bytes_of(w->name, name % 50 == 49 ? 300 : POSITION_BYTES + 2);
    if (rec->kind == RECORD_SCORE && f->names % 2 == 0 && name % 4 != 3)
        rec->part = records_long_name((uint32_t)name, w->name);
    if (rec->kind == RECORD_COUNT || rec->kind == RECORD_EXPIRY)
        rec->part.size = 0;
    if (rec->kind == RECORD_XPENDING)
        rec->part.size = XPENDING_NAME_BYTES;
    if (rec->kind == RECORD_XENTRY)
        rec->part.size = XID_BYTES;
    if (rec->kind != RECORD_ITEM || name % 4 == 3)
        return;
    uint8_t *pushed = c->pushed[name % PUSHES];
    if (!rec->tombstone)
        position_of_push(name % 2 ? POSITION_LEFT : POSITION_RIGHT, rec->stamp, rec->origin,
                         pushed);
    rec->part = bytes_of(pushed, POSITION_BYTES);
}

static void make_part(struct fixture *f, struct script *c, struct written *w, uint8_t kind)
{
    struct record *rec = &w->rec;
    double score = (double)pick(c, 30) / 10;
    rec->kind = kind;
    name_part(f, c, w);
    if (kind == RECORD_COUNT || (record_kinds[kind].merge != KIND_NEWEST_WINS && pick(c, 3) == 0)) {
        rec->share = 101 + 2 * pick(c, 3);
        put_u64(w->value, (pick(c, 9) - 3) << pick(c, 2) * pick(c, 60));
        if (kind == RECORD_SCORE)
            memcpy(w->value, &score, sizeof score);
        rec->value = bytes_of(w->value, RECORD_SHARE_BYTES);
    } else if (kind == RECORD_EXPIRY) {
        uint64_t ms = pick(c, 5) == 0 ? 0 : now_ms(c) + pick(c, 2000);
        rec->value = expiry_write(&(struct expiry){.expires_ms = ms}, w->value);
    } else if (kind == RECORD_SCORE) {
        rec->value = score_write(score, w->value);
    } else if (kind == RECORD_XPENDING) {
        memset(w->value, 0, XPENDING_HEAD_BYTES + 2);
        rec->value = bytes_of(w->value, XPENDING_HEAD_BYTES + pick(c, 3)); /* three consumers */
    } else if (kind == RECORD_XENTRY && pick(c, 4) != 0) {
        memcpy(w->value, (uint8_t[]){1, (uint8_t)pick(c, 3), 1, (uint8_t)pick(c, 9)}, 4);
        rec->value = bytes_of(w->value, 4); /* one field, whose name others share */
    } else if (kind != RECORD_MEMBER) {
        rec->value = some_value(c, w);
    }
}

/* Most records are the newest, as those of a leader. Some are late, as when a tail is merged again. */
static void make_record(struct fixture *f, struct script *c, struct written *w, uint32_t key)
{
    struct record *rec = &w->rec;
    uint64_t ms = now_ms(c) - (pick(c, 3) == 0 ? pick(c, 900) : 0);
    uint8_t kind = (uint8_t)((key + f->names) % (RECORD_KIND_MAX + 1));
    rec->stamp = stamp_of_wall(ms) + c->steps % 60000;
    rec->since = pick(c, 6) == 0 ? rec->stamp - stamp_of_wall(1 + pick(c, 90)) : 0;
    rec->origin = 1 + pick(c, 3);
    rec->tombstone = pick(c, 4) == 0;
    if (pick(c, 20 * f->deletes) == 0) {
        *rec = (struct record){.stamp = rec->stamp,
                               .origin = rec->origin,
                               .database = rec->database,
                               .tombstone = true,
                               .flush = true};
    } else if (kind == RECORD_KEY || pick(c, f->deletes) == 0) {
        rec->value = some_value(c, w);
        rec->expires_ms = pick(c, 4) == 0 ? ms + pick(c, 2000) : 0;
    } else if (pick(c, 40) == 0) {
        make_part(f, c, w, pick(c, 2) ? RECORD_EXPIRY : (uint8_t)(1 + pick(c, RECORD_KIND_MAX)));
    } else {
        make_part(f, c, w, kind);
    }
    if (rec->tombstone)
        rec->value.size = 0;
}

/* Returns a hash of what clients see of the key. This purges and trims it. */
static uint64_t shown(struct store *s, uint8_t database, struct bytes name, uint64_t wall_ms)
{
    struct record key;
    struct parts parts;
    struct part part;
    if (!store_use(s, database, name, wall_ms, &key))
        return 0;
    uint64_t hash = hash_mix(hash_mix(key.holds, hash_key(key.value)), key.expires_ms);
    if (key.holds == 0 || !parts_of(s, &key, key.holds, &parts))
        return hash;
    if (key.holds == RECORD_SCORE)
        parts = parts_by_score(&parts);
    struct parts owners = parts_beside(&parts, RECORD_XOWNER);
    for (struct parts_walk w = parts_walk(&owners, 0); parts_next(&w, &part);)
        hash = hash_mix(hash, hash_mix(hash_key(part.name), part.since));
    for (struct parts_walk w = parts_walk(&parts, 0); parts_next(&w, &part);)
        hash = hash_mix(hash, hash_mix(hash_key(part.name), hash_key(part.value)));
    return hash;
}

/* Merges records, and reads as commands do. */
static void run(struct fixture *f, struct script *c, struct store *s, uint64_t steps)
{
    for (; steps > 0; steps--, c->steps++) {
        uint32_t key = (uint32_t)(pick(c, 2) == 0 ? pick(c, 2) : pick(c, f->key_count));
        struct written w;
        struct record *rec = &w.rec;
        *rec = (struct record){.key = bytes_text(f->keys[key]), .database = pick(c, 20) == 0};
        uint64_t what = pick(c, 200);
        if (what == 0) {
            shown(s, rec->database, rec->key, 1);
        } else if (what < 3) {
            store_key_waits(s, rec->database, rec->key, true);
        } else if (what < 5) {
            store_get_in(s, rec->database, rec->key, 1, &(struct record){});
        } else if (what == 5 && pick(c, 4) == 0) { /* as SCAN */
            struct store_cursor cursor;
            uint32_t work = 0;
            store_pass_begin(&cursor, s, STORE_KEYS, PARTITION, PARTITION + 1);
            while (store_pass_next(&cursor, &work, UINT32_MAX, rec))
                ;
        } else {
            make_record(f, c, &w, key);
            (void)store_merge(s, rec, false);
        }
    }
}

/* --- comparing ----------------------------------------------------------------------------- */

/* What can be read without a purge or a trim. */
struct counts {
    uint64_t digest, tombstones, parts, live_bytes, live[2], expiring[2], flushed[2], trimming,
        removing;
    uint64_t tombstone_bytes, stamp_max, tombstone_min, flushes; /* twins can differ in these */
};

static struct counts counts_of(struct store *s)
{
    struct store_database d[] = {store_database(s, 0), store_database(s, 1)};
    return (struct counts){store_digest(s),
                           store_tombstone_count(s),
                           store_part_count(s),
                           store_live_bytes(s),
                           {d[0].live, d[1].live},
                           {d[0].expiring, d[1].expiring},
                           {store_flushed(s, 0), store_flushed(s, 1)},
                           store_is_trimming(s),
                           store_is_removing(s),
                           store_tombstone_bytes(s),
                           store_partition_stamp_max(s, PARTITION),
                           store_partition_tombstone_min(s, PARTITION),
                           store_flushes(s)};
}

static uint64_t hash_of(const struct record *rec)
{
    uint64_t hash = hash_mix(hash_mix(record_identity(rec), rec->stamp), hash_key(rec->value));
    return hash_mix(hash_mix(hash, rec->origin * 2 + rec->tombstone),
                    hash_mix(record_since(rec), rec->expires_ms));
}

static int compare_hashes(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(uint64_t));
}

/* Appends the hashes of up to `most` records, and sorts all. Leaves out what the purge has not reached yet. */
static void visit(struct store_cursor *c, uint32_t most, struct buffer *hashes)
{
    struct record rec;
    for (uint32_t work = 0; store_pass_next(c, &work, most, &rec);) {
        uint64_t hash = hash_of(&rec);
        if (record_since(&rec) >= store_flushed(c->store, rec.database))
            buffer_append(hashes, bytes_of(&hash, sizeof hash));
    }
    if (buffer_size(hashes) > 0)
        qsort(hashes->data, buffer_size(hashes) / 8, 8, compare_hashes);
}

static struct buffer records_of(struct fixture *f, struct store *s, uint32_t first, uint32_t end)
{
    struct buffer hashes;
    struct store_cursor c;
    buffer_init(&hashes, &f->allocator.allocator);
    store_pass_begin(&c, s, STORE_RECORDS, first, end);
    visit(&c, UINT32_MAX, &hashes);
    return hashes;
}

static bool has(const struct buffer *hashes, const uint8_t *hash)
{
    return buffer_size(hashes) > 0 &&
           bsearch(hash, hashes->data, buffer_size(hashes) / 8, 8, compare_hashes) != nullptr;
}

static void print_others(struct store *s, const char *whose, const struct buffer *hashes)
{
    struct store_cursor c;
    struct record r;
    store_pass_begin(&c, s, STORE_RECORDS, 0, STORE_PARTITIONS);
    for (uint32_t work = 0; store_pass_next(&c, &work, UINT32_MAX, &r);) {
        uint64_t hash = hash_of(&r);
        if (record_since(&r) >= store_flushed(s, r.database) && !has(hashes, (uint8_t *)&hash))
            print_message("only the %s: %.*s, kind %u, stamp %lx, since %lx, tombstone %d\n", whose,
                          (int)r.key.size, r.key.data, r.kind, r.stamp, r.since, r.tombstone);
    }
}

static void assert_same_records(struct fixture *f)
{
    struct buffer a = records_of(f, f->store, 0, STORE_PARTITIONS);
    struct buffer b = records_of(f, f->twin, 0, STORE_PARTITIONS);
    if (!bytes_equal(buffer_bytes(&a), buffer_bytes(&b))) {
        print_others(f->store, "store", &b);
        print_others(f->twin, "twin", &a);
        fail();
    }
    buffer_close(&a);
    buffer_close(&b);
}

/* Does the work in the background, after which the counts are exact. Before that, only the time hides an expired key for
 * sure: a purge undoes the mark of the last sweep, and the twins need not purge the same keys. */
static void settle(struct fixture *f)
{
    uint64_t ms = now_ms(&f->script);
    for (uint32_t i = 0; below(f, 4) != 0 && i < 2 * f->key_count; i++) {
        struct bytes key = bytes_text(f->keys[i / 2]);
        assert_true(shown(f->store, i % 2, key, ms) == shown(f->twin, i % 2, key, ms));
    }
    struct store *both[] = {f->store, f->twin};
    for (int i = 0; i < 2; i++) {
        while (store_free_removed(both[i], UINT32_MAX))
            ;
        store_expire(both[i], ms, UINT64_MAX);
    }
    struct counts a = counts_of(f->store), b = counts_of(f->twin);
    assert_memory_equal(&a, &b, offsetof(struct counts, tombstone_bytes));
    assert_same_records(f);
    for (uint32_t i = 0; i < 2 * f->key_count; i++) {
        struct bytes key = bytes_text(f->keys[i / 2]);
        assert_true(shown(f->store, i % 2, key, 1) == shown(f->twin, i % 2, key, 1));
    }
}

/* --- the test ------------------------------------------------------------------------------ */

/* Returns false if the store could not roll back. */
static bool roll_back(struct fixture *f)
{
    int error;
    if (!store_can_rollback(f->store)) {
        f->lost++;
        return false;
    }
    do {
        failing_allocator_arm(&f->allocator, below(f, 2) * (1 + below(f, 20)));
        error = store_rollback(f->store);
        failing_allocator_disarm(&f->allocator);
        f->repeated += error == -ENOMEM;
    } while (error == -ENOMEM);
    return true;
}

/* Opens spans, and keeps the first ones while it opens more. The twin gets only these. */
static bool open_and_roll_back(struct fixture *f)
{
    uint64_t spans = 1 + below(f, SPANS_MAX), kept = below(f, 2) * below(f, spans + 1), done = 0;
    struct script open = f->script;
    struct counts before = {};
    for (uint64_t i = 0; i < spans; i++) {
        uint64_t steps = below(f, 10) == 0 ? below(f, 1500) : below(f, 40);
        if (i == kept)
            before = counts_of(f->store);
        store_open(f->store);
        if (i >= kept && below(f, 8) == 0)
            failing_allocator_arm(&f->allocator, 1 + below(f, 40));
        run(f, &open, f->store, steps);
        failing_allocator_disarm(&f->allocator);
        if (i < kept)
            run(f, &f->script, f->twin, steps);
        uint64_t due = (i < kept ? i + 1 : kept) - done;
        uint64_t now = i + 1 == spans ? due : below(f, due + 1);
        store_keep(f->store, (uint32_t)now);
        done += now;
    }
    random_init(&f->script.random, random_next(&f->random));
    if (kept == spans)
        return true;
    if (!roll_back(f))
        return false;
    struct counts after = counts_of(f->store);
    assert_memory_equal(&before, &after, sizeof after);
    f->rollbacks++;
    f->while_trimming += before.trimming;
    f->while_purging += before.removing && !before.trimming;
    return true;
}

/* Cursors that stand still meanwhile must visit all that is there before and after. */
static bool with_cursors(struct fixture *f)
{
    struct store_cursor cursors[CURSORS];
    struct buffer seen[CURSORS], before = records_of(f, f->twin, PARTITION, PARTITION + 1);
    for (unsigned i = 0; i < CURSORS; i++) {
        buffer_init(&seen[i], &f->allocator.allocator);
        store_pass_begin(&cursors[i], f->store, STORE_RECORDS, PARTITION, PARTITION + 1);
        visit(&cursors[i], (uint32_t)below(f, buffer_size(&before) / 8 + 1), &seen[i]);
    }
    bool done = open_and_roll_back(f);
    struct buffer after = records_of(f, f->twin, PARTITION, PARTITION + 1);
    for (unsigned i = 0; i < CURSORS; i++) {
        visit(&cursors[i], UINT32_MAX, &seen[i]);
        for (size_t at = 0; done && at < buffer_size(&before); at += 8) {
            if (!has(&after, before.data + at) || has(&seen[i], before.data + at))
                continue;
            print_others(f->twin, "twin", &seen[i]);
            fail();
        }
        buffer_close(&seen[i]);
    }
    buffer_close(&before);
    buffer_close(&after);
    return done;
}

static void check_round(struct fixture *f)
{
    f->key_count = below(f, 2) == 0 ? KEYS : 2 + (uint32_t)below(f, 14);
    f->names = 1 + (uint32_t)below(f, below(f, 2) == 0 ? 30 : 3000);
    f->deletes = 5 + (uint32_t)below(f, below(f, 2) == 0 ? 20 : 400);
    f->script = (struct script){.steps = 0};
    random_init(&f->script.random, random_next(&f->random));
    f->store = store_new(&f->allocator.allocator, 1);
    f->twin = store_new(&f->allocator.allocator, 1);
    store_forget_removed(f->store, f->names % 8 == 0);
    store_forget_removed(f->twin, f->names % 8 == 0);
    bool alike = true;
    for (unsigned turn = 0; alike && turn < TURNS; turn++) {
        struct script same = f->script;
        uint64_t steps = below(f, 10) == 0 ? below(f, 3000) : below(f, 100);
        run(f, &same, f->store, steps);
        run(f, &f->script, f->twin, steps);
        alike = below(f, 3) == 0 ? with_cursors(f) : open_and_roll_back(f);
        if (alike && below(f, 4) == 0)
            assert_same_records(f);
        if (alike && below(f, 4) == 0)
            store_free_removed(f->store, below(f, 100));
        if (alike && (below(f, 6) == 0 || turn + 1 == TURNS))
            settle(f);
    }
    store_free(f->store);
    store_free(f->twin);
}

FIXTURE_TEST(store_rollback_leaves_what_a_twin_has)
{
    struct fixture *f = *state;
    uint64_t seed = unit_seed("store_rollback");
    for (uint64_t round = 0, rounds = unit_rounds(ROUNDS); round < rounds; round++) {
        random_init(&f->random, seed + round);
        check_round(f);
    }
    print_message("rolled back %lu times; in a trim %lu, in a purge %lu; repeated %lu, lost %lu\n",
                  f->rollbacks, f->while_trimming, f->while_purging, f->repeated, f->lost);
}

/* The delete of a large key, and a flush with the first write after it, need no copy of the key. */
FIXTURE_TEST(store_rollback_keeps_a_deleted_tree)
{
    struct fixture *f = *state;
    struct store *s = store_new(&f->allocator.allocator, 1);
    struct record part = {.key = bytes_text("set"), .origin = 1, .kind = RECORD_MEMBER};
    for (uint64_t i = 1; i <= 50000; i++) {
        part.part = bytes_of(&i, sizeof i);
        part.stamp = i;
        (void)store_merge(s, &part, false);
    }
    uint64_t digest = store_digest(s), memory = store_memory_bytes(s);
    part.part = bytes_text("new");
    part.stamp = 60001;
    for (int flush = 0; flush < 2; flush++) {
        uint64_t calls = f->allocator.calls, bytes = f->allocator.live_bytes;
        struct record end = {.stamp = 60000, .origin = 1, .tombstone = true, .flush = flush};
        end.key = flush ? end.key : part.key;
        store_open(s);
        assert_int_equal(store_merge(s, &end, false), STORE_MERGED);
        assert_int_equal(store_merge(s, &part, false), STORE_MERGED);
        assert_int_equal(store_part_count(s), 1);
        assert_int_equal(store_rollback(s), 0);
        assert_true(f->allocator.calls - calls < 20 && f->allocator.live_bytes - bytes < 4096);
        assert_true(store_digest(s) == digest && store_memory_bytes(s) == memory);
        assert_false(store_has_removed(s));
    }
    store_free(s);
}

FIXTURE_TEST(store_rollback_needs_no_copy_of_the_parts_that_a_trim_ends)
{
    struct fixture *f = *state;
    struct store *s = store_new(&f->allocator.allocator, 1);
    struct record part = {.key = bytes_text("set"), .origin = 1, .kind = RECORD_MEMBER};
    struct record end = {
        .key = part.key, .stamp = 60000, .since = 49999, .origin = 1, .tombstone = true};
    struct parts parts = {.store = s, .kind = RECORD_MEMBER};
    for (uint64_t i = 1; i <= 50000; i++) {
        part.part = bytes_of(&i, sizeof i);
        part.stamp = i;
        (void)store_merge(s, &part, false);
    }
    uint64_t digest = store_digest(s);
    uint64_t steps = store_steps(s);
    uint64_t bytes = f->allocator.live_bytes;
    store_open(s);
    assert_int_equal(store_merge(s, &end, false), STORE_MERGED);
    assert_true(parts_use(&parts, 0, part.key, 0));
    assert_int_equal(parts_count(&parts), 2);
    assert_true(store_steps(s) - steps < 500 && f->allocator.live_bytes - bytes < 32768);
    assert_int_equal(store_rollback(s), 0);
    assert_true(store_digest(s) == digest && store_part_count(s) == 50000);
    store_free(s);
}

/* With `is_coarse`, many items share a `since`, as under an expiry. Then no sum shows that a page is old. */
static void check_trim_of_half(struct fixture *f, enum position_end end, bool is_coarse)
{
    const uint64_t count = 40000;
    uint8_t name[POSITION_BYTES];
    struct store *s = store_new(&f->allocator.allocator, 1);
    struct record item = {.key = bytes_text("list"), .origin = 1, .kind = RECORD_ITEM};
    struct record cut = {
        .key = item.key, .stamp = UINT64_C(1) << 50, .origin = 1, .tombstone = true};
    struct parts parts = {.store = s, .kind = RECORD_ITEM};
    for (uint64_t i = 0; i < count; i++) {
        item.stamp = stamp_of_wall(1 + i);
        item.since = is_coarse ? 2 + i / 1000 : 0;
        item.part = position_of_push(end, item.stamp, item.origin, name);
        item.value = bytes_of(&i, sizeof i);
        cut.since = i == 19000 ? record_since(&item) : cut.since;
        (void)store_merge(s, &item, false);
    }
    uint64_t before = shown(s, 0, item.key, 1), bytes = f->allocator.live_bytes;
    store_open(s);
    assert_int_equal(store_merge(s, &cut, false), STORE_MERGED);
    assert_true(parts_use(&parts, 0, item.key, 0));
    assert_int_equal(parts_count(&parts), count - 19000);
    assert_true(f->allocator.live_bytes < bytes + 65536);
    f->store = s;
    assert_true(roll_back(f));
    assert_true(shown(s, 0, item.key, 1) == before && f->allocator.live_bytes < bytes + 65536);
    for (uint64_t i = 0; i < count; i++) {
        item.part = position_of_push(end, stamp_of_wall(1 + i), item.origin, name);
        assert_true(store_has_live(s, &item));
    }
    store_free(s);
}

FIXTURE_TEST(store_rollback_of_half_a_list_needs_no_copy_of_either_half)
{
    for (int i = 0; i < 4; i++)
        check_trim_of_half(*state, i % 2 == 0 ? POSITION_LEFT : POSITION_RIGHT, i / 2);
}

FIXTURE_TEST(store_rollback_leaves_pinned_values_readable)
{
    static uint8_t values[2][STORE_PIN_BYTES_MIN] = {{1}, {2}};
    struct fixture *f = *state;
    for (int keep = 0; keep < 2; keep++) {
        struct store *s = store_new(&f->allocator.allocator, 1);
        struct record got[2], rec = {.key = bytes_text("k"), .origin = 1};
        struct store_pin *pins[2];
        for (int i = 0; i < 2; i++) {
            rec.value = bytes_of(values[i], sizeof values[i]);
            rec.stamp++;
            (void)store_merge(s, &rec, false);
            assert_true(store_get(s, rec.key, 1, &got[i]));
            pins[i] = store_pin(s, &got[i]);
            store_open(s);
        }
        store_keep(s, keep ? 2 : 0);
        assert_int_equal(store_rollback(s), 0);
        for (int i = 0; i < 2; i++) {
            assert_true(store_pin_is_overwritten(pins[i]) == (i != keep));
            assert_int_equal(got[i].value.data[0], 1 + i);
            store_unpin(s, pins[i]);
        }
        store_free(s);
    }
}

/* The table of the partition is empty in between, and so begins again with one chunk. */
FIXTURE_TEST(store_rollback_puts_keys_back_in_front_of_a_cursor)
{
    struct fixture *f = *state;
    struct record rec, flush = {.stamp = 2, .origin = 1, .tombstone = true, .flush = true};
    random_init(&f->random, 1);
    for (uint32_t passed = 0; passed < KEYS; passed++) {
        struct store *s = f->store = store_new(&f->allocator.allocator, 1);
        for (uint32_t i = 0; i < KEYS; i++) {
            rec = (struct record){.key = bytes_text(f->keys[i]), .stamp = 1, .origin = 1};
            (void)store_merge(s, &rec, false);
        }
        struct buffer all = records_of(f, s, PARTITION, PARTITION + 1), seen;
        struct store_cursor c;
        buffer_init(&seen, &f->allocator.allocator);
        store_pass_begin(&c, s, STORE_RECORDS, PARTITION, PARTITION + 1);
        visit(&c, passed, &seen);
        store_open(s);
        (void)store_merge(s, &flush, false);
        for (uint32_t i = 0; i < KEYS; i++)
            assert_false(store_get(s, bytes_text(f->keys[i]), 1, &rec));
        assert_true(roll_back(f));
        visit(&c, UINT32_MAX, &seen);
        for (size_t at = 0; at < buffer_size(&all); at += 8)
            assert_true(has(&seen, all.data + at));
        buffer_close(&seen);
        buffer_close(&all);
        store_free(s);
    }
}

TEST(store_rollback_shows_a_database_again_that_a_partition_had_lost)
{
    struct failing_allocator allocator;
    struct record rec = {.key = bytes_text("k"), .stamp = 2, .origin = 1}, found;
    char key[16];
    unsigned i = 0;
    failing_allocator_init(&allocator);
    struct store *s = store_new(&allocator.allocator, 1);
    uint32_t partition = store_partition(rec.key);
    assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    rec.database = 1;
    do {
        rec.key = bytes_of(key, (size_t)snprintf(key, sizeof key, "%u", i++));
    } while (store_partition_in(1, rec.key) != partition);
    assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    store_open(s);
    struct record flush = {
        .stamp = 4, .origin = 1, .database = 1, .tombstone = true, .flush = true};
    assert_int_equal(store_merge(s, &flush, false), STORE_MERGED);
    assert_false(store_find_in(s, 1, rec.key, &found));
    assert_false(store_partition_may_have(s, partition, 1));
    assert_int_equal(store_rollback(s), 0);
    assert_true(store_partition_may_have(s, partition, 1));
    store_free(s);
}
