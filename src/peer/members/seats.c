/* What joining and forgetting need to know about the voters. */
#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

bool mesh_has_leader_ports(const struct mesh *mesh)
{
    bool found = mesh->election.self.leader_port != 0;
    for (uint32_t i = 0; i < mesh->members.count && !found; i++)
        found = mesh->members.list[i]->leader_port != 0;
    return found;
}

bool mesh_is_own_voter(const struct mesh *mesh)
{
    return mesh->election.mode != ELECTION_IN_CLUSTER && !oplog_knows_voters(&mesh->replica->log);
}

enum roster_exit mesh_exit_of(const struct mesh *mesh, const char *name)
{
    const struct roster_row *row = roster_find(&mesh->replica->log.committed.roster, name);
    return row == nullptr ? ROSTER_STAYS : row->exit;
}

bool mesh_awaits_seat(const struct mesh *mesh)
{
    const struct replica *r = mesh->replica;
    if (r->outbox.blocked || mesh_is_own_voter(mesh))
        return false;
    return !roster_has_voter(&r->log.committed.roster, &r->log.identity) &&
           mesh_exit_of(mesh, r->config.name) != ROSTER_FORGOTTEN;
}
