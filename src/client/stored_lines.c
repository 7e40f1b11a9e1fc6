/* Reads the lines of the table of stored users. */
#include "kv/client/stored_lines.h"

#include <inttypes.h>

uint64_t stored_lines_take_replaces(struct bytes *rules)
{
    const struct bytes prefix = bytes_text(STORED_LINE_REPLACES);
    uint64_t lines = 0;
    if (rules->size < prefix.size || !bytes_equal(bytes_of(rules->data, prefix.size), prefix))
        return 0;
    struct bytes rest = bytes_after(*rules, prefix.size);
    if (!bytes_parse_u64(bytes_take_until(&rest, ' '), &lines) || lines == 0)
        return 0;
    *rules = rest;
    return lines;
}

void stored_lines_add_replaces(struct buffer *out, uint64_t replaces)
{
    if (replaces != 0)
        buffer_printf(out, STORED_LINE_REPLACES "%" PRIu64 " ", replaces);
}

void stored_lines_add_to_list(struct buffer *list, const struct stored_line *line)
{
    buffer_append(list, line->name);
    buffer_append_text(list, " ");
    stored_lines_add_replaces(list, line->replaces);
    buffer_append(list, line->rules);
    buffer_append_text(list, "\n");
}

struct stored_line stored_lines_take(struct bytes *table)
{
    struct stored_line line = {.whole = *table};
    line.rules = bytes_take_until(table, '\n');
    line.whole.size -= table->size;
    line.name = bytes_take_until(&line.rules, ' ');
    line.birth = bytes_take_until(&line.rules, ' ');
    line.replaces = stored_lines_take_replaces(&line.rules);
    return line;
}

struct stored_line stored_lines_seek(struct bytes *table, struct bytes name)
{
    for (struct bytes rest = *table; rest.size > 0; *table = rest) {
        struct stored_line line = stored_lines_take(&rest);
        int order = bytes_compare(line.name, name);
        if (order == 0)
            return line;
        if (order > 0)
            break;
    }
    return (struct stored_line){.whole = bytes_of(table->data, 0)};
}

struct stored_line stored_lines_find(struct bytes table, struct bytes name)
{
    return stored_lines_seek(&table, name);
}
