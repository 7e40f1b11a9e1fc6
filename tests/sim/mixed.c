/* Finds out whether a node or its disk may have half of a request. */
#include "mixed.h"

#include "kv/peer/link.h"

static bool catches_up(const struct node *node)
{
    list_for_each (item, &node->mesh.links) {
        const struct link *l = container_of(item, struct link, all);
        if (l->gap_open || (node->mesh.delta_source == l && !l->delta_in.scrub))
            return true;
    }
    return node->replica.refilling;
}

static bool has_gap_in_log(const struct node *node)
{
    const struct link *leader = node->mesh.election.chosen;
    return leader != nullptr && leader->candidacy.has_gap;
}

static bool lacks_memory_for_entry(const struct sim *s, const struct node *node)
{
    const struct oplog *log = &node->replica.log;
    return s->allocator.fail_one_in != 0 && oplog_is_before(log->merged, log->unmerged);
}

static bool has_uncovered_in(struct node *node, uint32_t partition)
{
    struct store_cursor c;
    struct record rec;
    uint32_t work = 0;
    bool found = false;
    if (store_partition_stamp_max(node->replica.store, partition) == 0)
        return false;
    store_pass_begin(&c, node->replica.store, STORE_RECORDS, partition, partition + 1);
    while (!found && store_pass_next(&c, &work, UINT32_MAX, &rec))
        found = !vector_covers(&node->replica.vector, rec.origin, rec.stamp);
    store_cursor_close(&c);
    return found;
}

static bool has_uncovered(struct sim_node *n)
{
    uint32_t *partition = &n->mixed.partition;
    for (uint32_t i = 0; i < STORE_PARTITIONS; i++) {
        if (has_uncovered_in(n->node, *partition))
            return true;
        *partition = (*partition + 1) % STORE_PARTITIONS;
    }
    return false;
}

static void pass_on(struct sim *s, const struct sim_node *from)
{
    for (uint32_t i = 0; i < s->size; i++) {
        const struct node *node = s->nodes[i].node;
        const struct link *source = node != nullptr ? node->mesh.delta_source : nullptr;
        if (source != nullptr && source->origin == from->node->replica.origin)
            s->nodes[i].mixed.store = true;
    }
}

static void follow_store(struct sim *s, struct sim_node *n)
{
    struct sim_mixed *m = &n->mixed;
    uint64_t deltas = n->node->replica.counters.deltas_received;
    bool was_mixed = m->store;
    m->in_delta = catches_up(n->node) || (m->in_delta && m->deltas == deltas);
    m->deltas = deltas;
    m->store = m->in_delta || has_gap_in_log(n->node) || lacks_memory_for_entry(s, n->node) ||
               (m->store && (n->node->mesh.delta_source != nullptr || has_uncovered(n)));
    if (was_mixed || m->store)
        pass_on(s, n);
}

static void follow_disk(struct sim_node *n)
{
    struct sim_mixed *m = &n->mixed;
    const struct storage *storage = n->disk.storage;
    if (m->store) {
        m->disk = true;
        m->whole_position = 0;
    } else if (m->whole_position == 0 && n->node->replica.outbox.records == 0) {
        m->whole_position = storage->current.start + storage->current.bytes;
    } else if (m->whole_position != 0 && storage->synced >= m->whole_position) {
        m->disk = false;
    }
}

/* A journal that has lost its end is like an old image of the disk: it can end within a delta that was completed later.
 * It can also end within the walk of a snapshot, which has single records of later requests. */
static bool has_lost_the_rest(struct sim_node *n)
{
    const struct storage *storage = n->disk.storage;
    return n->disk.harmed &&
           (storage->current.start < n->mixed.whole_position || storage->recovery.lacks_walked) &&
           has_uncovered(n);
}

void mixed_open(struct sim_node *n)
{
    bool mixed = n->keeps_disk && (n->mixed.disk || has_lost_the_rest(n));
    n->mixed = (struct sim_mixed){.store = mixed, .disk = mixed, .in_delta = mixed};
}

void mixed_look(struct sim *s, struct sim_node *n)
{
    if (!replica_is_paused(&n->node->replica))
        follow_store(s, n);
    if (n->disk.storage != nullptr)
        follow_disk(n);
}
