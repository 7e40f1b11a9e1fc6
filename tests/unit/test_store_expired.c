/* The store reports each key that expires once, in whatever order records and sweeps come. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/data/store.h"

#define EXPIRES_MS 1000u

struct fixture {
    struct failing_allocator allocator;
    struct store *store;
    struct key_changes changes;
    unsigned reported;
};

static void count_report(void *owner, enum key_change change, const struct record *rec)
{
    struct fixture *f = owner;
    assert_true(change == CHANGE_EXPIRED && rec->expires_ms == EXPIRES_MS);
    assert_true(rec->database == 2 && bytes_equal(rec->key, bytes_text("k")));
    f->reported++;
}

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    assert_non_null(f);
    failing_allocator_init(&f->allocator);
    f->store = store_new(&f->allocator.allocator, 1);
    f->changes = (struct key_changes){.report = count_report, .owner = f, .listeners = 1};
    store_report_expired(f->store, &f->changes);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    store_free(f->store);
    free(f);
    return 0;
}

static struct record string_at(uint64_t written_ms, uint64_t expires_ms)
{
    return (struct record){.key = bytes_text("k"),
                           .database = 2,
                           .stamp = stamp_of_wall(written_ms),
                           .origin = 1,
                           .expires_ms = expires_ms};
}

static void merge(struct fixture *f, struct record rec)
{
    assert_true(store_merge_noting(f->store, &rec, false, stamp_wall_ms(rec.stamp)) > 0);
}

/* Sweeps after the expiry, and returns how often the key was noted. */
static unsigned sweep(struct fixture *f)
{
    while (store_expire(f->store, 2 * EXPIRES_MS, 100))
        ;
    unsigned count = f->reported;
    f->reported = 0;
    return count;
}

FIXTURE_TEST(store_notes_a_swept_key_not_again_after_late_writes)
{
    struct fixture *f = *state;
    merge(f, string_at(1, EXPIRES_MS));
    assert_int_equal(sweep(f), 1);
    merge(f, string_at(1, EXPIRES_MS));
    merge(f, string_at(2, EXPIRES_MS));
    assert_int_equal(sweep(f), 0);
}

FIXTURE_TEST(store_notes_a_hidden_collection_not_again_after_late_writes)
{
    struct fixture *f = *state;
    uint8_t value[EXPIRY_VALUE_BYTES];
    struct record member = string_at(1, 0), expiry = string_at(2, 0);
    member.kind = RECORD_MEMBER;
    member.part = bytes_text("a");
    expiry.kind = RECORD_EXPIRY;
    expiry.value = expiry_write(&(struct expiry){.expires_ms = EXPIRES_MS}, value);
    merge(f, member);
    merge(f, expiry);
    assert_int_equal(sweep(f), 1);
    member.stamp = stamp_of_wall(3);
    expiry.stamp = stamp_of_wall(4);
    merge(f, member);
    merge(f, expiry);
    assert_int_equal(sweep(f), 0);
}

FIXTURE_TEST(store_notes_a_key_that_another_node_has_swept_first)
{
    struct fixture *f = *state;
    struct record rec = string_at(1, EXPIRES_MS);
    merge(f, rec);
    rec.tombstone = true;
    merge(f, rec);
    assert_int_equal(sweep(f), 1);
}

FIXTURE_TEST(store_notes_an_overwritten_key_only_if_the_write_came_after_its_time)
{
    struct fixture *f = *state;
    merge(f, string_at(1, EXPIRES_MS));
    merge(f, string_at(EXPIRES_MS - 2, 0));
    assert_int_equal(sweep(f), 0);
    merge(f, string_at(EXPIRES_MS - 1, EXPIRES_MS));
    merge(f, string_at(EXPIRES_MS, 0));
    assert_int_equal(sweep(f), 1);
}
