/* The nodes of the cluster: as a picture, and as a list. */
#include "page_internal.h"

#include "kv/leader/health.h"
#include "kv/server/description.h"

#include <inttypes.h>
#include <math.h>

/* Above this number of nodes, the lines of the picture cannot be told apart. */
#define PICTURE_NODES_MAX 10u

/* Sizes in the picture's own units. */
#define PICTURE_WIDTH      360
#define PICTURE_RADIUS     90.0
#define PICTURE_MARGIN     42.0
#define PICTURE_NAME_BYTES 18u

struct place {
    double x, y;
};

static bool is_leader(const struct page *p, const struct view_node *n)
{
    const struct election *e = &p->loop->node->mesh.election;
    return e->leader != nullptr && e->leader == (n->self ? &e->self : n->member);
}

/* --- the picture ---------------------------------------------------------------------------- */

static struct place place_of(const struct page *p, uint32_t i)
{
    const double turn = 2 * 3.14159265358979;
    double begin = p->view.count == 2 ? 0.5 : 0.75; /* two nodes: side by side */
    double angle = turn * (begin + (double)i / p->view.count);
    double radius = p->view.count == 1 ? 0 : PICTURE_RADIUS;
    return (struct place){PICTURE_WIDTH / 2.0 + 1.2 * radius * cos(angle), radius * sin(angle)};
}

static void draw_between(struct page *p, struct place a, struct place b, const char *kind)
{
    buffer_printf(p->out, "<line class=\"%s\" x1=\"%.0f\" y1=\"%.0f\" x2=\"%.0f\" y2=\"%.0f\"/>",
                  kind, a.x, a.y, b.x, b.y);
}

static void draw_line(struct page *p, uint32_t i, uint32_t j, const char *kind)
{
    draw_between(p, place_of(p, i), place_of(p, j), kind);
}

static bool is_slow(const struct view *v, const struct view_node *a, const struct view_node *b)
{
    return view_is_late(v, a, b) || view_is_late(v, b, a) ||
           view_behind_ms(a, b) >= VIEW_BEHIND_MS || view_behind_ms(b, a) >= VIEW_BEHIND_MS;
}

/* Draws only what this node knows: nothing between two nodes that it cannot ask. */
static void draw_link(struct page *p, uint32_t i, uint32_t j)
{
    const struct view *v = &p->view;
    const struct view_node *a = &v->nodes[i], *b = &v->nodes[j];
    if (view_is_linked(a) && view_is_linked(b))
        draw_line(p, i, j, is_slow(v, a, b) ? "late" : "linked");
    else if (a->self || b->self)
        draw_line(p, i, j, "broken");
    else if ((view_is_linked(a) && view_hears(v, a, b)) ||
             (view_is_linked(b) && view_hears(v, b, a)))
        draw_line(p, i, j, "linked");
}

/* False if clients get errors for writes on this node, as far as its peers know. */
static bool takes_writes(const struct page *p, const struct view_node *n)
{
    const struct node *node = p->loop->node;
    if (n->refusals != 0)
        return false;
    return !n->self || (clients_state(&node->clients) == NODE_UP && !p->loop->stopping &&
                        !node->clients.script_is_late &&
                        node->replica.config.min_acks <= mesh_linked_count(&node->mesh));
}

/* Returns the class of a node in page.html. */
static const char *kind_of(const struct page *p, const struct view_node *n)
{
    const struct view_node *whom;
    if (!view_is_linked(n))
        return view_is_starting(n) || view_witness(&p->view, n) != nullptr ? "apart" : "down";
    bool is_late = n->lateness.late != LATE_NOT || n->lateness.rests != LATE_NOT ||
                   view_late(&p->view, n) != nullptr ||
                   view_behind(&p->view, n, &whom) >= VIEW_BEHIND_MS;
    return takes_writes(p, n) && !is_late ? "up" : "late";
}

/* Writes the name of a node; the address if it is unknown. name: ADDRESS_TEXT_BYTES. */
static void page_cluster_put_name(const struct view_node *n, char *name)
{
    if (n->name == nullptr)
        view_address(n, name);
    else
        snprintf(name, ADDRESS_TEXT_BYTES, "%s", n->name);
}

/* Returns the path of a check mark, an exclamation mark or a cross. */
static const char *mark_of(const char *kind)
{
    if (strcmp(kind, "up") == 0)
        return "M-7 0l5 5 9-10";
    return strcmp(kind, "down") == 0 ? "M-6-6 6 6M6-6-6 6" : "M0-9V3M0 6v3";
}

/* Where a name begins to differ from each name of the picture. The first place is its beginning. */
struct label {
    char name[ADDRESS_TEXT_BYTES];
    size_t places[1 + PICTURE_NODES_MAX], count;
};

static bool label_keeps(const struct label *l, size_t at, size_t reach)
{
    for (const size_t *place = l->places; place < l->places + l->count; place++) {
        if (at + reach >= *place && at <= *place + reach)
            return true;
    }
    return false;
}

/* An ellipsis stands for each run of characters that are left out. Returns the width; without `out`, prints nothing. */
static size_t label_print(const struct label *l, size_t reach, struct buffer *out)
{
    size_t width = 0;
    for (size_t at = 0; l->name[at] != '\0'; at++) {
        const bool is_kept = label_keeps(l, at, reach);
        if (!is_kept && !label_keeps(l, at - 1, reach))
            continue;
        width++;
        if (out != nullptr && is_kept)
            html_bytes(out, bytes_of(l->name + at, 1));
        else if (out != nullptr)
            buffer_append_text(out, "…");
    }
    return width;
}

/* A long name keeps the parts that tell it from the others, such as the number of a pod. */
static void draw_label(struct page *p, const struct view_node *n)
{
    struct label l = {.count = 1};
    char other[ADDRESS_TEXT_BYTES];
    size_t reach = PICTURE_NAME_BYTES;
    page_cluster_put_name(n, l.name);
    for (const struct view_node *o = p->view.nodes; o < p->view.nodes + p->view.count; o++) {
        size_t at = 0;
        page_cluster_put_name(o, other);
        while (l.name[at] != '\0' && l.name[at] == other[at])
            at++;
        if (o != n)
            l.places[l.count++] = at;
    }
    while (reach > 0 && label_print(&l, reach, nullptr) > PICTURE_NAME_BYTES)
        reach--;
    label_print(&l, reach, p->out);
}

static void draw_node(struct page *p, uint32_t i)
{
    const struct view_node *n = &p->view.nodes[i];
    struct place at = place_of(p, i);
    const char *kind = kind_of(p, n);
    buffer_printf(p->out, "<g class=\"%s\" transform=\"translate(%.0f %.0f)\">", kind, at.x, at.y);
    buffer_printf(p->out, "<circle r=\"17\"/><path d=\"%s\"/><text y=\"%d\">", mark_of(kind),
                  at.y < 0 ? -25 : 35);
    draw_label(p, n);
    buffer_append_text(p->out, "</text>");
    if (is_leader(p, n))
        buffer_append_text(p->out, "<circle class=\"leader\" r=\"21\"/>");
    buffer_append_text(p->out, "</g>");
}

static bool relays_a_gateway(struct bytes list, const struct view_node *n)
{
    struct bytes row;
    for (unsigned i = 0;
         n->name != nullptr && (row = description_item(list, "gateway", i)).size > 0; i++) {
        if (bytes_equal(description_pair(row, "relay"), bytes_text(n->name)))
            return true;
    }
    return false;
}

/* One box stands for all gateways, with a line to each node that they use. */
static void draw_gateways(struct page *p, struct place at)
{
    const struct bytes list = buffer_bytes(&p->gateways);
    const uint64_t count = fields_number(list, "gateways");
    const uint64_t relayed = fields_number(list, "gateways_relayed");
    const uint64_t refused = fields_number(list, "gateways_refused");
    for (uint32_t i = 0; i < p->view.count; i++) {
        if (is_leader(p, &p->view.nodes[i]) && (count > relayed || count == 0))
            draw_between(p, at, place_of(p, i), count > 0 ? "linked" : "broken");
        else if (relays_a_gateway(list, &p->view.nodes[i]))
            draw_between(p, at, place_of(p, i), "late");
    }
    const char *kind = count == 0 ? "down" : relayed + refused > 0 ? "late" : "up";
    buffer_printf(p->out, "<g class=\"%s\" transform=\"translate(%.0f %.0f)\">", kind, at.x, at.y);
    buffer_printf(p->out,
                  "<rect x=\"-52\" y=\"-12\" width=\"104\" height=\"24\" rx=\"6\"/>"
                  "<text y=\"4\">%" PRIu64 " gateway%s</text></g>",
                  count, count == 1 ? "" : "s");
}

void page_picture(struct page *p)
{
    const struct bytes list = buffer_bytes(&p->gateways);
    const bool has_gateways =
        fields_number(list, "gateways") + fields_number(list, "gateways_refused") > 0;
    /* Fewer than three nodes leave no room in their middle. */
    const struct place gateways = {PICTURE_WIDTH / 2.0, p->view.count < 3 ? -60 : 12};
    double top = has_gateways ? fmin(0, gateways.y) : 0, bottom = 0;
    if (p->view.count > PICTURE_NODES_MAX)
        return;
    for (uint32_t i = 0; i < p->view.count; i++) {
        top = fmin(top, place_of(p, i).y);
        bottom = fmax(bottom, place_of(p, i).y);
    }
    buffer_printf(p->out,
                  "<svg class=\"picture\" viewBox=\"0 %.0f %d %.0f\" role=\"img\" aria-label=\"The "
                  "nodes and their connections; the list says the same\">",
                  top - PICTURE_MARGIN, PICTURE_WIDTH, bottom - top + 2 * PICTURE_MARGIN);
    for (uint32_t i = 0; i < p->view.count; i++) {
        for (uint32_t j = i + 1; j < p->view.count; j++)
            draw_link(p, i, j);
    }
    if (has_gateways)
        draw_gateways(p, gateways);
    for (uint32_t i = 0; i < p->view.count; i++)
        draw_node(p, i);
    buffer_append_text(p->out, "</svg>");
}

/* --- the list ------------------------------------------------------------------------------- */

static void describe_linked(struct page *p, const struct view_node *n)
{
    const struct view_node *whom = nullptr;
    const struct link *sender = n->self ? nullptr : n->member->sender;
    uint64_t behind_ms = view_behind(&p->view, n, &whom);
    if (sender != nullptr && sender->delta_out.active && !sender->delta_out.scrub) {
        buffer_printf(p->out, "fetching what it missed, %u %% done",
                      sender->delta_out.partition * 100 / STORE_PARTITIONS);
    } else if (behind_ms >= VIEW_BEHIND_MS) {
        html_duration(p->out, behind_ms * 1000);
        buffer_append_text(p->out, " behind ");
        html_text(p->out, whom->name);
    } else if (n->refusals != 0) {
        buffer_append_text(p->out, "refuses writes");
    } else if ((whom = view_late(&p->view, n)) != nullptr) {
        html_printf(p->out, "some seconds behind %s", whom->name);
    } else {
        buffer_append_text(p->out, "up to date");
    }
}

static void describe_self(struct page *p, const struct view_node *n)
{
    const struct node *node = p->loop->node;
    buffer_append_text(p->out, "this node, ");
    if (p->loop->stopping) {
        buffer_append_text(p->out, "stopping");
        return;
    }
    switch (clients_state(&node->clients)) {
    case NODE_JOINING:
        buffer_append_text(p->out, "joining");
        break;
    case NODE_READONLY:
        buffer_append_text(p->out, "refuses writes");
        break;
    case NODE_UP:
        if (node->clients.script_is_late)
            buffer_append_text(p->out, "busy with a script");
        else if (p->view.count > 1 && mesh_linked_count(&node->mesh) == 0)
            buffer_append_text(p->out, "not connected to any other node");
        else if (node->replica.config.min_acks > mesh_linked_count(&node->mesh))
            buffer_append_text(p->out, "too few peers to confirm writes");
        else
            describe_linked(p, n);
    }
}

static void describe_lost(struct page *p, const struct view_node *n)
{
    const struct member *m = n->member;
    bool all = true, runs = view_witness(&p->view, n) != nullptr;
    /* A node that runs gets these writes through other nodes. */
    uint64_t missed = m == nullptr || runs ? 0 : mesh_lag_records(&p->loop->node->mesh, m, &all);
    if (view_is_starting(n)) {
        buffer_append_text(p->out, m != nullptr && m->sender != nullptr
                                       ? "running, and still connecting"
                                       : "running, and loading its data");
        return;
    }
    if (n->links_to || n->links_from) {
        buffer_append_text(p->out, "connected in one direction only");
        return;
    }
    if (n->address != nullptr && n->address->refusal == REFUSED_CLOCK) {
        buffer_append_text(p->out, "not connected, because the clocks differ");
        return;
    }
    if (n->address != nullptr && n->address->refusal == REFUSED_STRANGER) {
        buffer_append_text(p->out, "not reachable; an unknown node has its address");
        return;
    }
    if (n->address != nullptr && address_is_refused(n->address)) {
        buffer_append_text(p->out, "running, but does not accept this node");
        return;
    }
    if (m == nullptr || m->contact_mono_ms == 0) {
        buffer_append_text(p->out, "not reached yet");
        return;
    }
    buffer_append_text(p->out,
                       runs ? "running, but not reachable from here for " : "not reachable for ");
    html_duration(p->out, (p->now.mono_ms - m->contact_mono_ms) * 1000);
    if (missed == 0)
        return;
    buffer_append_text(p->out, all ? "; has missed " : "; has missed at least ");
    html_number(p->out, missed);
    buffer_append_text(p->out, " writes of this node");
}

static void describe_distance(struct page *p, const struct view_node *n)
{
    const struct member *m = n->self ? &p->loop->node->mesh.election.self : n->member;
    if (m == nullptr)
        return;
    if (m->region[0] != 0)
        html_printf(p->out, " in %s", m->region);
    if (!n->links_to || (m->region[0] == 0 && !distance_is_far(m)))
        return;
    buffer_printf(p->out, "; round trip %" PRIu64 " ms, sent ", distance_round_trip_ms(m));
    html_size(p->out, m->sent_bytes);
    buffer_append_text(p->out,
                       compression_is_on(m->sender) ? " compressed, received " : ", received ");
    html_size(p->out, m->received_bytes);
}

void page_nodes(struct page *p)
{
    char text[ADDRESS_TEXT_BYTES];
    for (uint32_t i = 0; i < p->view.count; i++) {
        const struct view_node *n = &p->view.nodes[i];
        buffer_printf(p->out, "<li class=\"%s\"><b>", kind_of(p, n));
        page_cluster_put_name(n, text);
        html_text(p->out, text);
        buffer_append_text(p->out, "</b> <span>");
        if (n->member != nullptr) {
            view_address(n, text);
            html_text(p->out, text);
        }
        describe_distance(p, n);
        buffer_append_text(p->out, "</span><p>");
        if (is_leader(p, n))
            buffer_append_text(p->out, "<strong>leader</strong>, ");
        if (n->lateness.rests != LATE_NOT)
            buffer_append_text(p->out, "was slow as the leader, ");
        else if (n->lateness.late != LATE_NOT)
            buffer_append_text(p->out, "slow, ");
        if (n->self)
            describe_self(p, n);
        else if (view_is_linked(n))
            describe_linked(p, n);
        else
            describe_lost(p, n);
        buffer_append_text(p->out, "</p></li>");
    }
}

static void print_voter_names(struct page *p)
{
    struct buffer names;
    buffer_init(&names, p->loop->node->replica.allocator);
    health_print_voters(&p->loop->node->mesh, &names);
    buffer_append_text(&names, ",");
    for (struct bytes rest = buffer_bytes(&names); rest.size > 0;) {
        struct bytes name = bytes_take_until(&rest, ',');
        html_printf(p->out, "%.*s%s", (int)name.size, (const char *)name.data,
                    rest.size > 0 ? ", " : "");
    }
    buffer_close(&names);
}

void page_voters(struct page *p)
{
    const struct mesh *mesh = &p->loop->node->mesh;
    struct health h = health_of(mesh, p->now);
    if (!mesh_has_leader_ports(mesh) || h.voters == 0)
        return;
    buffer_append_text(p->out, "<p class=\"voters\">Voters");
    page_of_own_shard(p);
    buffer_append_text(p->out, ": ");
    print_voter_names(p);
    if (mesh->election.leader == nullptr)
        buffer_append_text(p->out, "; they have no leader");
    else if (strcmp(h.state, "changing") == 0)
        buffer_append_text(p->out, "; a change is running");
    else if (h.may_fail == 0)
        buffer_append_text(p->out, "; no more may fail");
    else
        buffer_printf(p->out, "; %" PRIu32 " more may fail", h.may_fail);
    buffer_append_text(p->out, "</p>");
}
