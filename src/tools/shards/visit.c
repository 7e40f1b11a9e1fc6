#include "visit.h"

#include "fanout.h"

static void visit_leaders(struct fanout *r, shard_visitor *visit, void *owner)
{
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        if (memchr(r->map.owners, (int)i, SHARD_SLOTS) == nullptr)
            continue;
        visit(owner, &(struct visit){.node = fanout_open_shard(r, i), .map = &r->map, .shard = i});
        remote_close(&r->leaders[i]);
    }
}

int visit_shards(struct tool *t, bool of_all_shards, shard_visitor *visit, void *owner)
{
    struct fanout *r = fanout_new(t, t->allocator);
    if (r == nullptr)
        return tool_fail(t, STATUS_FAILED, "out of memory");
    if (!of_all_shards)
        tool_connect(t, t->node, &r->entrance_node);
    if (of_all_shards && fanout_read_map(r))
        visit_leaders(r, visit, owner);
    else
        visit(owner, &(struct visit){.node = &r->entrance_node});
    fanout_free(r);
    return 0;
}
