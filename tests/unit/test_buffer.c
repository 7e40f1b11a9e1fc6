/* Buffers: filled at the end, consumed from the front, and failures that stick. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/base/buffer.h"
#include "kv/base/random.h"

struct fixture {
    struct failing_allocator allocator;
    struct buffer b;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    failing_allocator_init(&f->allocator);
    buffer_init(&f->b, &f->allocator.allocator);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    buffer_close(&f->b);
    bool leaked = f->allocator.live != 0;
    free(f);
    return leaked;
}

FIXTURE_TEST(buffer_that_is_new_owns_nothing)
{
    struct fixture *f = *state;
    assert_int_equal(buffer_size(&f->b), 0);
    assert_null(buffer_bytes(&f->b).data);
    buffer_append(&f->b, bytes_of(nullptr, 0));
    assert_int_equal(f->allocator.calls, 0);
}

FIXTURE_TEST(buffer_append_keeps_the_order)
{
    struct fixture *f = *state;
    buffer_append(&f->b, bytes_text("ab"));
    buffer_append_text(&f->b, "cd");
    buffer_append(&f->b, bytes_of("\0e", 2));
    assert_bytes_equal(buffer_bytes(&f->b), bytes_of("abcd\0e", 6));
}

FIXTURE_TEST(buffer_append_of_numbers_writes_decimals)
{
    struct fixture *f = *state;
    buffer_append_u64(&f->b, 0);
    buffer_append_text(&f->b, " ");
    buffer_append_u64(&f->b, UINT64_MAX);
    buffer_append_text(&f->b, " ");
    buffer_append_i64(&f->b, INT64_MIN);
    buffer_append_text(&f->b, " ");
    buffer_append_i64(&f->b, INT64_MAX);
    buffer_append_text(&f->b, " ");
    buffer_append_i64(&f->b, -1);
    assert_bytes_are(buffer_bytes(&f->b), "0 18446744073709551615 -9223372036854775808 "
                                          "9223372036854775807 -1");
}

FIXTURE_TEST(buffer_printf_appends_without_its_nul)
{
    struct fixture *f = *state;
    buffer_printf(&f->b, "%s=%d", "x", 5);
    buffer_printf(&f->b, "%s", "");
    buffer_printf(&f->b, ";%0300d", 1);
    assert_int_equal(buffer_size(&f->b), 3 + 1 + 300);
    assert_int_equal(buffer_bytes(&f->b).data[303], '1');
}

FIXTURE_TEST(buffer_consume_and_truncate_take_from_both_ends)
{
    struct fixture *f = *state;
    buffer_append_text(&f->b, "0123456789");
    buffer_consume(&f->b, 3);
    assert_bytes_are(buffer_bytes(&f->b), "3456789");
    buffer_truncate(&f->b, 4);
    assert_bytes_are(buffer_bytes(&f->b), "3456");
    buffer_append_text(&f->b, "x");
    assert_bytes_are(buffer_bytes(&f->b), "3456x");
    buffer_consume(&f->b, 5);
    assert_int_equal(buffer_size(&f->b), 0);
    assert_int_equal(f->b.start, 0);
}

FIXTURE_TEST(buffer_reserve_gives_room_at_the_end)
{
    struct fixture *f = *state;
    for (size_t size = 0; size < 3000; size += 7) {
        uint8_t *at = buffer_reserve(&f->b, size);
        assert_non_null(at);
        memset(at, (int)(size % 251), size);
        buffer_added(&f->b, size);
    }
    const uint8_t *at = buffer_bytes(&f->b).data;
    for (size_t size = 0; size < 3000; size += 7) {
        for (size_t i = 0; i < size; i++)
            assert_int_equal(*at++, size % 251);
    }
}

FIXTURE_TEST(buffer_reserve_too_large_fails_and_sticks)
{
    struct fixture *f = *state;
    buffer_append_text(&f->b, "x");
    uint64_t calls = f->allocator.calls;
    assert_null(buffer_reserve(&f->b, SIZE_MAX - 5));
    assert_true(buffer_failed(&f->b));
    assert_int_equal(f->allocator.calls, calls);
}

FIXTURE_TEST(buffer_failure_sticks_until_it_is_closed)
{
    struct fixture *f = *state;
    buffer_append_text(&f->b, "kept");
    failing_allocator_arm(&f->allocator, 1);
    uint8_t large[1000] = {};
    buffer_append(&f->b, bytes_of(large, sizeof large));
    assert_true(failing_allocator_disarm(&f->allocator));
    assert_true(buffer_failed(&f->b));
    buffer_append_text(&f->b, "not");
    buffer_append_u64(&f->b, 1);
    buffer_printf(&f->b, "not");
    assert_bytes_are(buffer_bytes(&f->b), "kept");
    buffer_close(&f->b);
    assert_false(buffer_failed(&f->b));
    buffer_append_text(&f->b, "again");
    assert_bytes_are(buffer_bytes(&f->b), "again");
}

FIXTURE_TEST(buffer_reuses_its_front_before_it_grows)
{
    struct fixture *f = *state;
    uint8_t part[100] = {};
    for (int i = 0; i < 10000; i++) {
        buffer_append(&f->b, bytes_of(part, sizeof part));
        if (i > 0)
            buffer_consume(&f->b, sizeof part);
    }
    assert_true(f->b.capacity <= 1024);
    assert_true(f->allocator.calls <= 4);
}

FIXTURE_TEST(buffer_behaves_as_a_queue_of_bytes)
{
    struct fixture *f = *state;
    struct random random;
    uint64_t written = 0, read = 0;
    random_init(&random, unit_seed(__func__));
    for (uint64_t round = unit_rounds(20000); round > 0; round--) {
        uint64_t size = random_below(&random, 90);
        if (random_below(&random, 2) == 0) {
            for (uint64_t i = 0; i < size; i++, written++)
                buffer_append(&f->b, bytes_of(&(uint8_t){(uint8_t)(written * 7)}, 1));
            continue;
        }
        size = size < buffer_size(&f->b) ? size : buffer_size(&f->b);
        for (uint64_t i = 0; i < size; i++, read++)
            assert_int_equal(buffer_bytes(&f->b).data[i], (uint8_t)(read * 7));
        buffer_consume(&f->b, size);
        assert_int_equal(buffer_size(&f->b), written - read);
    }
}

FIXTURE_TEST(buffer_move_empties_the_one_and_frees_the_others_content)
{
    struct fixture *f = *state;
    struct buffer into;
    buffer_init(&into, &f->allocator.allocator);
    buffer_append_text(&into, "old");
    buffer_append_text(&f->b, "new");
    buffer_consume(&f->b, 1);
    buffer_move(&into, &f->b);
    assert_bytes_are(buffer_bytes(&into), "ew");
    assert_int_equal(f->b.capacity, 0);
    assert_int_equal(f->allocator.live, 1);
    buffer_close(&into);
}

/* --- what is pending ----------------------------------------------------------------------- */

FIXTURE_TEST(buffer_join_borrows_what_arrived_when_nothing_is_pending)
{
    struct fixture *f = *state;
    struct bytes arrived = bytes_text("whole"), joined = buffer_join(&f->b, arrived);
    assert_ptr_equal(joined.data, arrived.data);
    buffer_keep_rest(&f->b, joined, 5);
    assert_int_equal(f->allocator.calls, 0);
}

FIXTURE_TEST(buffer_keep_rest_keeps_what_was_not_parsed)
{
    struct fixture *f = *state;
    struct bytes joined = buffer_join(&f->b, bytes_text("abcd"));
    buffer_keep_rest(&f->b, joined, 1);
    joined = buffer_join(&f->b, bytes_text("ef"));
    assert_bytes_are(joined, "bcdef");
    buffer_keep_rest(&f->b, joined, 3);
    joined = buffer_join(&f->b, bytes_of(nullptr, 0));
    assert_bytes_are(joined, "ef");
    buffer_keep_rest(&f->b, joined, 0);
    joined = buffer_join(&f->b, bytes_text("g"));
    assert_bytes_are(joined, "efg");
    buffer_keep_rest(&f->b, joined, 3);
    assert_int_equal(f->b.capacity, 0);
}

FIXTURE_TEST(buffer_keep_rest_does_not_forget_a_failure)
{
    struct fixture *f = *state;
    uint8_t large[1000] = {};
    buffer_keep_rest(&f->b, buffer_join(&f->b, bytes_text("ab")), 0);
    failing_allocator_arm(&f->allocator, 1);
    struct bytes joined = buffer_join(&f->b, bytes_of(large, sizeof large));
    assert_bytes_are(joined, "ab");
    buffer_keep_rest(&f->b, joined, 2);
    assert_true(buffer_failed(&f->b));
}

FIXTURE_TEST(buffer_transfer_moves_the_front_whichever_allocation_fails)
{
    struct fixture *f = *state;
    struct buffer from;
    char large[254] = "+";
    memset(large + 1, 'x', sizeof large - 2);
    for (uint64_t n = 0; n < 3; n++) {
        buffer_init(&from, &f->allocator.allocator);
        buffer_append_text(&from, large);
        buffer_append_text(&from, "ab");
        buffer_consume(&from, 1);
        buffer_append_text(&f->b, "-kept");
        buffer_consume(&f->b, 1);
        assert_non_null(buffer_reserve(&f->b, sizeof large));
        const uint8_t *reserved = f->b.data;
        failing_allocator_arm(&f->allocator, n);
        buffer_transfer(&f->b, &from, strlen(large + 1));
        assert_int_equal(failing_allocator_disarm(&f->allocator), n != 0);
        assert_int_equal(f->b.data == reserved, n != 0);
        assert_memory_equal(buffer_bytes(&f->b).data, "kept", 4);
        assert_bytes_equal(bytes_after(buffer_bytes(&f->b), 4), bytes_text(large + 1));
        assert_bytes_equal(buffer_bytes(&from), bytes_text("ab"));
        assert_false(buffer_failed(&from) || buffer_failed(&f->b));
        buffer_close(&from);
        buffer_close(&f->b);
    }
}
