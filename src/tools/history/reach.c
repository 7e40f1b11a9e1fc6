#include "reach.h"

#include "../shared/download.h"
#include "../shared/observers.h"
#include "kv/data/libraries.h"
#include "kv/data/stamp.h"
#include "kv/disk/segment.h"

#define REACH_ONLY_IN_MEMORY                                                                       \
    "the last writes of %.200s are only in its memory, because its disk fails"

struct reach {
    const struct recall_place *place; /* of the chosen history */
    struct vector heard; /* by the histories */
    uint64_t moment; /* its last stamp; 0 = only flushes count */
    bool wants_flush, wants_latest;
    bool is_past_moment; /* the files have ended after the moment, so they need no later write */
    struct vector present, mark, dropped; /* of the node's backup */
    bool lacks_write, has_failed;
};

/* A later write may have replaced one from before the moment. */
static void reach_take_write(struct reach *r, uint64_t origin, uint64_t stamp, bool is_flush)
{
    uint64_t heard = vector_get(&r->heard, origin);
    /* No vector covers the last records of a dead node. */
    if (stamp <= heard || vector_get(&r->present, origin) <= heard)
        return;
    r->lacks_write |= stamp <= r->moment || (is_flush && r->wants_flush) ||
                      (heard < r->moment && !r->is_past_moment);
}

static void reach_take_entry(void *reach, const struct segment_entry *e)
{
    struct reach *r = reach;
    const struct record *rec = &e->record;
    if (e->kind == ENTRY_MARK) {
        r->has_failed |= mark_vectors(&e->mark, &r->mark, &r->dropped) != 0 ||
                         vector_merge(&r->present, &r->mark) != 0;
        for (uint32_t i = 0; i < r->dropped.count; i++)
            reach_take_write(r, r->dropped.entries[i].origin, r->dropped.entries[i].stamp, false);
    } else if (rec->kind != RECORD_CLUSTER || record_is_library(rec)) {
        reach_take_write(r, rec->origin, rec->stamp, rec->flush);
    }
}

/* The choice has compared the best state with the others, so each history that has seen the moment vouches for it. */
static void reach_take_choice(struct reach *r, const struct search *s,
                              const struct shard_search *shard)
{
    const struct offer *best = shard->best;
    uint64_t skew_ms = stamp_wall_ms(best->point.stamp) - best->point.stamp_ms;
    r->place = best->chain->all->place;
    if (shard->flush.origin != 0)
        r->moment = shard->flush.stamp;
    else if (s->target_ms != REWIND_LATEST)
        r->moment = best->chain->rewind.target;
    else if (best->chain->is_running) /* otherwise, latest means the end of the files */
        r->moment = stamp_of_wall(s->now.wall_ms + skew_ms);
    r->is_past_moment =
        !best->chain->is_running && best->chain->rewind.ended_ms >= search_wanted_ms(s, shard);
    for (const struct offer *o = shard->offers; o < shard->offers + shard->candidate_count; o++) {
        if (o == best || !(o->is_short || o->point.was_apart))
            r->has_failed |= vector_merge(&r->heard, &o->chain->rewind.heard) != 0;
    }
}

/* Returns true if no other node needs to be asked. node: after tool_look(). */
static bool reach_ask(struct reach *r, struct remote *node, char reason[RECALL_REASON_BYTES])
{
    bool is_current = tool_has_all_writes(node) && !observers_disk_fails(node);
    /* With a full disk, a node can have more in its memory than in its history. */
    if (r->place->is_node && strcmp(r->place->name, node->name) == 0 && !observers_disk_fails(node))
        return false;
    const char *better = observers_disk_fails(node) ? "a node whose disk works" : node->name;
    vector_lower(&r->present, 0, 0);
    r->lacks_write = false;
    if (download_entries(node, reach_take_entry, r) != DOWNLOAD_WHOLE || r->has_failed) {
        if (is_current && !remote_is_busy(node))
            (void)snprintf(reason, RECALL_REASON_BYTES,
                           "the history cannot be compared with the data of %.200s: %.600s",
                           node->name, r->has_failed ? "out of memory" : node->io.reason);
        return false;
    }
    /* After a loss of all disks, the cluster is a new one. */
    if (!r->place->lacks_majority && !choice_are_related(&r->present, &r->heard))
        return false;
    bool is_lone_and_full =
        observers_disk_fails(node) && remote_number(node, "peers_expected") == 0;
    if (r->lacks_write && is_lone_and_full && r->wants_latest) /* no history has more */
        tool_say("warning    " REACH_ONLY_IN_MEMORY "; this lacks them", node->name);
    else if (r->lacks_write && is_lone_and_full)
        (void)snprintf(reason, RECALL_REASON_BYTES,
                       REACH_ONLY_IN_MEMORY ". Make room there, or repair the disk", node->name);
    else if (r->lacks_write)
        (void)snprintf(reason, RECALL_REASON_BYTES,
                       "the history of %.300s lacks writes that %.200s has, as after a full disk "
                       "or a lost link. Run this on the machine of %.200s, with its history",
                       r->place->name, node->name, better);
    else if (is_current)
        reason[0] = '\0';
    return is_current;
}

bool reach_falls_short(struct search *s, const struct shard_search *shard,
                       char reason[RECALL_REASON_BYTES])
{
    struct tool *t = s->request->cluster;
    struct reach r = {.place = shard->chains->all->place,
                      .wants_flush = s->wants_flush,
                      .wants_latest = !s->wants_flush && s->target_ms == REWIND_LATEST};
    struct vector *vectors[] = {&r.heard, &r.present, &r.mark, &r.dropped, nullptr};
    for (struct vector **v = vectors; *v != nullptr; v++)
        vector_init(*v, &s->allocator);
    if (shard->best != nullptr) {
        reach_take_choice(&r, s, shard);
    } else {
        shard_for_each_chain (c, shard)
            r.has_failed |= vector_merge(&r.heard, &c->rewind.heard) != 0;
    }
    reason[0] = '\0';
    bool is_done = t == nullptr || (r.moment == 0 && !r.wants_flush);
    for (size_t i = 0; !is_done && i < t->node_count; i++) {
        /* The tool's own node comes first, because it has just caught up. */
        const struct tool_node *n = &t->nodes[((size_t)(t->node - t->nodes) + i) % t->node_count];
        struct remote node;
        is_done = tool_look(t, n, &node) == 0 &&
                  (shard->name[0] == '\0' || remote_field_is(&node, "shard", shard->name)) &&
                  reach_ask(&r, &node, reason);
        remote_close(&node);
    }
    for (struct vector **v = vectors; *v != nullptr; v++)
        vector_close(*v);
    return reason[0] != '\0';
}
