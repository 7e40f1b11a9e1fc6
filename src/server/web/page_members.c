/* The description of the cluster, as the rows of a table. */
#include "page_internal.h"

#include "kv/server/description.h"
#include "problem_wording.h"

static void print_text_cell(struct buffer *out, struct bytes text)
{
    buffer_append_text(out, text.size == 0 ? PAGE_EMPTY_CELL : "<td>");
    html_bytes(out, text);
}

static void print_figure_cell(struct buffer *out, struct bytes member, const char *field,
                              void (*print)(struct buffer *out, uint64_t value))
{
    const bool is_known = fields_text(member, field).size > 0;
    buffer_append_text(out, is_known ? "<td>" : PAGE_EMPTY_CELL);
    if (is_known)
        print(out, fields_number(member, field));
}

static void print_member_lag(struct buffer *out, uint64_t ms)
{
    if (ms == 0)
        buffer_append_text(out, "0 ms");
    else
        html_duration(out, ms * 1000);
}

/* Continues the cell of the memory. A node of 0.12.0 does not report its limit. */
static void print_fullness(struct buffer *out, struct bytes member)
{
    const uint64_t limit = fields_number(member, "maxmemory_effective");
    if (limit == 0)
        return;
    buffer_append_text(out, fields_is(member, "used_memory_cache", "") ? ", " : "<br>other keys: ");
    html_number(out, fields_number(member, "memory_percent"));
    buffer_append_text(out, " % of ");
    html_size(out, limit);
}

static void print_member_row(struct buffer *out, struct bytes member)
{
    char text[PROBLEM_TEXT_BYTES];
    struct reported_problem r;
    buffer_append_text(out, fields_is(member, "state", "up") ? "<tr>" : "<tr class=\"fault\">");
    print_text_cell(out, fields_text(member, "member"));
    print_text_cell(out, fields_text(member, "state"));
    print_text_cell(out, bytes_text(description_role(member)));
    print_text_cell(out, fields_text(member, "version"));
    print_figure_cell(out, member, "commands_per_second", html_number);
    print_figure_cell(out, member, "clients", html_number);
    print_figure_cell(out, member, "memory_bytes", html_size);
    print_fullness(out, member);
    print_figure_cell(out, member, "lag_ms", print_member_lag);
    buffer_append_text(out, description_item(member, "problem", 0).size == 0
                                ? PAGE_EMPTY_CELL
                                : "<td class=\"text\">");
    for (unsigned i = 0; assessment_read_problem(member, i, &r); i++) {
        buffer_append_text(out, i > 0 ? "<br>" : "");
        html_text(out, wording_of_member(member, &r, false, text));
    }
}

void page_members(struct page *p)
{
    struct bytes rest = buffer_bytes(&p->description), member;
    while (description_take_member(&rest, &member))
        print_member_row(p->out, member);
}
