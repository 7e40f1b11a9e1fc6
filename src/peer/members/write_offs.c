/* A last-write-wins register for each name. */
#include "kv/peer/write_offs.h"

#include "kv/base/hash.h"

static struct write_off write_off_of(const struct write_offs *all, const char *name)
{
    uint64_t name_hash = hash_key(bytes_text(name));
    for (uint32_t i = 0; i < all->count; i++) {
        if (all->list[i].name_hash == name_hash)
            return all->list[i];
    }
    return (struct write_off){.name_hash = name_hash};
}

bool write_offs_have(const struct write_offs *all, const char *name)
{
    return all->count > 0 && write_off_of(all, name).version % 2 == 1;
}

void write_offs_add(struct write_offs *all, const char *name, uint64_t wall_ms)
{
    struct write_off one = write_off_of(all, name);
    one.version = (one.version > 2 * wall_ms ? one.version : 2 * wall_ms) | 1;
    write_offs_merge(all, one);
}

void write_offs_revoke(struct write_offs *all, const char *name)
{
    struct write_off one = write_off_of(all, name);
    if (one.version++ % 2 == 1)
        write_offs_merge(all, one);
}

void write_offs_merge(struct write_offs *all, struct write_off one)
{
    uint32_t at = 0, oldest = 0;
    for (; at < all->count && all->list[at].name_hash != one.name_hash; at++)
        oldest = all->list[at].version < all->list[oldest].version ? at : oldest;
    at = at == WRITE_OFFS_MAX ? oldest : at;
    if (one.version > INT64_MAX || one.version <= all->list[at].version)
        return;
    all->count += at == all->count;
    all->list[at] = one;
    all->generation++;
}
