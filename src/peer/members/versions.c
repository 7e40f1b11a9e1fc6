/* Which records the versions of the other nodes can store. */
#include "kv/peer/versions.h"

#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

#include <stdio.h>

/* Returns a member that may be unable to store the format, or NULL. If the store has such records already, no older
 * member is linked, and one more record changes nothing. A member that this node has never met has the format 0. */
static const struct member *versions_find_older(const struct mesh *mesh, unsigned format,
                                                bool only_met)
{
    if (format <= VERSIONS_FORMAT_MIN || format <= store_format(mesh->replica->store))
        return NULL;
    /* The same with voters. So a new member, whose version is not known yet, takes no commands away. */
    if (format <= PROFILE_FORMAT && oplog_knows_voters(&mesh->replica->log))
        return NULL;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (member_is_active(m) && m->format < format && (m->format != 0 || !only_met))
            return m;
    }
    return NULL;
}

const struct member *versions_find_before_0_6(const struct mesh *mesh, bool only_met)
{
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (member_is_active(m) && !m->is_of_0_6 && (m->format != 0 || !only_met))
            return m;
    }
    return NULL;
}

bool versions_know_older(const struct mesh *mesh, unsigned format)
{
    return versions_find_older(mesh, format, true) != NULL;
}

bool versions_allow(const struct mesh *mesh, unsigned format, char *reason, size_t size)
{
    const struct member *m = versions_find_older(mesh, format, false);
    if (m != NULL)
        snprintf(reason, size,
                 "%s %s simple-kv %s, which cannot store this write: upgrade it, or send "
                 "FORGET %s if it is gone for good",
                 m->name, m->format == 0 ? "may run" : "runs",
                 m->format < PROFILE_FORMAT ? "0.3.0" : "0.4.0", m->name);
    return m == NULL;
}

bool versions_fit(const struct mesh *mesh, struct bytes name, unsigned format, char *reason,
                  size_t size)
{
    if (format < VERSIONS_FORMAT_MIN)
        snprintf(reason, size,
                 "%.*s runs a version of simple-kv before 0.3.0: upgrade all nodes to 0.3.0 first",
                 (int)name.size, (const char *)name.data);
    else if (format < store_format(mesh->replica->store))
        snprintf(reason, size,
                 "%.*s runs simple-kv %s, which cannot store all records that %s has: upgrade %.*s",
                 (int)name.size, (const char *)name.data,
                 format < PROFILE_FORMAT ? "0.3.0" : "0.4.0", mesh->replica->config.name,
                 (int)name.size, (const char *)name.data);
    else if (format < PROFILE_FORMAT && oplog_knows_voters(&mesh->replica->log))
        snprintf(reason, size,
                 "%.*s runs a version of simple-kv before 0.4.0, which does not know the voters "
                 "of this cluster: upgrade it",
                 (int)name.size, (const char *)name.data);
    else
        return true;
    return false;
}
