/* A table with a row for each shard, from this node's probes of their leader ports. */
#include "page_internal.h"

#include "kv/client/shard_map.h"
#include "problem_wording.h"

#include <inttypes.h>

static void print_shard_node(struct page *p, const struct shard_node *n)
{
    char address[ADDRESS_TEXT_BYTES];
    address_text(n->host, n->port, address);
    html_text(p->out, address);
}

/* Returns NULL if the node is fine, or has not been probed yet. */
static const char *fault_of_shard_node(const struct shard_map *map, const struct shard_node *n)
{
    if (n->health == SHARD_NODE_DOWN)
        return " does not answer";
    if (n->health == SHARD_NODE_WRONG)
        return " is no leader port of this shard";
    if (shard_node_disagrees(map, n))
        return " has another map";
    return n->health == SHARD_NODE_WAITS ? " serves no clients" : nullptr;
}

static void print_shard_faults(struct page *p, const struct shard_map *map, const struct shard *s,
                               enum severity severity)
{
    const struct shard_node *nodes = &map->nodes[s->first_node];
    unsigned count = 0;
    for (const struct shard_node *n = nodes; n < nodes + s->node_count; n++) {
        const char *fault = fault_of_shard_node(map, n);
        const bool has_problem = n->health > SHARD_NODE_UNKNOWN && n->problem != nullptr;
        char address[ADDRESS_TEXT_BYTES], text[PROBLEM_TEXT_BYTES];
        if (fault == nullptr && !has_problem)
            continue;
        buffer_append_text(p->out, count++ == 0 ? "<td class=\"text\">" : "<br>");
        address_text(n->host, n->port, address);
        if (has_problem &&
            (n->problem == &PROBLEM_TABLE[PROBLEM_SHARD_FILE] || !shard_node_disagrees(map, n)))
            html_text(p->out, wording_of_probe(n->problem, address, text));
        else
            html_printf(p->out, "%s%s", address, fault);
    }
    if (count == 0 && severity > SEVERITY_OK)
        buffer_append_text(p->out, "<td class=\"text\">see <code>simple-kv status</code>");
    else if (count == 0)
        buffer_append_text(p->out, PAGE_EMPTY_CELL);
}

static void print_shard_row(struct page *p, const struct shard_map *map, uint32_t shard)
{
    const struct shard *s = &map->shards[shard];
    const struct shard_node *nodes = &map->nodes[s->first_node], *best = shard_map_best(map, shard);
    const enum severity severity = assessment_of_shard(map, shard);
    uint32_t up = 0;
    for (const struct shard_node *n = nodes; n < nodes + s->node_count; n++)
        up += n->health >= SHARD_NODE_WAITS;
    buffer_append_text(p->out, severity == SEVERITY_CRITICAL  ? "<tr class=\"fault\"><td>"
                               : severity == SEVERITY_WARNING ? "<tr class=\"late\"><td>"
                                                              : "<tr><td>");
    html_text(p->out, s->name);
    buffer_printf(p->out, "<td>%s<td>",
                  shard_is_down(map, shard) ? "down" : severity_name(severity));
    html_number(p->out, s->slot_count);
    buffer_printf(p->out, "<td>%" PRIu32 " of %" PRIu32, up, s->node_count);
    buffer_append_text(p->out, best->health == SHARD_NODE_LEADS ? "<td>" : PAGE_EMPTY_CELL);
    if (best->health == SHARD_NODE_LEADS)
        print_shard_node(p, best);
    print_shard_faults(p, map, s, severity);
}

static const struct shard_map *map_of_page(const struct page *p)
{
    const struct shard_map *map = p->loop->node->clients.shards;
    return map != nullptr && map->node_count > 0 ? map : nullptr;
}

void page_shards(struct page *p)
{
    const struct shard_map *map = map_of_page(p);
    if (map == nullptr)
        return;
    buffer_append_text(p->out,
                       "<section class=\"wide\"><h2 id=\"shards\">Shards</h2>"
                       "<div class=\"scrolls rows shards\" role=\"region\" "
                       "aria-labelledby=\"shards\" tabindex=\"0\"><table><thead><tr><th>name"
                       "<th>state<th>slots<th>nodes up<th>leader<th>problems</thead><tbody>");
    for (uint32_t i = 0; i < map->shard_count; i++)
        print_shard_row(p, map, i);
    buffer_append_text(p->out, "</tbody></table></div></section>\n");
}

void page_of_own_shard(struct page *p)
{
    const struct shard_map *map = map_of_page(p);
    if (map != nullptr)
        html_printf(p->out, " of shard %s", map->shards[map->own].name);
}
