/* Byte slices: comparing, numbers, and the byte order of the formats. */
#include "unit.h"

TEST(bytes_equal_compares_size_and_content)
{
    assert_true(bytes_equal(bytes_text("ab"), bytes_text("ab")));
    assert_false(bytes_equal(bytes_text("ab"), bytes_text("ac")));
    assert_false(bytes_equal(bytes_text("ab"), bytes_text("abc")));
    assert_true(bytes_equal(bytes_of(nullptr, 0), bytes_text("")));
    assert_false(bytes_equal(bytes_of("a\0b", 3), bytes_of("a\0c", 3)));
}

TEST(bytes_compare_puts_a_prefix_first)
{
    static const char *const ASCENDING[] = {"", "a", "aa", "ab", "b", "b ", "\xff"};
    for (size_t i = 0; i < 7; i++) {
        for (size_t k = 0; k < 7; k++) {
            int order = bytes_compare(bytes_text(ASCENDING[i]), bytes_text(ASCENDING[k]));
            assert_true(i < k ? order < 0 : i > k ? order > 0 : order == 0);
        }
    }
    assert_int_equal(bytes_compare(bytes_of(nullptr, 0), bytes_of(nullptr, 0)), 0);
}

TEST(bytes_after_skips_from_the_front)
{
    assert_bytes_are(bytes_after(bytes_text("abc"), 1), "bc");
    assert_bytes_are(bytes_after(bytes_text("abc"), 3), "");
    assert_null(bytes_after(bytes_of(nullptr, 0), 0).data);
}

TEST(bytes_equal_ignoring_case_ignores_that_of_letters_only)
{
    assert_true(bytes_equal_ignoring_case(bytes_text("GeT"), bytes_text("gEt")));
    assert_false(bytes_equal_ignoring_case(bytes_text("GET"), bytes_text("GETS")));
    assert_false(bytes_equal_ignoring_case(bytes_text("["), bytes_text("{")));
    assert_false(bytes_equal_ignoring_case(bytes_text("@"), bytes_text("`")));
}

/* --- numbers ------------------------------------------------------------------------------- */

TEST(bytes_parse_u64_takes_whole_numbers)
{
    uint64_t n = 7;
    assert_true(bytes_parse_u64(bytes_text("0"), &n) && n == 0);
    assert_true(bytes_parse_u64(bytes_text("007"), &n) && n == 7);
    assert_true(bytes_parse_u64(bytes_text("18446744073709551615"), &n) && n == UINT64_MAX);
}

TEST(bytes_parse_u64_refuses_anything_else)
{
    static const char *const BAD[] = {"",
                                      "-1",
                                      "+1",
                                      " 1",
                                      "1 ",
                                      "1.0",
                                      "x",
                                      "0x10",
                                      "1e3",
                                      "18446744073709551616",
                                      "99999999999999999999999"};
    for (size_t i = 0; i < sizeof BAD / sizeof BAD[0]; i++) {
        uint64_t n = 7;
        assert_false(bytes_parse_u64(bytes_text(BAD[i]), &n));
        assert_int_equal(n, 7);
    }
}

TEST(bytes_parse_i64_takes_both_signs)
{
    int64_t n = 7;
    assert_true(bytes_parse_i64(bytes_text("-12"), &n) && n == -12);
    assert_true(bytes_parse_i64(bytes_text("9223372036854775807"), &n) && n == INT64_MAX);
    assert_true(bytes_parse_i64(bytes_text("-9223372036854775807"), &n) && n == -INT64_MAX);
    assert_true(bytes_parse_i64(bytes_text("-0"), &n) && n == 0);
}

TEST(bytes_parse_i64_refuses_anything_else)
{
    static const char *const BAD[] = {
        "", "-", "--1", "- 1", "9223372036854775808", "-99999999999999999999", "1-"};
    for (size_t i = 0; i < sizeof BAD / sizeof BAD[0]; i++) {
        int64_t n = 7;
        assert_false(bytes_parse_i64(bytes_text(BAD[i]), &n));
        assert_int_equal(n, 7);
    }
}

TEST(bytes_put_and_get_are_little_endian)
{
    uint8_t at[8];
    put_u64(at, 0x0102030405060708);
    assert_true(at[0] == 8 && at[7] == 1 && get_u64(at) == 0x0102030405060708);
    assert_true(get_u32(at) == 0x05060708 && get_u16(at) == 0x0708);
    put_u16(at, 0xabcd);
    put_u32(at + 2, 0x12345678);
    assert_true(at[0] == 0xcd && at[1] == 0xab && at[2] == 0x78 && at[5] == 0x12);
}
