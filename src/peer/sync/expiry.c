/* Decides how far and how fast the sweep goes. */
#include "kv/peer/expiry.h"

#include "kv/data/deadlines.h"
#include "kv/data/replica.h"
#include "kv/peer/clocks.h"
#include "kv/peer/mesh.h"

/* Entries that a step checks, so that clients do not wait long. */
#define STEP_ENTRIES 400U

/* A step has found many keys if it has ended so many keys and fields. */
#define MANY_KEYS (STEP_ENTRIES / 32)

/* Steps of one expiry_make_room(). */
#define HURRY_STEPS 16U

/* Memory is short if less than this part of the limit is free. */
#define SHORT_PART 4U

/* The sweep itself ends a shortage. It must not fall behind again at once. */
#define SHORTAGE_LASTS_MS 10000U

static bool is_short(const struct replica *r)
{
    uint64_t limit = eviction_limit_bytes(r);
    return limit != 0 && eviction_counted_bytes(r) > limit - limit / SHORT_PART;
}

static uint64_t goal_ms(struct mesh *mesh, struct moment now)
{
    if (is_short(mesh->replica))
        mesh->sweep.short_until_mono_ms = now.mono_ms + SHORTAGE_LASTS_MS;
    uint64_t ms = clocks_expiry_ms(mesh, now, now.mono_ms < mesh->sweep.short_until_mono_ms);
    /* The tail of the log may renew a key. Without a leader that commits, this can take too long to wait for. */
    uint64_t tail_ms = clock_wall_ms(&mesh->replica->clock, mesh_unsettled_stamp(mesh));
    return mesh->election.leader != nullptr && !mesh->election.hides_tail && tail_ms < ms ? tail_ms
                                                                                          : ms;
}

bool expiry_sweep(struct mesh *mesh, struct moment now)
{
    struct replica *r = mesh->replica;
    uint64_t live = store_live_count(r->store), fields = store_swept_fields(r->store);
    mesh->sweep.goal_ms = goal_ms(mesh, now);
    store_note_clock(r->store, now.wall_ms);
    store_spare_expiries(r->store, clocks_spared_stamp(mesh));
    bool more = store_expire(r->store, mesh->sweep.goal_ms, STEP_ENTRIES);
    uint64_t ended = live - store_live_count(r->store);
    uint64_t ended_fields = store_swept_fields(r->store) - fields;
    r->counters.expired += ended;
    r->counters.expired_fields += ended_fields;
    mesh->sweep.finds_many = more && ended + ended_fields >= MANY_KEYS;
    return more;
}

bool expiry_make_room(struct mesh *mesh, struct moment now)
{
    struct replica *r = mesh->replica;
    if (!is_short(r) || r->loading || r->request.open || replica_is_paused(r) ||
        (!store_has_expiring(r->store) && store_earliest_deadline(r->store) > now.wall_ms))
        return false;
    if (!mesh->sweep.finds_many && !store_has_overdue(r->store) &&
        goal_ms(mesh, now) <= mesh->sweep.goal_ms + NODE_TICK_MS)
        return false;
    if (!replica_take_store(r))
        return false;
    for (unsigned i = 0; i < HURRY_STEPS; i++) {
        expiry_sweep(mesh, now);
        if (!mesh->sweep.finds_many || !is_short(r))
            return false;
    }
    return true;
}
