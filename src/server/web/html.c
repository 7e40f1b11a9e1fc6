/* Escapes texts, and chooses units. */
#include "html.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

void html_bytes(struct buffer *out, struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        const uint8_t c = text.data[i];
        if (c < ' ' || c > '~')
            buffer_append_text(out, "?");
        else if (strchr("&<>\"'", c) != nullptr)
            buffer_printf(out, "&#%d;", c);
        else
            buffer_append(out, bytes_of(&c, 1));
    }
}

void html_text(struct buffer *out, const char *text)
{
    html_bytes(out, bytes_text(text));
}

void html_printf(struct buffer *out, const char *format, ...)
{
    char text[HTML_TEXT_BYTES];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    html_text(out, text);
}

void html_number(struct buffer *out, uint64_t number)
{
    if (number < 1000) {
        buffer_append_u64(out, number);
        return;
    }
    html_number(out, number / 1000);
    buffer_printf(out, ",%03u", (unsigned)(number % 1000));
}

struct unit {
    uint64_t size; /* 0 ends the list */
    const char *name;
};

/* Prints the number in the largest unit that fits. Below 10, with one decimal, unless it is 0. */
static void print_in(struct buffer *out, uint64_t number, const struct unit *unit)
{
    while (unit[1].size != 0 && number >= unit[1].size)
        unit++;
    uint64_t whole = number / unit->size, tenth = number % unit->size * 10 / unit->size;
    html_number(out, whole);
    if (whole < 10 && tenth > 0)
        buffer_printf(out, ".%" PRIu64, tenth);
    buffer_append_text(out, unit->name);
}

void html_duration(struct buffer *out, uint64_t us)
{
    static const struct unit units[] = {{1, " µs"},
                                        {1000, " ms"},
                                        {1000000, " s"},
                                        {60000000, " min"},
                                        {3600000000, " h"},
                                        {86400000000, " d"},
                                        {}};
    print_in(out, us, units);
}

void html_ago(struct buffer *out, uint64_t ms)
{
    if (ms < 1000) {
        buffer_append_text(out, "just now");
        return;
    }
    html_duration(out, ms / 1000 * 1000000);
    buffer_append_text(out, " ago");
}

void html_since(struct buffer *out, uint64_t wall_ms, uint64_t now_wall_ms)
{
    html_ago(out, now_wall_ms < wall_ms ? 0 : now_wall_ms - wall_ms);
}

void html_size(struct buffer *out, uint64_t bytes)
{
    static const struct unit units[] = {
        {1, " B"},         {1 << 10, " KiB"},           {1 << 20, " MiB"},
        {1 << 30, " GiB"}, {(uint64_t)1 << 40, " TiB"}, {}};
    print_in(out, bytes, units);
}
