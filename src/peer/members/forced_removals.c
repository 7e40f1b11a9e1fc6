/* A last-write-wins register for each name. */
#include "kv/peer/forced_removals.h"

#include "kv/base/hash.h"

static struct forced_removal forced_removal_of(const struct forced_removals *all, const char *name)
{
    uint64_t name_hash = hash_key(bytes_text(name));
    for (uint32_t i = 0; i < all->count; i++) {
        if (all->list[i].name_hash == name_hash)
            return all->list[i];
    }
    return (struct forced_removal){.name_hash = name_hash};
}

bool forced_removals_have(const struct forced_removals *all, const char *name)
{
    return all->count > 0 && forced_removal_of(all, name).version % 2 == 1;
}

void forced_removals_add(struct forced_removals *all, const char *name, uint64_t wall_ms)
{
    struct forced_removal one = forced_removal_of(all, name);
    one.version = (one.version > 2 * wall_ms ? one.version : 2 * wall_ms) | 1;
    forced_removals_merge(all, one);
}

void forced_removals_revoke(struct forced_removals *all, const char *name)
{
    struct forced_removal one = forced_removal_of(all, name);
    if (one.version++ % 2 == 1)
        forced_removals_merge(all, one);
}

void forced_removals_merge(struct forced_removals *all, struct forced_removal one)
{
    uint32_t at = 0, oldest = 0;
    for (; at < all->count && all->list[at].name_hash != one.name_hash; at++)
        oldest = all->list[at].version < all->list[oldest].version ? at : oldest;
    at = at == FORCED_REMOVALS_MAX ? oldest : at;
    if (one.version > INT64_MAX || one.version <= all->list[at].version)
        return;
    all->count += at == all->count;
    all->list[at] = one;
    all->generation++;
}
