/* Empties nodes. For the checker, their writes are lost as in a crash. */
#include "refusals.h"

#include "checker.h"
#include "leader.h"
#include "leader_internal.h"

void refusals_empty_node(struct sim *s, struct sim_node *n, const char *why)
{
    sim_tell(s, "%s: %s", n->name, why);
    if (s->leader != nullptr) {
        leader_set_aside(s, n);
        return;
    }
    checker_upset_all(s);
    sim_stop_node(s, n, MEMORY_KILL);
    memory_disk_wipe(&n->disk.memory);
    n->disk.older_taken = false;
    checker_disk_void(s, n);
    n->peers = ((1U << s->size) - 1) & ~(1U << n->index);
    n->restart_ms = s->now_ms + 1;
    n->paused_until_ms = 0;
}

static bool refusals_is_refused_by(const struct sim_node *n, const struct sim_node *other)
{
    const struct members *members = &n->node->mesh.members;
    for (uint32_t i = 0; i < members->address_count; i++) {
        const struct address *a = members->addresses[i];
        if (a->refusal == REFUSED_CLUSTER && strcmp(a->host, other->host) == 0)
            return true;
    }
    return false;
}

/* Returns the node with the younger id, or the older log. */
static const struct sim_node *refusals_loser(const struct sim_node *a, const struct sim_node *b)
{
    const struct cluster_id *of_a = &a->node->mesh.cluster.id;
    const struct cluster_id *of_b = &b->node->mesh.cluster.id;
    if (of_a->born_ms != of_b->born_ms)
        return of_a->born_ms > of_b->born_ms ? a : b;
    if (of_a->number != of_b->number)
        return of_a->number > of_b->number ? a : b;
    return oplog_is_before(oplog_position_of(&a->node->replica.vector),
                           oplog_position_of(&b->node->replica.vector))
               ? a
               : b;
}

/* Returns the loser, and the nodes that it is linked to, as bits. */
static uint32_t refusals_side(struct sim *s, const struct sim_node *loser)
{
    uint32_t side = 1U << loser->index;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct member *m =
            members_find(&loser->node->mesh.members, bytes_text(s->nodes[i].name));
        side |= m != nullptr && mesh_hears(m) ? 1U << i : 0;
    }
    return side;
}

void refusals_mend(struct sim *s)
{
    uint32_t side = 0;
    if (s->leader != nullptr && s->leader->excused == 0)
        return;
    for (uint32_t i = 0; i < s->size * s->size && side == 0; i++) {
        const struct sim_node *a = &s->nodes[i / s->size];
        const struct sim_node *b = &s->nodes[i % s->size];
        if (a->node != nullptr && b->node != nullptr && refusals_is_refused_by(a, b) &&
            (refusals_side(s, a) & refusals_side(s, b)) == 0 &&
            cluster_id_standing(&a->node->mesh) >= STANDING_INHERITED &&
            cluster_id_standing(&b->node->mesh) >= STANDING_INHERITED &&
            a->node->mesh.cluster.outsider.refused_mono_ms +
                    b->node->mesh.cluster.outsider.refused_mono_ms !=
                0)
            side = refusals_side(s, refusals_loser(a, b));
    }
    for (uint32_t i = 0; i < s->size; i++) {
        if ((side >> i & 1U) != 0 && s->nodes[i].node != nullptr)
            refusals_empty_node(s, &s->nodes[i], "is emptied by the operator");
    }
}
