/* Collects the nodes, and compares their vectors. */
#include "kv/server/view.h"

#include "kv/base/hash.h"
#include "kv/commands/slow_nodes.h"
#include "kv/leader/health.h"
#include "kv/peer/blank.h"

#include <stdlib.h>

/* Less than a second, because ticks are not exact. */
#define NOTE_MS 900u

/* --- the nodes ------------------------------------------------------------------------------ */

static bool view_is_live(const struct link *l)
{
    return l != nullptr && l->state == LINK_LIVE;
}

static void add_self(struct view *v)
{
    const struct replica *r = &v->node->replica;
    const struct mesh *mesh = &v->node->mesh;
    v->nodes[v->count++] =
        (struct view_node){.name = r->config.name,
                           .self = true,
                           .refusals = replica_refusals(r, v->now),
                           .lateness = slow_nodes_report(mesh, &mesh->election.self, v->now),
                           .origin = r->origin,
                           .vector = &r->vector};
}

static void add_member(struct view *v, uint32_t i)
{
    const struct members *members = &v->node->mesh.members;
    const struct member *m = members->list[i];
    v->nodes[v->count++] =
        (struct view_node){.name = m->name,
                           .member = m,
                           .address = members_address_of(members, m),
                           .links_to = view_is_live(m->sender),
                           .links_from = view_is_live(m->receiver),
                           .refusals = m->refusals & ~MEMBER_IS_BLANK,
                           .lateness = slow_nodes_report(&v->node->mesh, m, v->now),
                           .index = i + 1,
                           .origin = m->run,
                           .vector = &m->confirmed};
}

/* After --forget-after, an election still waits for a voter. */
static bool view_shows_member(const struct mesh *mesh, const struct member *m)
{
    return member_is_active(m) ||
           (member_counts(m) && mesh_has_leader_ports(mesh) && health_is_voter(mesh, m));
}

static uint64_t view_ip_hash(const struct view *v, const struct address *a)
{
    uint64_t resolved = v->past->ip_hashes[a->list];
    return resolved != 0 ? resolved : hash_key(bytes_text(a->host));
}

static bool view_is_shared_name(const struct members *members, const struct address *a)
{
    for (uint32_t i = 0; i < members->address_count && a->list != 0; i++) {
        if (members->addresses[i]->look_up == a->list)
            return true;
    }
    return false;
}

/* True if the view shows the node at this address under its name, its IP address, or an earlier name of --peers. */
static bool view_is_alias(const struct view *v, const struct address *a)
{
    const struct mesh *mesh = &v->node->mesh;
    const struct node_config *own = &v->node->replica.config;
    if (a->port == own->advertise_port && strcmp(a->host, own->advertise_host) == 0)
        return true;
    for (uint32_t i = 0; i < mesh->members.address_count; i++) {
        const struct address *b = mesh->members.addresses[i];
        if (b->port != a->port || view_ip_hash(v, b) != view_ip_hash(v, a))
            continue;
        /* A name with several addresses may have led to another node than the one at this IP address. */
        if (b->member != nullptr && !view_is_shared_name(&mesh->members, b) &&
            view_shows_member(mesh, b->member))
            return true;
        if (b->list < a->list && (address_is_active(b) || (b->own && b->list == 0)))
            return true;
    }
    return false;
}

/* Nodes without a name come last. */
static int view_compare_names(const void *a, const void *b)
{
    const struct view_node *one = a, *other = b;
    if (one->name == nullptr || other->name == nullptr)
        return (one->name == nullptr) - (other->name == nullptr);
    return strcmp(one->name, other->name);
}

void view_take(struct view *v, const struct node *n, const struct view_past *past,
               struct moment now)
{
    const struct members *members = &n->mesh.members;
    v->node = n;
    v->past = past;
    v->now = now;
    v->count = 0;
    add_self(v);
    for (uint32_t i = 0; i < members->count; i++) {
        if (view_shows_member(&n->mesh, members->list[i]))
            add_member(v, i);
    }
    for (uint32_t i = 0; i < members->address_count; i++) {
        const struct address *a = members->addresses[i];
        if (address_is_active(a) && !view_is_alias(v, a))
            v->nodes[v->count++] = (struct view_node){.address = a};
    }
    qsort(v->nodes, v->count, sizeof v->nodes[0], view_compare_names);
}

void view_address(const struct view_node *n, char *text)
{
    const struct member *m = n->member;
    if (m != nullptr && m->host[0] != 0)
        address_text(m->host, m->port, text);
    else if (n->address != nullptr)
        address_text(n->address->host, n->address->port, text);
    else
        snprintf(text, ADDRESS_TEXT_BYTES, "an unknown address");
}

/* --- who is behind -------------------------------------------------------------------------- */

uint64_t view_behind_ms(const struct view_node *reader, const struct view_node *writer)
{
    uint64_t has = vector_get(reader->vector, writer->origin);
    uint64_t all = vector_get(writer->vector, writer->origin);
    /* 0: the writer has just started, and the reader has not told anything of this run yet. */
    return has == 0 ? 0 : stamp_elapsed_ms(has, all);
}

uint64_t view_behind(const struct view *v, const struct view_node *reader,
                     const struct view_node **whom)
{
    uint64_t most_ms = 0;
    for (uint32_t i = 0; i < v->count; i++) {
        const struct view_node *writer = &v->nodes[i];
        uint64_t ms = view_is_linked(writer) ? view_behind_ms(reader, writer) : 0;
        if (ms <= most_ms)
            continue;
        most_ms = ms;
        *whom = writer;
    }
    return most_ms;
}

void view_note(struct view_past *past, const struct node *n, struct moment now)
{
    struct view v;
    if (past->noted_mono_ms != 0 && now.mono_ms - past->noted_mono_ms < NOTE_MS)
        return;
    past->noted_mono_ms = now.mono_ms;
    view_take(&v, n, past, now);
    for (uint32_t i = 0; i < v.count * v.count; i++) {
        const struct view_node *reader = &v.nodes[i / v.count], *writer = &v.nodes[i % v.count];
        if (!view_is_linked(reader) || !view_is_linked(writer))
            continue;
        if (reader != writer && past->linked_mono_ms == 0)
            past->linked_mono_ms = now.mono_ms;
        uint64_t behind_ms = view_behind_ms(reader, writer);
        if (behind_ms >= VIEW_LATE_MS && behind_ms < VIEW_BEHIND_MS)
            past->late_mono_ms[reader->index][writer->index] = now.mono_ms;
    }
}

bool view_is_late(const struct view *v, const struct view_node *reader,
                  const struct view_node *writer)
{
    uint64_t mono_ms = v->past->late_mono_ms[reader->index][writer->index];
    return mono_ms != 0 && v->now.mono_ms - mono_ms < VIEW_RECENT_MS;
}

const struct view_node *view_late(const struct view *v, const struct view_node *reader)
{
    for (uint32_t i = 0; i < v->count; i++) {
        const struct view_node *writer = &v->nodes[i];
        if (view_is_linked(writer) && view_is_late(v, reader, writer))
            return writer;
    }
    return nullptr;
}

/* --- nodes that are not linked -------------------------------------------------------------- */

bool view_is_starting(const struct view_node *n)
{
    const struct member *m = n->member;
    return (n->address != nullptr && n->address->refusal == REFUSED_LOADING) ||
           (m != nullptr && m->sender != nullptr && m->receiver != nullptr);
}

bool view_hears(const struct view *v, const struct view_node *n, const struct view_node *lost)
{
    const struct member *m = lost->member;
    if (m == nullptr || lost->origin == 0 || (m->clock_ms == 0 && v->past->linked_mono_ms == 0))
        return false;
    /* Stamps are of the other node's clock. */
    uint64_t told_ms = clock_wall_ms(&v->node->replica.clock, vector_get(n->vector, lost->origin));
    uint64_t now_ms = v->now.wall_ms + (uint64_t)m->clock_difference_ms;
    /* After a restart, this node has no last word of `lost`. News from before its first link may be those of a dead node. */
    uint64_t silent_ms =
        m->clock_ms != 0 ? m->clock_ms : now_ms - (v->now.mono_ms - v->past->linked_mono_ms);
    return told_ms > silent_ms + VIEW_LATE_MS && told_ms + 2 * LINK_SILENCE_MS > now_ms;
}

const struct view_node *view_witness(const struct view *v, const struct view_node *lost)
{
    for (uint32_t i = 0; i < v->count; i++) {
        const struct view_node *n = &v->nodes[i];
        if (!n->self && view_is_linked(n) && view_hears(v, n, lost))
            return n;
    }
    return nullptr;
}
