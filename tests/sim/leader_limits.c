/* Which nodes have failed, and which are in a minority. The promises hold only while most nodes have not failed, and a
 * node that has lost data counts as failed until it has caught up. */
#include "leader_internal.h"

#include "checker.h"

#include "kv/base/check.h"

#define CATCH_UP_MS 8000u

struct sim_node *limits_leader(struct sim *s)
{
    struct sim_node *leader = NULL;
    uint64_t began = 0;
    for (uint32_t i = 0; i < s->size; i++) {
        struct sim_node *n = &s->nodes[i];
        if (n->node != NULL && n->node->mesh.election.began > began) {
            began = n->node->mesh.election.began;
            leader = n;
        }
    }
    return leader;
}

static uint32_t members(const struct sim *s)
{
    return s->size - (s->leader->outside != NULL);
}

/* --- lost data ------------------------------------------------------------------------------- */

static bool loses_unsynced(const struct sim *s, const struct sim_node *n, bool power_cut)
{
    return n->disk.config.sync != STORAGE_SYNC_ALWAYS &&
           (power_cut || plan_has(&s->plan, FAULT_FAILED_SYNC));
}

bool limits_may_lose_data(const struct sim *s, const struct sim_node *n)
{
    return !n->keeps_disk || n->disk.older_taken ||
           loses_unsynced(s, n, plan_has(&s->plan, FAULT_POWER));
}

static uint32_t count_lost(const struct sim *s)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < s->size; i++)
        count += s->leader->nodes[i].lost && &s->nodes[i] != s->leader->outside;
    return count;
}

bool limits_allow_crash(const struct sim *s)
{
    uint32_t count = count_lost(s);
    bool fragile = plan_has(&s->plan, FAULT_BIT_FLIP) || plan_has(&s->plan, FAULT_LOST_FILE);
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *n = &s->nodes[i];
        fragile = fragile || limits_may_lose_data(s, n);
        count += limits_may_lose_data(s, n) && (n->disk.dying || n->node == NULL) &&
                 !s->leader->nodes[i].lost && n != s->leader->outside;
    }
    return !fragile || (count + 1) * 2 < members(s);
}

bool limits_want_calm(const struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        const struct leader_node *ln = &s->leader->nodes[i];
        if (ln->lost && s->nodes[i].node != NULL && s->now_ms < ln->started_ms + CATCH_UP_MS)
            return true;
    }
    return false;
}

static void excuse(struct sim *s, const char *why)
{
    if (!s->leader->excused)
        sim_tell(s, "beyond the promises: %s", why);
    s->leader->excused = true;
}

static void note_loss(struct sim *s, const struct sim_node *n)
{
    s->leader->nodes[n->index].lost = true;
    if (count_lost(s) * 2 >= members(s))
        excuse(s, "too many nodes have lost data");
}

void leader_disk_void(struct sim *s, const struct sim_node *n)
{
    if (s->leader != NULL)
        note_loss(s, n);
}

void leader_stopped(struct sim *s, struct sim_node *n, enum memory_crash how)
{
    if (s->leader == NULL || n->stranger)
        return;
    struct leader_node *ln = &s->leader->nodes[n->index];
    callers_close(s, n);
    ln->stops = false;
    ln->minority_ms = ln->alone_ms = 0;
    const struct link *chosen = n->node->mesh.election.chosen;
    if (chosen != NULL)
        ln->kept = (struct vector_entry){.origin = chosen->origin, .stamp = 0};
    if (!ln->lost)
        vector_close(&ln->had);
    CHECK(vector_merge(&ln->had, &n->node->replica.vector) == 0);
    /* It may crash again while it starts, and then with a power cut. */
    bool power_cut = how != MEMORY_KILL || plan_has(&s->plan, FAULT_POWER);
    if (!n->keeps_disk || loses_unsynced(s, n, power_cut))
        note_loss(s, n);
}

/* Rule 2. Clients rarely see it broken, because most deltas also bring what the sender's vector does not cover. */
static void check_kept(struct sim *s, const struct sim_node *n)
{
    struct leader_node *ln = &s->leader->nodes[n->index];
    const struct replica *r = &n->node->replica;
    if (!ln->lost && !r->refilling && vector_get(&r->vector, ln->kept.origin) < ln->kept.stamp)
        sim_fail(s, 28, "%s has confirmed a write that its vector does not cover after a crash",
                 n->name);
    ln->kept.stamp = 0;
}

/* Nodes that it cannot reach while it catches up would count as failed, too. */
void leader_started(struct sim *s, struct sim_node *n)
{
    if (s->leader == NULL || n->stranger)
        return;
    s->leader->nodes[n->index].started_ms = s->now_ms;
    check_kept(s, n);
    if (s->leader->nodes[n->index].lost) {
        network_heal(s);
        checker_upset_all(s);
        for (uint32_t i = 0; i < s->size; i++) {
            struct sim_node *m = &s->nodes[i];
            if (m->node == NULL && m != s->leader->outside)
                m->restart_ms = s->now_ms + 1;
        }
    }
    limits_note_minorities(s);
}

/* True if the other node has something that n has lost, and still lacks. */
static bool lacks_of(const struct sim *s, const struct sim_node *n, const struct sim_node *other)
{
    const struct vector *had = &s->leader->nodes[n->index].had;
    const struct vector *theirs =
        other->node != NULL ? &other->node->replica.vector : &s->leader->nodes[other->index].had;
    for (uint32_t i = 0; i < had->count; i++) {
        const struct vector_entry *e = &had->entries[i];
        uint64_t has = vector_get(&n->node->replica.vector, e->origin);
        if (has < e->stamp && has < vector_get(theirs, e->origin))
            return true;
    }
    return false;
}

void limits_look(struct sim *s, const struct sim_node *n)
{
    struct leader_node *ln = &s->leader->nodes[n->index];
    if (!ln->lost || n->node->replica.joining)
        return;
    ln->lost = false;
    for (uint32_t i = 0; i < s->size; i++) {
        if (&s->nodes[i] != s->leader->outside && lacks_of(s, n, &s->nodes[i]))
            excuse(s, "a node has stopped waiting for what it had lost");
    }
}

/* --- minorities ------------------------------------------------------------------------------ */

/* Returns how many nodes could hear of this one, through any others. One that is down may come back any time. */
static uint32_t count_in_reach(const struct sim *s, uint32_t from)
{
    uint32_t queue[SIM_NODES_MAX] = {from}, count = 1, reached = 1u << from;
    for (uint32_t at = 0; at < count; at++) {
        for (uint32_t k = 0; k < s->size; k++) {
            if ((reached & 1u << k) != 0 || (s->blocked[queue[at]][k] && s->blocked[k][queue[at]]))
                continue;
            reached |= 1u << k;
            queue[count++] = k;
        }
    }
    return count;
}

static void note_since(const struct sim *s, uint64_t *since_ms, bool holds)
{
    if (!holds || *since_ms == 0)
        *since_ms = holds ? s->now_ms : 0;
}

void limits_note_minorities(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        struct leader_node *ln = &s->leader->nodes[i];
        uint32_t count = count_in_reach(s, i);
        note_since(s, &ln->minority_ms, count * 2 <= members(s));
        note_since(s, &ln->alone_ms, count == 1);
    }
}
