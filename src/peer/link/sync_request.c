/* Keeps track of the requests for an early sync. */
#include "kv/peer/sync_request.h"

#include "kv/peer/wire.h"

static void sync_request_add(struct sync_request *q, uint64_t origin, uint64_t stamp)
{
    if (q->origin != origin)
        *q = (struct sync_request){.origin = origin};
    if (stamp <= q->last)
        return;
    q->last = stamp;
    if (q->next == 0)
        q->next = stamp;
}

void sync_request_here(struct mesh *mesh, uint64_t origin, uint64_t stamp)
{
    sync_request_add(&mesh->own_syncs[origin != mesh->replica->origin], origin, stamp);
}

void sync_request_of_peers(struct mesh *mesh, uint64_t origin, uint64_t stamp)
{
    sync_request_add(&mesh->peer_syncs[origin != mesh->replica->origin], origin, stamp);
}

bool sync_request_hear(struct link *l, uint64_t stamp, struct bytes text)
{
    uint64_t origin;
    if (l->role != LINK_RECEIVER || !bytes_parse_u64(text, &origin))
        return false;
    sync_request_add(&l->syncs[origin != l->origin], origin, stamp);
    return true;
}

/* Returns true if the next write has been synced. */
static bool sync_request_advance(struct sync_request *q, const struct replica *r)
{
    if (q->next == 0 || !vector_covers(&r->durable, q->origin, q->next))
        return false;
    q->next = vector_covers(&r->durable, q->origin, q->last) ? 0 : q->last;
    return true;
}

static bool sync_request_needs_disk(const struct sync_request *q, const struct replica *r)
{
    return q->next != 0 && vector_covers(&r->vector, q->origin, q->next) &&
           !vector_covers(&r->durable, q->origin, q->next);
}

bool sync_request_is_due(struct mesh *mesh)
{
    for (uint32_t i = 0; i < SYNC_REQUEST_ORIGINS; i++) {
        (void)sync_request_advance(&mesh->own_syncs[i], mesh->replica);
        if (sync_request_needs_disk(&mesh->own_syncs[i], mesh->replica))
            return true;
        list_for_each (item, &mesh->links) {
            const struct link *l = container_of(item, struct link, all);
            if (l->role == LINK_RECEIVER && sync_request_needs_disk(&l->syncs[i], mesh->replica))
                return true;
        }
    }
    return false;
}

static bool sync_request_is_new(const struct link *l, uint32_t i)
{
    const struct sync_request *q = &l->mesh->peer_syncs[i];
    return q->last != 0 && (q->last != l->syncs[i].last || q->origin != l->syncs[i].origin) &&
           l->role == LINK_SENDER && l->state == LINK_LIVE && link_has_room(l);
}

bool sync_request_is_unsent(const struct link *l)
{
    return sync_request_is_new(l, 0) || sync_request_is_new(l, 1);
}

const struct sync_request *sync_request_take_unsent(struct link *l)
{
    for (uint32_t i = 0; i < SYNC_REQUEST_ORIGINS; i++) {
        if (sync_request_is_new(l, i)) {
            l->syncs[i] = l->mesh->peer_syncs[i];
            return &l->syncs[i];
        }
    }
    return nullptr;
}

bool sync_request_take_synced(struct link *l)
{
    bool synced = false;
    for (uint32_t i = 0; i < SYNC_REQUEST_ORIGINS && l->role == LINK_RECEIVER; i++)
        synced = sync_request_advance(&l->syncs[i], l->replica) || synced;
    return synced;
}
