/* The allocator interface: the C library's behind it, and the failing one that the tests rely on. */
#include "failing_allocator.h"
#include "unit.h"

TEST(allocator_of_c_library_allocates_grows_and_releases)
{
    struct allocator allocator = allocator_of_c_library();
    char *text = allocator_alloc(&allocator, 4);
    assert_non_null(text);
    memcpy(text, "abc", 4);
    text = allocator_resize(&allocator, text, 100000);
    assert_string_equal(text, "abc");
    allocator_free(&allocator, text);
    allocator_free(&allocator, nullptr);
}

TEST(allocator_zalloc_gives_zeroed_memory)
{
    struct allocator allocator = allocator_of_c_library();
    uint8_t *bytes = allocator_zalloc(&allocator, 1000);
    for (size_t i = 0; i < 1000; i++)
        assert_int_equal(bytes[i], 0);
    allocator_free(&allocator, bytes);
}

TEST(failing_allocator_fails_at_the_call_it_is_told)
{
    struct failing_allocator allocator;
    failing_allocator_init(&allocator);
    void *first = allocator_alloc(&allocator.allocator, 10);
    failing_allocator_arm(&allocator, 2);
    void *second = allocator_alloc(&allocator.allocator, 10);
    assert_non_null(second);
    assert_null(allocator_resize(&allocator.allocator, first, 20));
    void *third = allocator_zalloc(&allocator.allocator, 10);
    assert_non_null(third);
    assert_true(failing_allocator_disarm(&allocator));
    failing_allocator_arm(&allocator, 1);
    assert_false(failing_allocator_disarm(&allocator));
    assert_int_equal(allocator.live, 3);
    assert_int_equal(allocator.live_bytes, 30);
    allocator_free(&allocator.allocator, first);
    allocator_free(&allocator.allocator, second);
    allocator_free(&allocator.allocator, third);
    assert_int_equal(allocator.live, 0);
    assert_int_equal(allocator.live_bytes, 0);
}

TEST(failing_allocator_moves_what_grows_with_its_content)
{
    struct failing_allocator allocator;
    failing_allocator_init(&allocator);
    char *text = allocator_alloc(&allocator.allocator, 4);
    memcpy(text, "abc", 4);
    text = allocator_resize(&allocator.allocator, text, 50);
    assert_string_equal(text, "abc");
    text = allocator_resize(&allocator.allocator, text, 2);
    assert_memory_equal(text, "ab", 2);
    assert_int_equal(allocator.live, 1);
    allocator_free(&allocator.allocator, text);
}

TEST(allocator_zalloc_returns_null_without_memory)
{
    struct failing_allocator allocator;
    failing_allocator_init(&allocator);
    failing_allocator_arm(&allocator, 1);
    assert_null(allocator_zalloc(&allocator.allocator, 10));
}

TEST(counting_allocator_counts_what_is_not_given_back)
{
    struct failing_allocator from;
    struct counting_allocator allocator;
    failing_allocator_init(&from);
    counting_allocator_init(&allocator, &from.allocator);
    char *text = allocator_alloc(&allocator.allocator, 4),
         *other = allocator_alloc(&allocator.allocator, 1);
    memcpy(text, "abc", 4);
    text = allocator_resize(&allocator.allocator, text, 100);
    assert_string_equal(text, "abc");
    assert_int_equal(allocator.bytes, 101);
    failing_allocator_arm(&from, 1);
    assert_null(allocator_resize(&allocator.allocator, text, 200));
    assert_null(allocator_alloc(&allocator.allocator, SIZE_MAX));
    assert_int_equal(allocator.bytes, 101);
    allocator_free(&allocator.allocator, text);
    assert_int_equal(allocator.bytes, 1);
    allocator_free(&allocator.allocator, other);
    assert_int_equal(allocator.bytes, 0);
    assert_int_equal(from.live, 0);
}
