/* The leader's list of gateways, as a table. */
#include "page_internal.h"

#include "kv/client/gateway_list.h"
#include "kv/server/description.h"

#include <inttypes.h>

static void print_gateway_text(struct page *p, const char *markup, struct bytes text)
{
    buffer_append_text(p->out, markup);
    html_bytes(p->out, text);
}

static void print_refused_row(struct page *p, struct bytes row)
{
    print_gateway_text(p, "<tr class=\"fault\"><td>", description_pair(row, "ip"));
    buffer_append_text(p->out, PAGE_EMPTY_CELL PAGE_EMPTY_CELL "<td>refused, first ");
    html_since(p->out, description_pair_number(row, "first_ms"), p->now.wall_ms);
}

static void print_lost_row(struct page *p, struct bytes row, bool is_replaced)
{
    print_gateway_text(p, is_replaced ? "<tr><td>" : "<tr class=\"fault\"><td>",
                       description_pair(row, "ip"));
    buffer_append_text(p->out, PAGE_EMPTY_CELL PAGE_EMPTY_CELL "<td>lost ");
    html_since(p->out, description_pair_number(row, "lost_ms"), p->now.wall_ms);
    buffer_append_text(p->out, is_replaced ? "; back, or replaced" : "");
}

static void print_lost_rows(struct page *p, struct bytes list, bool are_replaced)
{
    struct bytes row;
    for (unsigned i = 0; (row = description_item(list, "lost_gateway", i)).size > 0; i++) {
        if ((description_pair_number(row, "replaced") != 0) == are_replaced)
            print_lost_row(p, row, are_replaced);
    }
}

static void print_connected_row(struct page *p, struct bytes row)
{
    const struct bytes relay = description_pair(row, "relay");
    struct bytes unreached = description_pair(row, "unreached");
    buffer_append_text(p->out, relay.size + unreached.size > 0 ? "<tr class=\"late\">" : "<tr>");
    print_gateway_text(p, "<td>", description_pair(row, "ip"));
    print_gateway_text(p, "<td>", description_pair(row, "version"));
    buffer_append_text(p->out, "<td>");
    html_number(p->out, description_pair_number(row, "connections"));
    print_gateway_text(p, relay.size > 0 ? "<td>relayed by " : "<td>connected", relay);
    for (const char *before = "; cannot reach "; unreached.size > 0; before = ", ")
        print_gateway_text(p, before, bytes_take_word(&unreached));
}

static void print_gateways_note(struct page *p, struct bytes list, uint64_t hidden)
{
    const uint64_t count = fields_number(list, "gateways");
    struct buffer summary;
    buffer_init(&summary, p->out->allocator);
    if (count > 0) {
        buffer_printf(&summary, "%" PRIu64 " gateway%s ", count, count == 1 ? "" : "s");
        description_sum_up_gateways(list, &summary);
    } else {
        buffer_append_text(&summary, "None is connected");
    }
    print_gateway_text(p, "<p>", buffer_bytes(&summary));
    buffer_close(&summary);
    if (hidden > 0) {
        buffer_append_text(p->out, ". The table omits ");
        html_number(p->out, hidden);
        buffer_append_text(p->out, "; <code>simple-kv status --gateways</code> lists all");
    }
    buffer_append_text(p->out, "</p>");
}

void page_gateways(struct page *p)
{
    const struct bytes list = buffer_bytes(&p->gateways);
    const uint64_t refused = fields_number(list, "gateways_refused");
    const uint64_t connected = fields_number(list, "gateways");
    const uint64_t shown = connected < GATEWAY_LIST_REPORTED ? connected : GATEWAY_LIST_REPORTED;
    if (refused + connected == 0 && fields_is(list, "lost_gateway0", ""))
        return;
    buffer_append_text(p->out, "<section class=\"wide\"><h2 id=\"gateways\">Gateways</h2>");
    print_gateways_note(p, list, connected - shown);
    buffer_append_text(p->out,
                       "<div class=\"scrolls rows gateways\" role=\"region\" "
                       "aria-labelledby=\"gateways\" tabindex=\"0\"><table><thead><tr><th>machine"
                       "<th>version<th>connections<th>state</thead><tbody>");
    print_lost_rows(p, list, false);
    for (unsigned i = 0; i < refused && i < GATEWAY_LIST_REPORTED; i++)
        print_refused_row(p, description_item(list, "refused_gateway", i));
    for (unsigned i = 0; i < shown; i++)
        print_connected_row(p, description_item(list, "gateway", i));
    print_lost_rows(p, list, true);
    buffer_append_text(p->out, "</tbody></table></div></section>\n");
}
