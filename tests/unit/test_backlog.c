/* The journal: what readers get, what they are told when the ring has moved on, and where a reader
 * may start. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/data/backlog.h"

#include <errno.h>

static uint8_t filler[2u << 20];

struct fixture {
    struct failing_allocator allocator;
    struct backlog backlog;
    struct buffer out;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    failing_allocator_init(&f->allocator);
    buffer_init(&f->out, &f->allocator.allocator);
    *state = f;
    return backlog_init(&f->backlog, &f->allocator.allocator, BACKLOG_BYTES_MIN);
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    backlog_close(&f->backlog);
    buffer_close(&f->out);
    bool leaked = f->allocator.live != 0;
    free(f);
    return leaked;
}

static struct record make(uint64_t stamp, size_t value_bytes)
{
    return (struct record){.key = bytes_text("key"),
                           .value = bytes_of(filler, value_bytes),
                           .stamp = stamp,
                           .origin = 3};
}

static void append(struct fixture *f, uint64_t stamp, size_t value_bytes)
{
    struct record rec = make(stamp, value_bytes);
    backlog_append(&f->backlog, &rec, 0);
}

/* Reads all there is; checks that it is the records with stamps first … last, step apart. */
static void assert_reads(struct fixture *f, struct backlog_reader *reader, uint64_t first,
                         uint64_t last, uint64_t step)
{
    struct record rec;
    buffer_truncate(&f->out, 0);
    backlog_read(&f->backlog, reader, UINT64_MAX, SIZE_MAX, &f->out);
    struct bytes rest = buffer_bytes(&f->out);
    for (uint64_t stamp = first; stamp <= last; stamp += step) {
        int64_t size = record_decode(&rec, rest);
        assert_true(size > 0);
        assert_int_equal(rec.stamp, stamp);
        rest = bytes_of(rest.data + size, rest.size - (size_t)size);
    }
    assert_int_equal(rest.size, 0);
    assert_false(backlog_has_more(&f->backlog, reader));
}

FIXTURE_TEST(backlog_read_gives_what_was_appended_since)
{
    struct fixture *f = *state;
    append(f, 10, 5);
    struct backlog_reader reader = backlog_end(&f->backlog);
    assert_false(backlog_has_more(&f->backlog, &reader));
    append(f, 20, 7);
    append(f, 30, 0);
    assert_true(backlog_has_more(&f->backlog, &reader));
    assert_reads(f, &reader, 20, 30, 10);
    assert_int_equal(reader.after, 30);
}

FIXTURE_TEST(backlog_read_stops_after_the_bytes_wanted)
{
    struct fixture *f = *state;
    struct backlog_reader reader = backlog_end(&f->backlog);
    for (uint64_t i = 1; i <= 10; i++)
        append(f, i, 69); /* 100 bytes each */
    backlog_read(&f->backlog, &reader, UINT64_MAX, 250, &f->out);
    assert_int_equal(buffer_size(&f->out), 300);
    assert_int_equal(reader.after, 3);
    backlog_read(&f->backlog, &reader, UINT64_MAX, 1, &f->out);
    assert_int_equal(buffer_size(&f->out), 400);
    assert_reads(f, &reader, 5, 10, 1);
}

FIXTURE_TEST(backlog_read_moves_nothing_without_memory)
{
    struct fixture *f = *state;
    struct backlog_reader reader = backlog_end(&f->backlog), before = reader;
    append(f, 1, 100);
    failing_allocator_arm(&f->allocator, 1);
    backlog_read(&f->backlog, &reader, UINT64_MAX, SIZE_MAX, &f->out);
    assert_true(failing_allocator_disarm(&f->allocator));
    assert_true(buffer_failed(&f->out));
    assert_memory_equal(&reader, &before, sizeof reader);
    buffer_close(&f->out);
    assert_reads(f, &reader, 1, 1, 1);
}

FIXTURE_TEST(backlog_of_no_records_has_its_floor_at_zero)
{
    struct fixture *f = *state;
    struct backlog_reader reader;
    assert_int_equal(backlog_floor(&f->backlog), 0);
    assert_int_equal(backlog_bytes(&f->backlog), 0);
    assert_true(backlog_seek(&f->backlog, 0, &reader));
    assert_false(backlog_has_more(&f->backlog, &reader));
    append(f, 5, 1);
    assert_reads(f, &reader, 5, 5, 1);
}

FIXTURE_TEST(backlog_seek_goes_on_after_any_stamp_it_holds)
{
    unit_skip_in_valgrind();
    struct fixture *f = *state;
    struct backlog_reader reader;
    for (uint64_t i = 1; i <= 500; i++)
        append(f, 10 * i, 1000);
    for (uint64_t after = 0; after <= 5000; after++) {
        assert_true(backlog_seek(&f->backlog, after, &reader));
        assert_int_equal(reader.after, after);
        if (after % 10 < 2)
            assert_reads(f, &reader, (after / 10 + 1) * 10, 5000, 10);
    }
}

FIXTURE_TEST(backlog_seek_goes_on_after_a_stamp_later_than_all)
{
    struct fixture *f = *state;
    struct backlog_reader reader;
    append(f, 10, 1);
    assert_true(backlog_seek(&f->backlog, 15, &reader));
    append(f, 20, 1);
    assert_reads(f, &reader, 20, 20, 10);
}

FIXTURE_TEST(backlog_overwrites_its_oldest_records_and_tells_their_readers)
{
    struct fixture *f = *state;
    struct backlog_reader reader = backlog_end(&f->backlog), other;
    uint64_t stamp = 0;
    while (!backlog_overtaken(&f->backlog, &reader))
        append(f, ++stamp, 10000);
    assert_in_range(stamp, 95, 112); /* a ring of 1 MiB holds about 104 of these */
    assert_true(backlog_floor(&f->backlog) > 0);
    assert_true(backlog_bytes(&f->backlog) <= BACKLOG_BYTES_MIN);
    assert_false(backlog_seek(&f->backlog, backlog_floor(&f->backlog) - 1, &other));
    assert_true(backlog_seek(&f->backlog, backlog_floor(&f->backlog), &other));
    assert_reads(f, &other, backlog_floor(&f->backlog) + 1, stamp, 1);
}

FIXTURE_TEST(backlog_holds_all_but_a_block_of_its_capacity)
{
    struct fixture *f = *state;
    for (uint64_t i = 1; i <= 5000; i++) {
        append(f, i, 1000);
        if (i > 2000)
            assert_in_range(backlog_bytes(&f->backlog), BACKLOG_BYTES_MIN - 70000,
                            BACKLOG_BYTES_MIN);
    }
}

FIXTURE_TEST(backlog_keeps_a_record_larger_than_the_ring_until_the_overflow_ends)
{
    struct fixture *f = *state;
    append(f, 1, 10);
    struct backlog_reader reader = backlog_end(&f->backlog), late = reader, fresh;
    append(f, 2, BACKLOG_BYTES_MIN);
    append(f, 3, 10);
    assert_reads(f, &reader, 2, 3, 1);
    assert_false(backlog_overtaken(&f->backlog, &late));
    backlog_end_overflow(&f->backlog);
    assert_true(backlog_overtaken(&f->backlog, &late));
    assert_false(backlog_overtaken(&f->backlog, &reader));
    assert_false(backlog_seek(&f->backlog, 1, &fresh));
    assert_true(backlog_seek(&f->backlog, 2, &fresh));
    assert_reads(f, &fresh, 3, 3, 1);
}

FIXTURE_TEST(backlog_without_memory_for_the_overflow_overtakes_everybody)
{
    struct fixture *f = *state;
    struct backlog_reader reader = backlog_end(&f->backlog);
    failing_allocator_arm(&f->allocator, 1);
    append(f, 2, BACKLOG_BYTES_MIN);
    assert_true(backlog_overtaken(&f->backlog, &reader));
    assert_int_equal(backlog_floor(&f->backlog), 2);
    reader = backlog_end(&f->backlog);
    append(f, 3, BACKLOG_BYTES_MIN);
    assert_reads(f, &reader, 3, 3, 1);
}

FIXTURE_TEST(backlog_skip_overtakes_readers_and_moves_the_floor)
{
    struct fixture *f = *state;
    struct backlog_reader fresh;
    append(f, 1, 10);
    struct backlog_reader reader = backlog_end(&f->backlog);
    backlog_skip(&f->backlog, 2);
    assert_true(backlog_overtaken(&f->backlog, &reader));
    assert_int_equal(backlog_floor(&f->backlog), 2);
    assert_false(backlog_seek(&f->backlog, 1, &fresh));
    assert_true(backlog_seek(&f->backlog, 2, &fresh));
    for (uint64_t stamp = 3; stamp < 300; stamp++)
        append(f, stamp, 10000);
    assert_true(backlog_overtaken(&f->backlog, &fresh));
}

FIXTURE_TEST(backlog_count_after_tells_how_many_and_whether_that_is_all)
{
    struct fixture *f = *state;
    bool all;
    assert_int_equal(backlog_count_after(&f->backlog, 0, &all), 0);
    assert_true(all);
    for (uint64_t stamp = 10; stamp <= 3000; stamp += 10) /* several blocks */
        append(f, stamp, 1000);
    for (uint64_t after = 0; after <= 3005; after += 5) {
        assert_int_equal(backlog_count_after(&f->backlog, after, &all),
                         300 - (after > 3000 ? 3000 : after) / 10);
        assert_true(all);
    }
    /* The ring goes round: what was overwritten is not counted, and it says so. */
    for (uint64_t stamp = 3010; stamp <= 30000; stamp += 10)
        append(f, stamp, 1000);
    uint64_t floor = backlog_floor(&f->backlog);
    assert_true(floor > 3000);
    for (uint64_t after = 0; after <= 30005; after += 5) {
        uint64_t from = after < floor ? floor : after > 30000 ? 30000 : after;
        assert_int_equal(backlog_count_after(&f->backlog, after, &all), 3000 - from / 10);
        assert_int_equal(all, after >= floor);
    }
}

FIXTURE_TEST(backlog_count_after_forgets_what_was_skipped)
{
    struct fixture *f = *state;
    bool all;
    append(f, 1, 10);
    append(f, 2, 10);
    backlog_skip(&f->backlog, 5);
    assert_int_equal(backlog_count_after(&f->backlog, 1, &all), 0);
    assert_false(all);
    append(f, 6, 10);
    assert_int_equal(backlog_count_after(&f->backlog, 1, &all), 1);
    assert_false(all);
    assert_int_equal(backlog_count_after(&f->backlog, 5, &all), 1);
    assert_true(all);
}

TEST(backlog_init_without_memory_leaves_nothing_behind)
{
    struct failing_allocator allocator;
    struct backlog j;
    failing_allocator_init(&allocator);
    for (uint64_t n = 1; n <= 2; n++) {
        failing_allocator_arm(&allocator, n);
        assert_int_equal(backlog_init(&j, &allocator.allocator, BACKLOG_BYTES_MIN), -ENOMEM);
        assert_int_equal(allocator.live, 0);
    }
}

FIXTURE_TEST(backlog_keeps_a_reader_that_waits_at_the_end_of_a_lap)
{
    struct fixture *f = *state;
    struct backlog_reader reader = backlog_end(&f->backlog);
    for (uint64_t stamp = 1; stamp < 10; stamp++) {
        append(f, stamp, BACKLOG_BYTES_MIN * 2 / 5 + stamp * 1000);
        assert_false(backlog_overtaken(&f->backlog, &reader));
        assert_reads(f, &reader, stamp, stamp, 1);
    }
}

FIXTURE_TEST(backlog_returns_as_unused_only_what_no_reader_needs)
{
    struct fixture *f = *state;
    uint64_t unused_bytes = 0;
    assert_int_equal(backlog_resize(&f->backlog, 3 * (uint64_t)BACKLOG_BYTES_MIN), 0);
    struct backlog_reader reader = backlog_end(&f->backlog);
    for (uint64_t stamp = 1; stamp <= 400; stamp++) {
        append(f, stamp, stamp * 7919 % 50000);
        backlog_trim(&f->backlog, reader.after);
        struct bytes unused = backlog_take_unused(&f->backlog, 100000);
        if (unused.size > 0)
            memset(f->backlog.ring + (unused.data - f->backlog.ring), 0xff, unused.size);
        unused_bytes += unused.size;
        if (stamp % 80 == 0)
            assert_reads(f, &reader, stamp - 79, stamp, 1);
    }
    assert_true(unused_bytes > 3 * (uint64_t)BACKLOG_BYTES_MIN);
}
