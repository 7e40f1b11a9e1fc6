/* The store with an allocator that moves every block, and overwrites its old place. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/data/store.h"

#define KEYS   100u /* in one partition, so that it has several chunks */
#define FIELDS 6000u

struct fixture {
    struct failing_allocator memory, keys;
    struct store *store;
    uint64_t stamp;
};

/* Writes all keys, and a hash with three levels. Every tenth field is a tombstone. */
static void write_all(struct fixture *f)
{
    static uint32_t names[KEYS + 1];
    for (uint32_t i = 0, name = 1; names[KEYS] == 0; name++) {
        if (store_partition_in(0, bytes_of(&name, sizeof name)) == 0)
            names[i++] = name;
    }
    for (uint32_t i = 0; i < KEYS + FIELDS; i++) {
        struct record rec = {.key = bytes_of(&names[i < KEYS ? i : KEYS], sizeof *names),
                             .part = bytes_of(&i, i < KEYS ? 0 : sizeof i),
                             .value = bytes_text(i % 10 == 0 ? "" : "value"),
                             .kind = i < KEYS ? RECORD_KEY : RECORD_FIELD,
                             .tombstone = i % 10 == 0,
                             .stamp = ++f->stamp,
                             .origin = 1};
        assert_int_equal(store_merge(f->store, &rec, false), STORE_MERGED);
    }
}

static int set_up(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof *f);
    failing_allocator_init(&f->memory);
    failing_allocator_init(&f->keys);
    f->store = store_new(&f->memory.allocator, 1);
    store_allocate_keys_from(f->store, &f->keys.allocator);
    write_all(f);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    store_free(f->store);
    assert_int_equal(f->keys.live, 0);
    free(f);
    return 0;
}

FIXTURE_TEST(store_move_reaches_every_block_in_small_steps)
{
    struct fixture *f = *state;
    uint64_t work = 0;
    for (bool more = true; more;) {
        uint64_t calls = f->keys.calls;
        more = store_move_some(f->store, &work, work + 1);
        assert_in_range(f->keys.calls - calls, 0, 8);
    }
    assert_int_equal(f->keys.moved, f->keys.live);
    write_all(f);
}

FIXTURE_TEST(store_move_does_not_disturb_a_cursor)
{
    struct fixture *f = *state;
    struct store_cursor c;
    struct record rec;
    uint64_t stamps = 0, moves = 0;
    store_pass_begin(&c, f->store, STORE_RECORDS, 0, 1);
    for (uint32_t work = 0; store_pass_next(&c, &work, UINT32_MAX, &rec);) {
        stamps += rec.stamp;
        store_move_some(f->store, &moves, work % 200 == 0 ? UINT64_MAX : 0);
    }
    assert_int_equal(stamps, f->stamp * (f->stamp + 1) / 2);
}
