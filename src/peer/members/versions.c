/* Which versions the other nodes run. */
#include "kv/peer/versions.h"

#include "kv/peer/mesh.h"

const struct member *versions_find_before_0_6(const struct mesh *mesh, bool only_met)
{
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (member_is_active(m) && !m->is_of_0_6 && (m->format != 0 || !only_met))
            return m;
    }
    return NULL;
}
