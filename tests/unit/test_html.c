/* HTML: nothing in a text can become a tag or leave an attribute, and numbers have fitting units. */
#include "unit.h"

#include "../../src/server/web/html.h"

/* Each call returns what the last one has printed; borrowed until the next one. */
struct fixture {
    struct allocator allocator;
    struct buffer out;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    f->allocator = allocator_of_c_library();
    buffer_init(&f->out, &f->allocator);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    buffer_close(&f->out);
    free(f);
    return 0;
}

static void assert_printed(struct fixture *f, const char *expected)
{
    assert_bytes_are(buffer_bytes(&f->out), expected);
    buffer_truncate(&f->out, 0);
}

FIXTURE_TEST(html_text_makes_every_byte_harmless)
{
    struct fixture *f = *state;
    html_text(&f->out, "<b title=\"'&\">");
    assert_printed(f, "&#60;b title=&#34;&#39;&#38;&#34;&#62;");
    html_text(&f->out, "a\n\x7f\x1b\xe2\x80\xae~");
    assert_printed(f, "a??????~");
}

FIXTURE_TEST(html_printf_escapes_what_it_has_formatted)
{
    struct fixture *f = *state;
    html_printf(&f->out, "%d<%s", 1, "2>");
    assert_printed(f, "1&#60;2&#62;");
}

FIXTURE_TEST(html_numbers_are_grouped)
{
    struct fixture *f = *state;
    const struct {
        uint64_t number;
        const char *text;
    } cases[] = {{0, "0"}, {999, "999"}, {1000, "1,000"}, {12034005, "12,034,005"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        html_number(&f->out, cases[i].number);
        assert_printed(f, cases[i].text);
    }
}

FIXTURE_TEST(html_units_fit_the_size)
{
    struct fixture *f = *state;
    const struct {
        uint64_t us;
        const char *text;
    } cases[] = {{0, "0 µs"},         {999, "999 µs"},      {1000, "1 ms"},
                 {1999, "1.9 ms"},    {59999999, "59 s"},   {90000000, "1.5 min"},
                 {7200000000, "2 h"}, {86400000000, "1 d"}, {86400000000 * 1500, "1,500 d"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        html_duration(&f->out, cases[i].us);
        assert_printed(f, cases[i].text);
    }
    html_size(&f->out, 1536);
    assert_printed(f, "1.5 KiB");
}
