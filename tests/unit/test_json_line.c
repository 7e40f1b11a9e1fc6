/* How much of a wrong line the reader takes. */
#include "unit.h"

#include "kv/formats/json_line.h"

#include <errno.h>

#define SHORT_VALUE_BYTES 30000u

/* Reads a line of `head` and many times `unit`. Returns its fault, or "". */
static const char *fault_of_line(const char *head, const char *unit, size_t count, long read_max)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer text, line;
    uint64_t number = 0;
    const char *fault = nullptr;
    buffer_init(&text, &allocator);
    buffer_init(&line, &allocator);
    buffer_append_text(&text, head);
    while (count-- > 0)
        buffer_append_text(&text, unit);
    FILE *in = fmemopen(text.data, buffer_size(&text), "r");
    const struct json_line_limits limits = {SHORT_VALUE_BYTES, UINT64_MAX};
    int result = json_line_read(in, limits, &line, &number, &fault);
    assert_int_equal(result, fault != nullptr ? -EINVAL : 1);
    assert_true(ftell(in) <= read_max);
    assert_int_equal(fclose(in), 0);
    buffer_close(&text);
    buffer_close(&line);
    return fault != nullptr ? fault : "";
}

TEST(json_line_gives_up_a_line_without_an_end)
{
    assert_non_null(strstr(fault_of_line("{\"value\":\"", "v", 100000, 45000), "has no end"));
    assert_non_null(strstr(fault_of_line("{\"list\":[", "\"v\",", 100000, 245000), "too long"));
    assert_non_null(strstr(fault_of_line("", "    ", 100000, 245000), "too long"));
}

TEST(json_line_takes_the_longest_value_in_any_encoding)
{
    static const char *const units[] = {"\\u0000", "\\\"", "\\\\", "}"};
    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++)
        assert_string_equal(
            fault_of_line("\xef\xbb\xbf {\"value\":\"", units[i], SHORT_VALUE_BYTES, 200000), "");
    assert_string_equal(
        fault_of_line("{\"value_base64\":\"", "AAAA", SHORT_VALUE_BYTES / 3, 200000), "");
}
