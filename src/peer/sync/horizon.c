/* Finds the horizon from what the members have confirmed. */
#include "kv/peer/horizon.h"

#include "kv/data/replica.h"
#include "kv/data/replica_log.h"
#include "kv/peer/link.h"
#include "verdict.h"

static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* A member's own entry covers its earlier writes. Its clock is the limit for later ones, also for those of a run that has lost
 * its stamps in a crash. A member that lacks a dropped tombstone may still write under a deleted expiry. */
static uint64_t horizon_of_member(const struct replica *r, const struct member *m)
{
    bool knows_log = vector_get(&m->agreed, r->log.term) != 0;
    if (!mesh_is_linked(m) || !knows_log || !vector_covers_vector(&m->agreed, &r->dropped))
        return 0;
    return earlier(vector_get(&m->agreed, m->origin), stamp_of_wall(m->clock_ms));
}

/* Only the log makes sure that a cut and the rewritten elements arrive together. A node that evicts gives its tombstones and
 * new parts an older `since`. */
static uint64_t horizon_of_cluster(struct mesh *mesh, struct moment now)
{
    const struct replica *r = mesh->replica;
    if (!r->request.logged || mesh->members.count == 0 || eviction_is_on(&r->config))
        return 0;
    struct collection c = verdict_plan(mesh, now);
    uint64_t horizon = earlier(r->clock.stamps.last, stamp_of_wall(now.wall_ms));
    if (c.confirmed == 0 || !c.runs_are_known)
        return 0;
    for (uint32_t i = 0; i < mesh->members.count; i++)
        horizon = earlier(horizon, horizon_of_member(r, mesh->members.list[i]));
    return stamp_wall_ms(horizon) + LINK_SILENCE_MS >= now.wall_ms ? horizon : 0;
}

/* In the first seconds of a node, others may be about to link. */
static uint64_t horizon_alone(const struct replica *r, struct moment now)
{
    bool is_sure = now.mono_ms - r->started.mono_ms >= r->config.max_clock_drift_ms;
    return is_sure ? stamp_following(r->clock.stamps.last) : 0;
}

static bool all_have_expiry(const struct members *members, const struct expiry *x)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (!vector_covers(&members->list[i]->agreed, x->origin, x->stamp))
            return false;
    }
    return true;
}

/* Parts take the `since` of the expiry under which they are written. A member that lacks the last change of the expiry
 * uses an older one, which this node no longer knows. */
static uint64_t horizon_of_expiry(const struct mesh *mesh, const struct record *key)
{
    struct store *store = mesh->replica->store;
    struct record part = {.key = key->key, .database = key->database, .kind = RECORD_EXPIRY};
    struct expiry x;
    if (store_find_expiry(store, key, &x))
        return all_have_expiry(&mesh->members, &x) ? x.since - 1 : 0;
    bool is_deleted = store_part_since(store, &part) != 0;
    return is_deleted ? 0 : STAMP_MAX;
}

uint64_t horizon_of_key(struct mesh *mesh, struct moment now, const struct record *key)
{
    const struct replica *r = mesh->replica;
    uint64_t horizon = r->has_peers ? horizon_of_cluster(mesh, now) : horizon_alone(r, now);
    horizon = earlier(horizon, horizon_of_expiry(mesh, key));
    return horizon - horizon % 2;
}
