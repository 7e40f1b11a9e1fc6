/* What a started node has to have before it answers clients.
 *
 * When a run begins, the vector of each peer that runs is noted. Once the node says that it is ready, it has
 * to hold what those covered, or what beats it; but for peers from which something kept it meanwhile. */
#include "checker_internal.h"

#include "kv/base/check.h"
#include "kv/peer/join.h"

#include <stdlib.h>

/* Before that a fault may still have its effects: connections that seem to stand, pauses between dials. */
#define AFTERMATH_MS 10000u

/* A node that has heard of another one needs some time to tell its peers. */
#define TELLING_MS 1000u

/* How long a start may take at most where data is small: each of several peers may come, and go again. */
#define JOINING_MS_MAX 20000u

void checker_upset(struct sim *s, const struct sim_node *n)
{
    s->checker->views[n->index].upset_ms = s->now_ms;
}

void checker_upset_all(struct sim *s)
{
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++)
        s->checker->views[i].upset_ms = s->now_ms;
}

static bool knows(const struct sim_node *n, const struct sim_node *m)
{
    const struct members *members = &n->node->mesh.members;
    for (uint32_t i = 0; i < members->address_count; i++) {
        if (strcmp(members->addresses[i]->host, m->host) == 0)
            return true;
    }
    return false;
}

/* An operator may let a node start without another one, which is then wrong if that runs. */
static bool has_forgotten(const struct sim_node *n, const struct sim_node *m)
{
    const struct members *members = &n->node->mesh.members;
    for (uint32_t i = 0; i < members->address_count; i++) {
        const struct address *a = members->addresses[i];
        if (strcmp(a->host, m->host) == 0)
            return address_is_forgotten(a) ||
                   (a->member != nullptr && !member_is_active(a->member));
    }
    return false;
}

/* A node tells its peers of a member a moment after it has heard of it, or the forgotten one has returned. */
static void note_unknown(struct sim *s, const struct sim_node *n)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (!knows(n, &s->nodes[i]) || has_forgotten(n, &s->nodes[i]))
            s->checker->views[n->index].told_by_ms[i] = s->now_ms + TELLING_MS;
    }
}

void checker_join_started(struct sim *s, const struct sim_node *n)
{
    struct node_view *v = &s->checker->views[n->index];
    v->joining = true;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *m = &s->nodes[i];
        bool there = m != n && m->node != nullptr && !m->node->replica.refilling;
        CHECK(vector_copy(&v->owed[i], there ? &m->node->replica.vector : &s->checker->nothing) ==
              0);
        there = there && !m->node->replica.joining;
        v->keys[i] = there ? store_live_count(m->node->replica.store) : 0;
    }
}

static bool is_cut(const struct sim *s, uint32_t a, uint32_t b)
{
    return s->blocked[a][b] || s->clogged[a][b] || s->bytes_per_s[a][b] != 0;
}

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Peers that are linked to another node of this name refuse it. */
static bool is_impersonated(const struct sim *s, const struct sim_node *n)
{
    const struct sim_node *other = &s->nodes[SIM_NODES_MAX - 1];
    return !s->healing && other->stranger == STRANGER_NAME && other->config.name == n->name;
}

/* Whether something may still keep the node from its peers that was so when `since_ms` began. */
static bool is_troubled(const struct sim *s, const struct sim_node *n, uint64_t since_ms)
{
    const struct sim_clock *c = &n->clock;
    uint64_t until_ms = later(s->checker->views[n->index].upset_ms, n->paused_until_ms);
    until_ms = later(until_ms, later(n->failing_until_ms, n->disk.failing_until_ms));
    bool clock = c->frozen_ms != 0 || llabs(c->offset_ms) > 2000 || llabs(c->drift_ppm) > 1000;
    return clock || n->node == nullptr || is_impersonated(s, n) ||
           (until_ms != 0 && until_ms + AFTERMATH_MS > since_ms);
}

/* A new node that has been sent any FORGET starts without what its peers may still find. */
static bool has_forgotten_any(const struct sim *s, const struct sim_node *n)
{
    bool any = false;
    for (uint32_t i = 0; i < s->size; i++)
        any = any || has_forgotten(n, &s->nodes[i]);
    return any;
}

static bool is_linked_to(const struct sim_node *n, const struct sim_node *m)
{
    const struct member *member = members_find(&n->node->mesh.members, bytes_text(m->name));
    return member != nullptr && (member->sender != nullptr || member->receiver != nullptr);
}

/* It may have been given the address of one peer that is down, and so have heard of no other. */
static bool can_hear_of(const struct sim *s, const struct sim_node *n, const struct sim_node *m)
{
    bool can = knows(n, m), alone = has_forgotten_any(s, n);
    for (uint32_t i = 0; i < s->size && !can && !alone; i++) {
        const struct sim_node *other = &s->nodes[i];
        can = other->node != nullptr && is_linked_to(n, other) && knows(other, m) &&
              s->checker->views[i].told_by_ms[m->index] <= s->now_ms && !has_forgotten(other, m);
    }
    return can;
}

/* Whether the two could talk to each other all the time since n has started. */
static bool could_reach(const struct sim *s, const struct sim_node *n, const struct sim_node *m)
{
    const struct node_view *v = &s->checker->views[n->index], *w = &s->checker->views[m->index];
    uint64_t since_ms = v->started_ms;
    return knows(n, m) && !is_troubled(s, n, since_ms) && !is_troubled(s, m, since_ms) &&
           w->started_ms <= since_ms && !is_cut(s, n->index, m->index) &&
           !is_cut(s, m->index, n->index);
}

static void check_owed(struct sim *s, const struct sim_node *n, const struct sim_node *m,
                       uint32_t key)
{
    const struct node_view *v = &s->checker->views[n->index];
    const struct key_history *h = &s->checker->keys[key];
    const struct seen *is = &v->now[key];
    const struct issued *x = nullptr;
    for (uint32_t i = 0; i < h->count && x == nullptr; i++) {
        if (vector_covers(&v->owed[m->index], h->records[i].origin, h->records[i].stamp))
            x = &h->records[i];
    }
    if (x == nullptr || x->since <= s->checker->unseen_below[key] ||
        (is->present && issued_compare(is, x) >= 0))
        return;
    bool live = is->present && !is->tombstone;
    if (live || !may_be_gone(s, n, key, x))
        sim_fail(s, 19, "%s serves clients without what %s had of k%u when it started", n->name,
                 m->name, key);
}

/* An impostor has no keys, but answers clients. So a new node that has caught up with it is no longer new. */
static bool may_have_met_impostor(const struct sim *s, const struct sim_node *n)
{
    bool may = false;
    for (uint32_t i = 0; i < s->size; i++)
        may = may || (is_impersonated(s, &s->nodes[i]) && is_linked_to(n, &s->nodes[i]));
    return may;
}

/* A peer that was told to start without m answers clients. So the same holds for a node that has caught up with it. */
static bool follows_forgetter(const struct sim *s, const struct sim_node *n,
                              const struct sim_node *m)
{
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *other = &s->nodes[i];
        if (other->node != nullptr && !other->node->replica.joining && is_linked_to(n, other) &&
            has_forgotten(other, m))
            return true;
    }
    return false;
}

/* A key that has expired is hidden, and counts neither as live nor as a tombstone. */
static bool has_record(struct store *store)
{
    struct store_cursor c;
    struct record rec;
    uint32_t work = 0;
    store_pass_begin(&c, store, STORE_RECORDS, 0, STORE_PARTITIONS);
    bool found = store_pass_next(&c, &work, UINT32_MAX, &rec);
    store_cursor_close(&c);
    return found;
}

/* A node of another cluster, such as a replaced member that has lost its journal, must serve without these keys. */
static bool are_two_clusters(const struct sim_node *n, const struct sim_node *m)
{
    const struct cluster_id *a = &n->node->mesh.cluster.id, *b = &m->node->mesh.cluster.id;
    return a->standing == STANDING_IN_USE && b->standing == STANDING_IN_USE &&
           !cluster_id_equal(a, b);
}

/* Whether n starts with nothing although m, which it has been told of, has had data all the time: then the
 * first writes of its clients would replace that. */
static void check_empty(struct sim *s, const struct sim_node *n, const struct sim_node *m)
{
    const struct node_view *v = &s->checker->views[n->index], *w = &s->checker->views[m->index];
    const struct replica *r = &n->node->replica;
    /* Its keys may have been deleted or have expired since. Or n had tombstones, and has dropped them. Or n has caught
     * up with an impostor of m, and refuses m. */
    if (v->keys[m->index] == 0 || m->node == nullptr ||
        store_live_count(m->node->replica.store) == 0 || w->started_ms > v->started_ms ||
        store_tombstone_count(r->store) > 0 || has_record(r->store) ||
        r->counters.records_received + r->counters.tombstones_dropped > 0 ||
        !can_hear_of(s, n, m) || has_forgotten(n, m) || is_impersonated(s, m) ||
        may_have_met_impostor(s, n) || follows_forgetter(s, n, m) || are_two_clusters(n, m))
        return;
    sim_fail(s, 19, "%s serves clients without any data, although %s runs and had %llu keys",
             n->name, m->name, (unsigned long long)v->keys[m->index]);
}

/* A peer may have no keys left when n catches up with it, and write new ones once the two are cut off. Then n
 * need not wait for these. If that peer answers clients, n is no longer new, and waits for no other peer beyond its timeout. */
static void note_empty_peers(struct sim *s, const struct sim_node *n)
{
    struct node_view *v = &s->checker->views[n->index];
    for (uint32_t i = 0; i < s->size && !n->node->mesh.is_new; i++) {
        const struct sim_node *m = &s->nodes[i];
        if (m->node == nullptr || !is_linked_to(n, m) ||
            store_live_count(m->node->replica.store) != 0)
            continue;
        v->keys[i] = 0;
        if (!m->node->replica.joining)
            memset(v->keys, 0, sizeof v->keys);
    }
}

/* Whether n has records, but its vector covers no writes but its own: it has a part of its first data. */
static bool has_part(const struct sim_node *n)
{
    const struct replica *r = &n->node->replica;
    for (uint32_t i = 0; i < r->vector.count; i++) {
        if (r->vector.entries[i].origin != r->origin)
            return false;
    }
    return store_live_count(r->store) + store_tombstone_count(r->store) > 0 &&
           r->counters.records_received > 0;
}

/* Whether m has data, or will have it again once it runs. */
static bool keeps_data(const struct sim_node *m)
{
    if (m->node == nullptr)
        return m->exists && m->keeps_disk;
    return !m->node->mesh.is_new && store_live_count(m->node->replica.store) > 0 && !has_part(m);
}

/* After damage to its disk, n may have a part of older data. */
static void check_part(struct sim *s, const struct sim_node *n)
{
    for (uint32_t i = 0; i < s->size && !s->checker->views[n->index].returned; i++) {
        const struct sim_node *m = &s->nodes[i];
        if (m != n && !has_forgotten(n, m) && keeps_data(m) && has_part(n))
            sim_fail(s, 19, "%s serves clients with a part of what %s has", n->name, m->name);
    }
}

/* Whether a peer is sending it something. On a slow line, one value can take minutes. */
static bool is_fed(const struct mesh *mesh)
{
    if (mesh->delta_source != nullptr && mesh->delta_source->delta_in.begun)
        return true;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct link *l = mesh->members.list[i]->receiver;
        if (l != nullptr && buffer_size(&l->in) > 0)
            return true;
    }
    return false;
}

/* True if m has come back damaged while a node was still new. Other new nodes wait with that one. */
static bool has_returned_damaged(const struct sim *s, const struct sim_node *m)
{
    const struct node_view *views = s->checker->views;
    for (uint32_t i = 0; i < s->size && views[m->index].refilling; i++) {
        const struct node *other = s->nodes[i].node;
        if (other != nullptr && other->mesh.is_new &&
            views[i].started_ms < views[m->index].started_ms)
            return true;
    }
    return false;
}

/* A new node waits as long as it cannot know whether a peer runs, the clocks disagree, another node has
 * its name, or the peer with its data is damaged. */
static bool may_wait(const struct sim *s, const struct sim_node *n)
{
    const struct members *members = &n->node->mesh.members;
    for (uint32_t i = 0; i < members->address_count && n->node->mesh.is_new; i++) {
        enum refusal refusal = members->addresses[i]->refusal;
        if (refusal == REFUSED_CLOCK || refusal == REFUSED_NAME)
            return true;
    }
    for (uint32_t i = 0; i < s->size && n->node->mesh.is_new; i++) {
        if (is_cut(s, n->index, i) || is_cut(s, i, n->index) ||
            has_returned_damaged(s, &s->nodes[i]))
            return true;
    }
    return false;
}

/* A new node waits JOIN_BOOT_MS for an address that was silent, and has begun to refuse connections. */
static bool awaits_boot(const struct sim *s, const struct sim_node *n)
{
    const struct members *members = &n->node->mesh.members;
    for (uint32_t i = 0; i < members->address_count && n->node->mesh.is_new; i++) {
        const struct address *a = members->addresses[i];
        if (a->absent && a->was_unreachable &&
            sim_now(s, n).mono_ms < a->awaited_mono_ms + JOIN_BOOT_MS)
            return true;
    }
    return false;
}

/* Whatever its peers do, a node that is sound has to be ready some time. */
static void check_patience(struct sim *s, const struct sim_node *n)
{
    struct node_view *v = &s->checker->views[n->index];
    /* If its stamps lead its clock, it waits longer for NTP, but not for ever. */
    bool refused =
        n->node->replica.clock.skew_ms != 0 &&
        s->now_ms < later(v->started_ms, v->upset_ms) + CLOCK_SETTLED_UNSURE_MS + JOINING_MS_MAX;
    if (refused || is_fed(&n->node->mesh) || may_wait(s, n) || join_awaits_founders(&n->node->mesh))
        v->fed_ms = s->now_ms;
    /* A node with only a part of its first data must wait until the operator has forgotten the lost peers, one by one. */
    uint32_t expected = members_expected(&n->node->mesh.members);
    if (n->node->mesh.has_part && expected < v->expected)
        v->fed_ms = s->now_ms;
    v->expected = expected;
    uint64_t since_ms =
        later(later(v->started_ms, v->fed_ms), later(v->upset_ms, n->paused_until_ms));
    if (!n->node->replica.refilling && s->now_ms > since_ms + JOINING_MS_MAX && !awaits_boot(s, n))
        sim_fail(s, 19, "%s is still joining %u ms after it got anything", n->name, JOINING_MS_MAX);
}

void checker_look_at_joining(struct sim *s, const struct sim_node *n)
{
    struct node_view *v = &s->checker->views[n->index];
    if (v->joining && n->node->replica.joining) {
        check_patience(s, n);
        note_unknown(s, n);
        note_empty_peers(s, n);
    }
    if (!v->joining || n->node->replica.joining)
        return;
    v->joining = false;
    check_part(s, n);
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *m = &s->nodes[i];
        if (m != n)
            check_empty(s, n, m);
        for (uint32_t k = 0; k < s->plan.keys && m != n && could_reach(s, n, m); k++)
            check_owed(s, n, m, k);
    }
}

void checker_served(struct sim *s, const struct sim_node *n)
{
    if (n->node->replica.joining)
        sim_fail(s, 19, "%s answers a client while it is joining", n->name);
}
