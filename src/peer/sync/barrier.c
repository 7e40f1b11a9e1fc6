/* Asks the members for heartbeats, and follows a barrier through its steps. */
#include "kv/peer/barrier.h"

#include "kv/base/check.h"
#include "kv/base/majority.h"
#include "kv/data/replica.h"
#include "kv/peer/blank.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

/* A heartbeat can come too early, and the next regular one takes a second. */
#define BARRIER_ASK_MS 5u

void barrier_init(struct barrier *b, struct mesh *mesh)
{
    *b = (struct barrier){.mesh = mesh};
    vector_init(&b->theirs, mesh->replica->allocator);
}

void barrier_close(struct barrier *b)
{
    vector_close(&b->theirs);
}

void barrier_begin(struct barrier *b, struct barrier_goal goal, struct moment now)
{
    barrier_close(b);
    barrier_init(b, b->mesh);
    b->goal = goal;
    b->begun_mono_ms = now.mono_ms;
}

/* The ports of a member are unknown until it has linked to this run. */
bool barrier_may_elect(const struct mesh *mesh)
{
    bool has_unknown = false;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        has_unknown = has_unknown || (m->origin == 0 && member_counts(m));
    }
    return mesh_has_leader_ports(mesh) || (has_unknown && oplog_knows_voters(&mesh->replica->log));
}

bool barrier_reaches_majority(const struct mesh *mesh)
{
    return membership_is_majority(&mesh->members, 1 + mesh_linked_count(mesh));
}

/* Some nodes, with this one. */
struct barrier_group {
    uint32_t nodes;
    uint32_t intact; /* those that are not blank */
    uint32_t voters[ROSTER_SETS]; /* those that have a voter's id, and so have lost nothing */
};

static void barrier_add(struct barrier_group *g, const struct vote *v, bool is_blank)
{
    g->nodes++;
    g->intact += !is_blank;
    for (enum roster_set set = 0; set < ROSTER_SETS && v != nullptr; set++)
        g->voters[set] += v->seats[set].is_own;
}

static struct barrier_group barrier_group_of_one(const struct mesh *mesh)
{
    struct barrier_group g = {};
    barrier_add(&g, &mesh->election.own, blank_is_this_node(mesh));
    return g;
}

static void barrier_add_member(struct barrier_group *g, const struct member *m)
{
    barrier_add(g, m->sender != nullptr ? &m->sender->vote : nullptr,
                (m->refusals & MEMBER_IS_BLANK) != 0);
}

/* True if the group shares an intact node with every earlier majority, or has all that is left. */
static bool barrier_can_vouch(const struct mesh *mesh, const struct barrier_group *g)
{
    const struct quorum_config *c = &mesh->election.quorum;
    uint32_t all = membership_size(&mesh->members);
    if (g->nodes >= all)
        return true;
    if (c->rules != QUORUM_ROSTER || !barrier_may_elect(mesh))
        return intersects_every_majority(g->intact, all);
    return is_majority_of(g->voters[ROSTER_OLD], c->sizes[ROSTER_OLD]) &&
           is_majority_of(g->voters[ROSTER_NEW], c->sizes[ROSTER_NEW]);
}

bool barrier_majority_lost_data(const struct mesh *mesh)
{
    struct barrier_group linked = barrier_group_of_one(mesh);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        if (mesh_is_linked(mesh->members.list[i]))
            barrier_add_member(&linked, mesh->members.list[i]);
    }
    return barrier_reaches_majority(mesh) && !barrier_can_vouch(mesh, &linked);
}

bool barrier_awaits(const struct barrier *b, const struct member *m)
{
    const struct replica *r = b->mesh->replica;
    if (!member_counts(m))
        return false;
    if ((m->refusals & REPLICA_DISK_FAILS) != 0 ||
        !vector_covers(&m->confirmed, b->goal.record.origin, b->goal.record.stamp))
        return true;
    if (b->step == BARRIER_MERGING)
        return false;
    if (b->step == BARRIER_FETCHING)
        return !vector_covers_vector(&r->vector, &m->confirmed);
    return !vector_covers(&m->confirmed, r->origin, b->stamp) ||
           (b->goal.without_tails && m->settled_stamp < b->stamp);
}

static bool barrier_has_enough(const struct barrier *b, struct moment now)
{
    const struct members *members = &b->mesh->members;
    bool is_patient = now.mono_ms - b->begun_mono_ms < BARRIER_PATIENCE_MS;
    bool expects_more = false;
    struct barrier_group done = barrier_group_of_one(b->mesh);
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *m = members->list[i];
        if (!member_counts(m))
            continue;
        if (!barrier_awaits(b, m))
            barrier_add_member(&done, m);
        else if (b->goal.need == BARRIER_NEEDS_ALL || (is_patient && mesh_hears(m)))
            return false;
        else
            expects_more |= mesh_is_linked(m) && (m->refusals & REPLICA_DISK_FAILS) == 0;
    }
    return b->goal.need == BARRIER_NEEDS_NONE ||
           (membership_is_majority(&b->mesh->members, done.nodes) &&
            (!expects_more || barrier_can_vouch(b->mesh, &done)));
}

/* A member answers only if it has news to confirm. Returns the stamp that is this news. */
static uint64_t barrier_ask(struct barrier *b, struct moment now)
{
    struct replica *r = b->mesh->replica;
    b->asked_mono_ms = now.mono_ms;
    r->acks_wanted = clock_stamp(&r->clock, now);
    CHECK(vector_advance(&r->vector, r->origin, r->acks_wanted) == 0);
    return r->acks_wanted;
}

/* Returns false if out of memory. */
static bool barrier_note_vectors(struct barrier *b)
{
    const struct members *members = &b->mesh->members;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *m = members->list[i];
        if (member_counts(m) && !barrier_awaits(b, m) &&
            vector_merge(&b->theirs, &m->confirmed) != 0)
            return false;
    }
    return true;
}

static bool barrier_advance(struct barrier *b, struct moment now)
{
    if (b->step == BARRIER_MERGING && barrier_has_enough(b, now)) {
        b->step = BARRIER_CONFIRMING;
        b->stamp = barrier_ask(b, now);
    }
    if (b->step == BARRIER_CONFIRMING && barrier_has_enough(b, now) && barrier_note_vectors(b))
        b->step = BARRIER_FETCHING;
    if (b->step == BARRIER_FETCHING)
        return vector_covers_vector(&b->mesh->replica->vector, &b->theirs) &&
               (!b->goal.without_tails || mesh_unsettled_stamp(b->mesh) == UINT64_MAX);
    if (now.mono_ms - b->asked_mono_ms >= BARRIER_ASK_MS)
        barrier_ask(b, now);
    return false;
}

enum barrier_outcome barrier_step(struct barrier *b, struct moment now)
{
    if (!replica_is_paused(b->mesh->replica) && barrier_advance(b, now))
        return BARRIER_PASSED;
    if (now.mono_ms - b->begun_mono_ms < BARRIER_TIMEOUT_MS)
        return BARRIER_WAITS;
    return b->goal.need == BARRIER_NEEDS_NONE ? BARRIER_PASSED : BARRIER_FAILED;
}
