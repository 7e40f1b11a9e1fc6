/* Which records the versions of the other nodes can store. */
#include "kv/peer/versions.h"

#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

#include <stdio.h>

/* Returns a member that may be unable to store the format, or NULL. If the store has such records already, no older
 * member is linked, and one more record changes nothing. */
static const struct member *versions_find_older(const struct mesh *mesh, unsigned format)
{
    if (format <= VERSIONS_FORMAT_MIN || format <= store_format(mesh->replica->store))
        return NULL;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (m->forgotten_ms == 0 && m->format < format)
            return m;
    }
    return NULL;
}

bool versions_know(const struct mesh *mesh, unsigned format)
{
    return versions_find_older(mesh, format) == NULL;
}

bool versions_allow(const struct mesh *mesh, unsigned format, char *reason, size_t size)
{
    const struct member *m = versions_find_older(mesh, format);
    if (m != NULL)
        snprintf(reason, size,
                 "%s %s simple-kv 0.1.0, which cannot store the empty key, streams or "
                 "HyperLogLogs: upgrade it, or send "
                 "FORGET %s if it is gone for good",
                 m->name, m->format == 0 ? "may run" : "runs", m->name);
    return m == NULL;
}

bool versions_fit(const struct mesh *mesh, struct bytes name, unsigned format, char *reason,
                  size_t size)
{
    if (format < VERSIONS_FORMAT_MIN)
        snprintf(reason, size,
                 "%.*s runs a version of simple-kv before 0.1.0: upgrade all nodes to 0.1.0 first",
                 (int)name.size, (const char *)name.data);
    else if (format < store_format(mesh->replica->store))
        snprintf(
            reason, size,
            "%.*s runs simple-kv 0.1.0, which cannot store all records that %s has: upgrade %.*s",
            (int)name.size, (const char *)name.data, mesh->replica->config.name, (int)name.size,
            (const char *)name.data);
    else
        return true;
    return false;
}

/* The record must win against tombstones that this node has dropped, because other nodes can still have them. But it
 * ends all parts that began before it. So it must not be newer than a part here, or than one that is still to come. */
uint64_t versions_life(const struct mesh *mesh, const struct record *key)
{
    const struct replica *r = mesh->replica;
    uint64_t life = vector_greatest(&r->dropped, UINT64_MAX);
    uint64_t oldest = store_parts_oldest(r->store, key);
    life = oldest < life ? oldest : life;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        uint64_t heard = vector_get(&r->vector, mesh->members.list[i]->run);
        life = heard < life ? heard : life;
    }
    return life == 0 ? 1 : life;
}
