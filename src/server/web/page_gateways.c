/* The leader's list of gateways, as a table. */
#include "page_internal.h"

#include "kv/client/gateway_list.h"
#include "kv/server/description.h"

static void print_gateway_text(struct page *p, const char *markup, struct bytes text)
{
    buffer_append_text(p->out, markup);
    if (text.size > 0)
        html_printf(p->out, "%.*s", (int)text.size, (const char *)text.data);
}

static void print_refused_row(struct page *p, struct bytes row)
{
    const uint64_t first_ms = description_pair_number(row, "first_ms");
    print_gateway_text(p, "<tr class=\"fault\"><td>", description_pair(row, "ip"));
    buffer_append_text(p->out, "<td>–<td>–<td>refused, first ");
    html_ago(p->out, p->now.wall_ms > first_ms ? p->now.wall_ms - first_ms : 0);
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
    struct buffer summary;
    buffer_init(&summary, p->out->allocator);
    if (fields_number(list, "gateways") > 0)
        description_sum_up_gateways(list, &summary);
    else
        buffer_append_text(&summary, "None is connected");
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
    const uint64_t all = refused + fields_number(list, "gateways");
    const uint64_t shown = all < GATEWAY_LIST_REPORTED ? all : GATEWAY_LIST_REPORTED;
    if (all == 0)
        return;
    buffer_append_text(p->out, "<section class=\"wide\"><h2 id=\"gateways\">Gateways</h2>");
    print_gateways_note(p, list, all - shown);
    buffer_append_text(p->out,
                       "<div class=\"scrolls gateways\" role=\"region\" "
                       "aria-labelledby=\"gateways\" tabindex=\"0\"><table><thead><tr><th>machine"
                       "<th>version<th>connections<th>state</thead><tbody>");
    for (unsigned i = 0; i < shown; i++) {
        if (i < refused)
            print_refused_row(p, description_item(list, "refused_gateway", i));
        else
            print_connected_row(p, description_item(list, "gateway", i - (unsigned)refused));
    }
    buffer_append_text(p->out, "</tbody></table></div></section>\n");
}
