/* The settings of the cluster in the file of members. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/peer/settings.h"

#define LINE "=notify-keyspace-events "

static bool parse(struct settings *s, const char *lines)
{
    struct bytes text = bytes_text(lines);
    return settings_parse(s, &text);
}

TEST(settings_leave_the_lines_of_members_and_skip_unknown_names)
{
    struct settings s = {.generation = 0};
    struct bytes text = bytes_text("node2 host 8080 4\n=later 9 a b\n" LINE "7 gxE\n");
    assert_true(settings_parse(&s, &text));
    assert_true(bytes_equal(text, bytes_text("node2 host 8080 4\n")));
    assert_string_equal(s.all[SETTING_EVENTS].text, "gxE");
}

TEST(settings_keep_the_greater_stamp_and_then_the_greater_text)
{
    struct settings s = {.generation = 0};
    assert_true(parse(&s, LINE "7 b\n" LINE "6 z\n" LINE "7 c\n" LINE "7 a\n" LINE "7 c\n"));
    assert_string_equal(s.all[SETTING_EVENTS].text, "c");
    assert_int_equal(s.generation, 2);
}

TEST(settings_of_a_client_beat_a_stamp_from_a_clock_that_was_ahead)
{
    struct settings s = {.generation = 0};
    assert_true(parse(&s, LINE "900 z\n"));
    settings_set(&s, SETTING_EVENTS, 5, "");
    assert_true(parse(&s, LINE "900 z\n"));
    assert_string_equal(s.all[SETTING_EVENTS].text, "");
}

/* Starts a node with the file and the option, and replaces the file. Returns true if `expected` holds. */
static bool starts_with(struct buffer *file, uint32_t node, const char *option,
                        const char *expected)
{
    struct settings s = {.node = node};
    struct notices notices = {};
    struct bytes text = buffer_bytes(file);
    assert_true(settings_parse(&s, &text));
    settings_keep_option(&s, SETTING_MAX_MEMORY, option);
    bool holds = strcmp(settings_choose(&s, SETTING_MAX_MEMORY, &notices), expected) == 0;
    buffer_truncate(file, 0);
    settings_print(&s, file);
    return holds;
}

TEST(settings_yield_to_a_changed_option_until_the_next_change)
{
    struct failing_allocator allocator;
    struct buffer file;
    failing_allocator_init(&allocator);
    buffer_init(&file, &allocator.allocator);
    buffer_printf(&file, "=maxmemory 7 100\n");
    assert_true(starts_with(&file, 1, "8", "100"));
    assert_true(starts_with(&file, 2, "8", "100")); /* with another name */
    assert_true(starts_with(&file, 3, "16", "16"));
    assert_true(starts_with(&file, 3, "16", "16"));
    assert_true(starts_with(&file, 3, "8", "8"));
    buffer_printf(&file, "=maxmemory 9 200\n");
    assert_true(starts_with(&file, 3, "8", "200"));
    buffer_close(&file);
}

TEST(settings_refuse_malformed_lines)
{
    static const char *const lines[] = {"=maxmemory/option 7 1 2\n",
                                        "=maxmemory/option 7 1 2 3\n",
                                        "=",
                                        LINE,
                                        LINE "0 a\n",
                                        LINE "x a\n",
                                        LINE "7 \t\n",
                                        LINE "9223372036854775808 a\n"};
    struct settings s = {.generation = 0};
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++)
        assert_false(parse(&s, lines[i]));
    assert_int_equal(s.generation, 0);
}
