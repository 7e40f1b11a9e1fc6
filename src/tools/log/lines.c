#include "lines.h"

#include "kv/disk/rewind.h"
#include "kv/tools/when.h"

#include <inttypes.h>

/* A line that is so long gets no further element. */
#define LOG_LINE_FULL_BYTES 160u

void log_lines_init(struct log_lines *l, struct allocator *allocator)
{
    l->count = 0;
    for (size_t i = 0; i < LOG_LINES_MAX; i++)
        buffer_init(&l->ring[i].text, allocator);
}

void log_lines_close(struct log_lines *l)
{
    for (size_t i = 0; i < LOG_LINES_MAX; i++)
        buffer_close(&l->ring[i].text);
}

struct log_line *log_lines_add(struct log_lines *l, uint64_t ms)
{
    struct log_line *line = &l->ring[l->count++ % LOG_LINES_MAX];
    *line = (struct log_line){.ms = ms, .text = line->text};
    buffer_truncate(&line->text, 0);
    return line;
}

struct buffer *log_lines_add_total(struct log_lines *l, uint64_t ms)
{
    const struct log_line *last =
        l->count == 0 ? nullptr : &l->ring[(l->count - 1) % LOG_LINES_MAX];
    if (last != nullptr && last->is_total && last->ms == ms)
        l->count--;
    struct log_line *line = log_lines_add(l, ms);
    line->is_total = true;
    return &line->text;
}

struct buffer *log_lines_add_element(struct log_lines *l, uint64_t ms, const char *verb,
                                     const struct key_sight *after)
{
    struct log_line *line = l->count == 0 ? nullptr : &l->ring[(l->count - 1) % LOG_LINES_MAX];
    if (line == nullptr || line->ms != ms || line->verb == nullptr || strcmp(line->verb, verb) != 0)
        line = log_lines_add(l, ms);
    line->verb = verb;
    line->after = *after;
    if (buffer_size(&line->text) >= LOG_LINE_FULL_BYTES) {
        line->unlisted++;
        return nullptr;
    }
    buffer_append_text(&line->text, buffer_size(&line->text) > 0 ? ", " : "");
    return &line->text;
}

static void log_line_print(const struct log_line *line, const struct rewind *r, struct buffer *out)
{
    const uint64_t ms = line->is_dated ? line->ms : rewind_time_ms(r, stamp_of_wall(line->ms));
    buffer_printf(out, "%s  ", when_text(ms, (char[WHEN_TEXT_BYTES]){}));
    if (line->verb != nullptr)
        buffer_printf(out, "%s ", line->verb);
    buffer_append(out, buffer_bytes(&line->text));
    out->failed |= buffer_failed(&line->text);
    if (line->unlisted > 0)
        buffer_printf(out, " and %" PRIu64 " more", line->unlisted);
    if (line->verb != nullptr && line->after.type == nullptr) {
        buffer_append_text(out, "; the key is gone");
    } else if (line->verb != nullptr && line->after.type->kind != RECORD_KEY) {
        buffer_printf(out, "; the %s has ", line->after.type->name);
        sight_describe_size(&line->after, out);
    } else if (line->verb != nullptr) {
        buffer_printf(out, "; the string has %" PRIu64 " bytes", line->after.size);
    }
    buffer_append_text(out, "\n");
}

void log_lines_print(const struct log_lines *l, const struct rewind *r, struct buffer *out)
{
    const uint64_t first = l->count > LOG_LINES_MAX ? l->count - LOG_LINES_MAX : 0;
    if (first > 0)
        buffer_printf(out, "(%" PRIu64 " earlier %s left out)\n", first,
                      first == 1 ? "line is" : "lines are");
    for (uint64_t i = first; i < l->count; i++)
        log_line_print(&l->ring[i % LOG_LINES_MAX], r, out);
}
