/* The slow commands and the busiest clients of this node, joined with those of its leader. */
#include "page_internal.h"

#include "activity.h"
#include "kv/client/call_samples.h"
#include "kv/peer/report.h"
#include "kv/server/description.h"

/* This node, and the leader. */
#define ACTIVITY_SOURCES 2u

/* Returns the lines of activity.h; none if this node follows no leader. */
static struct bytes lines_of_source(const struct page *p, unsigned source)
{
    if (source == 0)
        return buffer_bytes(&p->activity);
    return p->followed != nullptr ? report_of(p->followed) : bytes_text("");
}

static bool leader_lists_activity(const struct page *p)
{
    return fields_text(lines_of_source(p, 1), "slow_from_us").size > 0;
}

static void print_source_cell(struct page *p, unsigned source)
{
    buffer_append_text(p->out, "<td class=\"node\">");
    html_text(p->out, source == 0 ? p->loop->node->replica.config.name : p->followed->name);
}

static void print_activity_scope(struct page *p)
{
    if (p->followed == nullptr)
        buffer_append_text(p->out, "on this node.");
    else if (leader_lists_activity(p))
        html_printf(p->out, "on this node and on the leader, %s.", p->followed->name);
    else
        html_printf(p->out, "on this node. For forwarded commands, see the page of the leader, %s.",
                    p->followed->name);
}

static uint64_t take_activity_number(struct bytes *row)
{
    uint64_t number;
    return bytes_parse_u64(bytes_take_word(row), &number) ? number : 0;
}

/* Takes a space, and the word after it, which can be empty. */
static struct bytes take_activity_word(struct bytes *row)
{
    size_t size = 0;
    *row = bytes_after(*row, row->size > 0 ? 1 : 0);
    while (size < row->size && row->data[size] != ' ')
        size++;
    const struct bytes word = bytes_of(row->data, size);
    *row = bytes_after(*row, size);
    return word;
}

struct activity_table {
    const char *field;
    double (*rank)(const struct page *p, struct bytes row); /* the greatest comes first */
    void (*print_cells)(struct page *p, struct bytes row); /* four of them */
};

/* Merges the rows of both sources, each of which is in order. */
static void print_activity_table(struct page *p, struct activity_table t)
{
    unsigned shown[ACTIVITY_SOURCES] = {};
    while (shown[0] + shown[1] < ACTIVITY_ROWS) {
        const struct bytes rows[] = {description_item(lines_of_source(p, 0), t.field, shown[0]),
                                     description_item(lines_of_source(p, 1), t.field, shown[1])};
        const unsigned source =
            rows[0].size == 0 || t.rank(p, rows[1]) > t.rank(p, rows[0]) ? 1 : 0;
        if (rows[source].size == 0)
            break;
        buffer_append_text(p->out, "<tr>");
        t.print_cells(p, rows[source]);
        print_source_cell(p, source);
        shown[source]++;
    }
    if (shown[0] + shown[1] == 0)
        buffer_append_text(p->out, "<tr><td colspan=\"5\" class=\"text\">none");
}

/* --- slow commands -------------------------------------------------------------------------- */

static void print_slow_threshold(struct page *p, struct bytes threshold)
{
    uint64_t us;
    if (!bytes_parse_u64(threshold, &us)) {
        buffer_append_text(p->out, "Not recorded (CONFIG SET slowlog-log-slower-than) ");
        return;
    }
    buffer_append_text(p->out, "The last that took at least ");
    html_duration(p->out, us);
    buffer_append_text(p->out, " ");
}

void page_slow_commands_note(struct page *p)
{
    const struct bytes own = fields_text(lines_of_source(p, 0), "slow_from_us");
    const struct bytes leaders = fields_text(lines_of_source(p, 1), "slow_from_us");
    print_slow_threshold(p, own);
    if (leaders.size == 0 || bytes_equal(own, leaders)) {
        print_activity_scope(p);
        return;
    }
    buffer_append_text(p->out, "on this node. ");
    print_slow_threshold(p, leaders);
    html_printf(p->out, "on the leader, %s.", p->followed->name);
}

static double rank_slow_row(const struct page *, struct bytes row)
{
    const uint64_t time_s = take_activity_number(&row);
    return (double)time_s;
}

static void print_slow_cells(struct page *p, struct bytes row)
{
    const uint64_t wall_ms = take_activity_number(&row) * 1000;
    const uint64_t took_us = take_activity_number(&row);
    buffer_append_text(p->out, "<td>");
    html_since(p->out, wall_ms, p->now.wall_ms);
    buffer_append_text(p->out, "<td><code>");
    html_bytes(p->out, take_activity_word(&row));
    buffer_append_text(p->out, "</code><td>");
    html_duration(p->out, took_us);
    buffer_append_text(p->out, "<td class=\"text\">");
    html_bytes(p->out, take_activity_word(&row));
}

void page_slow_commands(struct page *p)
{
    print_activity_table(p, (struct activity_table){"slow", rank_slow_row, print_slow_cells});
}

/* --- busy clients --------------------------------------------------------------------------- */

void page_busy_clients_note(struct page *p)
{
    buffer_append_text(p->out, "Estimated for about the last minute ");
    print_activity_scope(p);
}

static struct call_load take_call_load(struct bytes *row)
{
    struct call_load load;
    load.calls = take_activity_number(row);
    load.us = take_activity_number(row);
    load.bytes = take_activity_number(row);
    return load;
}

static double rank_busy_row(const struct page *p, struct bytes row)
{
    struct call_load total = {};
    for (unsigned source = 0; source < ACTIVITY_SOURCES; source++) {
        struct bytes line = fields_text(lines_of_source(p, source), "busy_total");
        call_load_add(&total, take_call_load(&line));
    }
    return call_load_share(take_call_load(&row), total);
}

static void print_busy_cells(struct page *p, struct bytes row)
{
    const struct call_load load = take_call_load(&row);
    const struct bytes ip = take_activity_word(&row);
    const struct bytes user = take_activity_word(&row);
    const struct bytes name = take_activity_word(&row);
    buffer_append_text(p->out, "<td class=\"text\">");
    html_bytes(p->out, name.size > 0 ? name : bytes_text("a client"));
    buffer_append_text(p->out, "<span>");
    buffer_append_text(p->out, ip.size > 0 ? " at " : "");
    html_bytes(p->out, ip);
    if (user.size > 0 && !bytes_equal(user, bytes_text(USER_DEFAULT))) {
        buffer_append_text(p->out, ", user ");
        html_bytes(p->out, user);
    }
    buffer_append_text(p->out, "</span><td>");
    html_number(p->out, load.calls);
    buffer_append_text(p->out, "<td>");
    html_duration(p->out, load.us);
    buffer_append_text(p->out, "<td>");
    html_size(p->out, load.bytes);
}

void page_busy_clients(struct page *p)
{
    print_activity_table(p, (struct activity_table){"busy", rank_busy_row, print_busy_cells});
}
