/* A pass shows each record, stops at its budget, and counts what it skips. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/data/store.h"

#define RECORDS 5000u
#define BUDGET  7u

struct fixture {
    struct failing_allocator allocator;
    struct store *store;
    uint64_t stamp; /* the last one */
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    assert_non_null(f);
    failing_allocator_init(&f->allocator);
    f->store = store_new(&f->allocator.allocator, 1);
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

static void merge(struct fixture *f, struct record rec)
{
    rec.origin = 1;
    rec.stamp = rec.stamp != 0 ? rec.stamp : ++f->stamp;
    assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
}

static void add_keys(struct fixture *f)
{
    for (uint32_t i = 0; i < RECORDS; i++)
        merge(f, (struct record){.key = bytes_of(&i, sizeof i)});
}

static void add_members(struct fixture *f)
{
    for (uint32_t i = 0; i < RECORDS; i++)
        merge(f, (struct record){.key = bytes_text("s"),
                                 .kind = RECORD_MEMBER,
                                 .part = bytes_of(&i, sizeof i)});
}

struct totals {
    uint32_t records, work, steps;
};

/* Runs a whole pass, with BUDGET for each step. */
static struct totals run_pass(const struct fixture *f, enum store_view view)
{
    struct totals t = {};
    struct store_cursor c;
    struct record rec;
    store_pass_begin(&c, f->store, view, 0, STORE_PARTITIONS);
    for (; c.open; t.steps++) {
        uint32_t work = 0;
        for (; store_pass_next(&c, &work, BUDGET, &rec); t.records++)
            assert_true(work <= BUDGET && (view == STORE_KEYS || rec.stamp != 0));
        t.work += work;
    }
    assert_int_equal(c.partition, STORE_PARTITIONS);
    return t;
}

FIXTURE_TEST(store_pass_visits_all_partitions_in_steps_of_its_budget)
{
    add_keys(*state);
    add_members(*state);
    struct totals t = run_pass(*state, STORE_RECORDS);
    assert_int_equal(t.records, 2 * RECORDS);
    assert_int_equal(t.steps, 2 * RECORDS / BUDGET + 1);
    assert_int_equal(run_pass(*state, STORE_KEYS).records, RECORDS + 1);
}

FIXTURE_TEST(store_pass_counts_flushed_keys_as_work)
{
    add_keys(*state);
    merge(*state, (struct record){.tombstone = true, .flush = true});
    struct totals t = run_pass(*state, STORE_KEYS);
    assert_int_equal(t.records, 0);
    assert_int_equal(t.work, RECORDS);
}

FIXTURE_TEST(store_pass_counts_the_pages_of_a_trim_as_work_and_shows_no_pause)
{
    struct fixture *f = *state;
    add_members(f);
    merge(f, (struct record){.key = bytes_text("s"), .tombstone = true, .stamp = f->stamp});
    assert_true(store_is_trimming(f->store));
    struct totals t = run_pass(f, STORE_RECORDS);
    assert_int_equal(t.records, 2); /* the tombstone, and the last member */
    assert_true(t.steps > 2);
}
