/* Tells whether a node that has started empty has got all its data back. */
#include "kv/peer/blank.h"

#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

/* True until this run has once had all that the member had. Later writes do not matter. */
static bool blank_lacks_data_of(const struct replica *r, const struct member *m)
{
    if (m->origin == 0)
        return true;
    return (m->had_data || m->sent_data) && m->agreed.count == 0 &&
           !vector_covers_vector(&r->vector, &m->confirmed);
}

bool blank_is_this_node(const struct mesh *mesh)
{
    for (uint32_t i = 0; i < mesh->members.count && mesh->began_new; i++) {
        const struct member *m = mesh->members.list[i];
        if (m->receiver == nullptr && member_counts(m) && blank_lacks_data_of(mesh->replica, m))
            return true;
    }
    return mesh->replica->refilling;
}
