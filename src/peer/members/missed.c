/* Keeps the missed members, and counts them with the addresses that stand for them. */
#include "kv/peer/missed.h"

#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

#include <string.h>

#define UNKNOWN_PEER_NAME "unknown-peer"

/* Returns all->count if the member is not missed. */
static uint32_t missed_find(const struct missed *all, struct bytes name)
{
    uint32_t at = 0;
    while (at < all->count && !bytes_equal(bytes_text(all->list[at].name), name))
        at++;
    return at;
}

void missed_add(struct mesh *mesh, struct bytes name, uint64_t stamp)
{
    struct missed *all = &mesh->missed;
    uint32_t at = missed_find(all, name);
    if (at == MEMBERS_MAX)
        return;
    all->count += at == all->count;
    all->list[at] = (struct missed_member){.stamp = stamp};
    memcpy(all->list[at].name, name.data, name.size);
    mesh->notes_generation++;
}

void missed_adopt(struct mesh *mesh, struct bytes name, uint64_t stamp)
{
    struct replica *r = mesh->replica;
    if (!roster_name_is_valid(name) || bytes_equal(name, bytes_text(r->config.name)) ||
        missed_find(&mesh->missed, name) < mesh->missed.count)
        return;
    missed_add(mesh, name, stamp);
    r->has_peers = true;
    notice_add(&r->notices, NOTICE_WARN,
               "%.*s was forgotten without a majority, so the expired keys that it may have "
               "renewed stay in memory; if it is gone for good, FORGET its name on each node, and "
               "its address if --peers lists it",
               (int)name.size, (const char *)name.data);
}

void missed_adopt_unknown(struct mesh *mesh)
{
    struct replica *r = mesh->replica;
    missed_add(mesh, bytes_text(UNKNOWN_PEER_NAME),
               stamp_of_wall(r->started.wall_ms + r->clock.lead_ms));
    r->has_peers = true;
    notice_add(&r->notices, NOTICE_WARN,
               "disk: an earlier run could not write its list of members, so the expired keys "
               "that they may have renewed stay in memory; if they are gone for good, send "
               "FORGET " UNKNOWN_PEER_NAME);
}

bool missed_remove(struct mesh *mesh, struct bytes name)
{
    struct missed *all = &mesh->missed;
    uint32_t at = missed_find(all, name);
    if (at == all->count)
        return false;
    all->list[at] = all->list[--all->count];
    mesh->notes_generation++;
    return true;
}

void missed_check(struct mesh *mesh, uint32_t linked)
{
    uint32_t nodes = 1;
    if (mesh->missed.count == 0)
        return;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        nodes += member_counts(m);
        if (member_counts(m) || m->is_dismissed)
            missed_remove(mesh, bytes_text(m->name));
    }
    if ((linked + 1) * 2 > nodes + mesh->missed.count) {
        mesh->missed.count = 0;
        mesh->notes_generation++;
    }
}

/* An address at which no node has answered stands for one missed member. */
uint32_t missed_nodes(const struct mesh *mesh)
{
    const struct members *m = &mesh->members;
    const struct missed *all = &mesh->missed;
    uint32_t others = all->count;
    for (uint32_t i = 0; i < m->count && others > 0; i++)
        others -= missed_find(all, bytes_text(m->list[i]->name)) < all->count;
    for (uint32_t i = 0; i < m->address_count && others > 0; i++)
        others -= m->addresses[i]->member == NULL && !m->addresses[i]->own;
    return members_given_up(m) + others;
}

uint64_t missed_since(const struct mesh *mesh, uint64_t start)
{
    uint64_t last = members_given_up(&mesh->members) > 0 ? start : 0;
    for (uint32_t i = 0; i < mesh->missed.count; i++)
        last = stamp_greater(last, mesh->missed.list[i].stamp);
    return last < start ? last : start;
}
