/* Counts the nodes that the cluster has, and those that it has lost for good. */
#include "kv/peer/expect.h"

#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

/* A forgotten node still serves, and its number counts in an election. */
void expect_note_voters(struct mesh *mesh)
{
    const struct replica *r = mesh->replica;
    const struct roster *roster = &r->log.committed.roster;
    const struct roster_row *own = roster_find(roster, r->config.name);
    uint32_t forgotten = 0;
    if (!roster_has_voter(roster, &r->log.identity) && (own == nullptr || own->run != r->origin))
        return;
    for (uint32_t i = 0; i < roster->count; i++)
        forgotten += roster->rows[i].exit == ROSTER_FORGOTTEN;
    mesh->notes_generation += forgotten != mesh->expect.forgotten;
    mesh->expect.forgotten = forgotten;
}

/* Once there are voters, an address without a node does not count: --peers may still list forgotten nodes. */
static uint32_t expect_known_nodes(const struct mesh *mesh)
{
    const struct roster *roster = &mesh->replica->log.voters.roster;
    if (roster->count == 0)
        return 1 + members_known_nodes(&mesh->members);
    uint32_t nodes = roster_find(roster, mesh->replica->config.name) == nullptr;
    for (uint32_t i = 0; i < roster->count; i++)
        nodes += roster->rows[i].votes[ROSTER_OLD] || roster->rows[i].votes[ROSTER_NEW];
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        nodes += member_counts(m) && roster_find(roster, m->name) == nullptr;
    }
    return nodes;
}

uint32_t expect_lowered(const struct mesh *mesh, uint32_t wanted)
{
    uint32_t removed = membership_removed_here(&mesh->members, &mesh->replica->log.voters.roster);
    uint32_t gone = mesh->expect.forgotten + removed;
    uint32_t known = gone == 0 ? wanted : expect_known_nodes(mesh);
    if (wanted <= known)
        return wanted;
    return wanted - known > gone ? wanted - gone : known;
}

/* If the cluster has shrunk during this run, the operator may have corrected the option for the next one. */
uint32_t expect_outdated(const struct mesh *mesh)
{
    uint32_t known = expect_known_nodes(mesh);
    bool is_outdated = mesh->expect.forgotten != 0 &&
                       mesh->expect.forgotten == mesh->expect.forgotten_at_start &&
                       mesh->replica->config.bootstrap_expect > known;
    return is_outdated ? known : 0;
}
