/* What disks have to give back.
 *
 * Of a write that a client was told is done, and of every vector that peers were told is durable:
 *   --fsync always     it survives every crash of its node
 *   everysec, no       it survives the end of the process; with everysec, a cut of the power too once it is
 *                      older than about a second
 * unless the disk itself was harmed or replaced by an older image since. Such a disk owes nothing any more, but
 * what comes from it still has to be true: invariants 4, 8 and 10 go on. */
#include "checker_internal.h"
#include "keeping.h"

#include "kv/base/check.h"

/* everysec: a second, a tick, and what a sync may take. */
#define UNSYNCED_MS 2000u

static struct node_view *view_of(struct sim *s, const struct sim_node *n)
{
    return &s->checker->views[n->index];
}

void checker_promised(struct sim *s, const struct sim_node *n, uint64_t stamp)
{
    for (uint32_t k = 0; k < s->plan.keys; k++) {
        struct issued *x = issued_find(s->checker, k, stamp, n->config.origin);
        if (x == nullptr || x->promised)
            continue;
        x->promised = true;
        x->promised_by = n->index;
        x->promised_ms = s->now_ms;
    }
}

void checker_power_cut(struct sim *s, const struct sim_node *n)
{
    view_of(s, n)->power_cut = true;
}

void checker_disk_void(struct sim *s, const struct sim_node *n)
{
    struct node_view *v = view_of(s, n);
    v->disk_void = true;
    keeping_void(s, &s->nodes[n->index]);
    CHECK(vector_copy(&v->durable, &s->checker->nothing) == 0);
    for (uint32_t k = 0; k < s->plan.keys; k++) {
        struct key_history *h = &s->checker->keys[k];
        for (uint32_t i = 0; i < h->count; i++) {
            if (h->records[i].promised_by == n->index)
                h->records[i].promised = false;
        }
    }
}

/* What peers may have been told by now. */
void checker_note_durable(struct sim *s, const struct sim_node *n)
{
    if (n->disk.storage != nullptr)
        CHECK(vector_copy(&view_of(s, n)->durable, &n->node->replica.durable) == 0);
}

/* After damage, a node may serve clients only once an undamaged node has compared its data. */
void checker_look_at_refilling(struct sim *s, const struct sim_node *n)
{
    struct node_view *v = view_of(s, n);
    bool ended = v->refilling && !n->node->replica.refilling, sound = false;
    v->refilling = n->node->replica.refilling;
    for (uint32_t i = 0; i < s->size && ended; i++) {
        const struct sim_node *m = &s->nodes[i];
        /* A node that has just ended counts, too: its last frames may still have arrived. */
        sound = sound || (m != n && m->exists && !s->checker->views[i].refilling);
    }
    if (ended && !sound)
        sim_fail(s, 8, "%s was refilled, but every other node was damaged, too", n->name);
}

/* Whether some other node would take it for a write that it has not seen yet. */
static bool is_news(const struct sim *s, const struct sim_node *n, const struct issued *x)
{
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *m = &s->nodes[i];
        const struct vector *seen =
            m->node != nullptr ? &m->node->replica.vector : &s->checker->views[i].durable;
        if (m != n && (m->node != nullptr || m->keeps_disk) &&
            !vector_covers(seen, x->origin, x->stamp))
            return true;
    }
    return false;
}

/* The tombstone was dropped because this node, too, had it on disk. Then the disk was damaged, or replaced by
 * an older one. It may have a deleted record that no vector covers, so no node can know that it was deleted. */
void checker_except_returned(struct sim *s, const struct sim_node *n, uint32_t key)
{
    struct checker *c = s->checker;
    const struct node_view *v = &c->views[n->index];
    const struct seen *is = &v->now[key];
    struct issued *x = issued_find(c, key, is->stamp, is->origin);
    if (!v->returned || n->node == nullptr || x == nullptr || is->tombstone ||
        issued_compare(&c->dropped[key], x) <= 0 || !is_news(s, n, x))
        return;
    x->came_late = true;
    checker_except_below(c, key, c->dropped[key].stamp);
}

static bool has_to_survive(const struct sim *s, const struct sim_node *n, const struct issued *x)
{
    const struct node_view *v = &s->checker->views[n->index];
    bool calm = n->disk.trouble_ms == 0 || n->disk.trouble_ms + UNSYNCED_MS < x->promised_ms;
    /* A paused process syncs nothing. */
    uint64_t since_ms = x->promised_ms > v->resumed_ms ? x->promised_ms : v->resumed_ms;
    switch (n->disk.config.sync) {
    case STORAGE_SYNC_ALWAYS:
        return true;
    case STORAGE_SYNC_EVERYSEC:
        return !v->power_cut ||
               (calm && since_ms + UNSYNCED_MS + n->disk.memory.dials.latency_ms < v->ran_ms);
    default:
        return !v->power_cut;
    }
}

/* It, or what beats it. */
static bool is_held(const struct sim *s, const struct sim_node *n, uint32_t key,
                    const struct issued *x)
{
    const struct seen *is = &s->checker->views[n->index].now[key];
    return is->present && issued_compare(is, x) >= 0;
}

static bool survived(const struct sim *s, const struct sim_node *n, uint32_t key,
                     const struct issued *x)
{
    if (is_held(s, n, key, x))
        return true;
    /* After damage the vector says nothing of what was dropped; but of a live record it need not. */
    if (n->node->replica.refilling)
        return x != &s->checker->keys[key].records[0] || x->tombstone || may_be_gone(s, n, key, x);
    return (x->unvouched || vector_covers(&n->node->replica.vector, x->origin, x->stamp)) &&
           may_be_gone(s, n, key, x);
}

static void check_promises(struct sim *s, const struct sim_node *n, uint32_t key)
{
    struct key_history *h = &s->checker->keys[key];
    for (uint32_t i = 0; i < h->count; i++) {
        struct issued *x = &h->records[i];
        if (!x->promised || x->promised_by != n->index)
            continue;
        if (!survived(s, n, key, x) && has_to_survive(s, n, x))
            sim_fail(s, 11, "%s has lost an acknowledged write to k%u in a crash", n->name, key);
        /* A write that is lost now, or perhaps lost after damage, need not survive the next crash. */
        x->unvouched = x->unvouched || n->node->replica.refilling;
        x->promised =
            is_held(s, n, key, x) || (!n->node->replica.refilling && survived(s, n, key, x));
    }
}

void checker_recovered(struct sim *s, const struct sim_node *n)
{
    struct node_view *v = view_of(s, n);
    v->refilling = n->node->replica.refilling;
    v->returned = v->disk_void;
    if (!n->keeps_disk)
        return;
    /* The segment that steps over lost files may not have survived. Then the same files are missing again. */
    const struct recovery *r = &n->disk.storage->recovery;
    v->disk_void |= n->node->replica.refilling && r->damaged_position < v->lacks_until;
    v->lacks_until = r->lacks_walked ? r->synced : 0;
    if (n->node->replica.refilling && !v->disk_void)
        sim_fail(s, 18, "%s takes its disk for damaged, which it is not: %s", n->name,
                 n->disk.storage->recovery.damage);
    if (!n->node->replica.refilling && !vector_covers_vector(&n->node->replica.vector, &v->durable))
        sim_fail(s, 18, "%s does not come back with what it had said is durable", n->name);
    for (uint32_t k = 0; k < s->plan.keys; k++)
        check_promises(s, n, k);
    for (uint32_t k = 0; k < s->plan.keys; k++)
        checker_except_returned(s, n, k);
    /* Damage stays until a snapshot has taken its place. */
    v->disk_void = v->disk_void && n->node->replica.refilling;
    v->power_cut = false;
}
