/* Finds the shards, and connects to their leader ports. */
#include "fanout.h"

#include <errno.h>
#include <stdlib.h>

struct fanout *fanout_new(struct tool *t, struct allocator allocator)
{
    struct fanout *r = calloc(1, sizeof *r);
    if (r == nullptr)
        return nullptr;
    r->allocator = allocator;
    r->entrance = t->node->address;
    r->shards = (struct approach_shards){.tool = t, .allocator = &r->allocator, .map = &r->map};
    return r;
}

void fanout_free(struct fanout *r)
{
    if (r == nullptr)
        return;
    remote_close(&r->entrance_node);
    for (uint32_t i = 0; i < SHARDS_MAX; i++)
        remote_close(&r->leaders[i]);
    free(r);
}

bool fanout_read_map(struct fanout *r)
{
    struct remote *n = &r->entrance_node;
    approach_read_map(&r->shards, r->entrance, n);
    return steps_take_failure(&r->steps, n, upstream_node_advice(n->io.reason));
}

struct remote *fanout_open_shard(struct fanout *r, uint32_t shard)
{
    approach_shard_leader(&r->shards, shard, &r->leaders[shard]);
    return &r->leaders[shard];
}

void fanout_object_to_error(struct fanout *r, const char *who, int error)
{
    if (error != 0)
        steps_object(&r->steps, STATUS_FAILED, who, "%s",
                     error == -EBADMSG ? "the backup is cut off or damaged" : strerror(-error));
}

void fanout_concern_owners(struct fanout *r, const uint8_t slots[SHARD_SLOTS])
{
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++)
        r->is_concerned[r->map.owners[slot]] |= slots[slot] != 0;
}
