/* Comparing this node's clock with its peers'. */
#include "kv/peer/clocks.h"

#include "kv/base/check.h"
#include "kv/data/replica_log.h"
#include "kv/data/shift.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

#include <inttypes.h>

/* If less than this part of --max-memory is free, the next writes may not fit. */
#define NEARLY_FULL_PART 16u

void clocks_told(struct mesh *mesh, struct member *m, struct moment now, uint64_t wall_ms,
                 uint64_t stamp)
{
    m->has_skew = stamp_wall_ms(stamp) > wall_ms + mesh->replica->config.max_clock_drift_ms;
    m->clock_ms = wall_ms;
    m->clock_difference_ms = (int64_t)(wall_ms - now.wall_ms);
    m->clock_told_mono_ms = now.mono_ms;
}

struct opinions {
    uint32_t agree;
    bool witnessed; /* by a peer without a skew */
    bool doubted; /* ahead of a peer's clock that may be right */
};

/* Returns true if m->clock_difference_ms is recent, and from after the last change of this node's clock. */
static bool has_told_of_late(const struct mesh *mesh, const struct member *m, struct moment now)
{
    return m->clock_told_mono_ms > mesh->replica->clock.steady_mono_ms &&
           now.mono_ms - m->clock_told_mono_ms <= CLOCKS_TOLD_MS;
}

static struct opinions clocks_ask(const struct mesh *mesh, struct moment now)
{
    struct opinions o = {0};
    int64_t limit_ms = (int64_t)mesh->replica->config.max_clock_drift_ms;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        int64_t ahead_ms = -m->clock_difference_ms;
        if (!member_is_active(m) || !has_told_of_late(mesh, m, now))
            continue;
        if (ahead_ms <= limit_ms && ahead_ms >= -limit_ms) {
            o.agree++;
            o.witnessed = o.witnessed || !m->has_skew;
        }
        o.doubted = o.doubted || (ahead_ms > limit_ms && !m->has_skew);
    }
    return o;
}

/* Returns true if this node and the peers that agree are more than half of the cluster. While a node with a log has no
 * leader, the members that have timed out count, too: they may be the living cluster. */
static bool is_majority(const struct mesh *mesh, const struct opinions *o)
{
    if (replica_has_log(mesh->replica) && mesh->election.leader == NULL)
        return membership_is_majority(&mesh->members, o->agree + 1);
    return membership_is_active_majority(&mesh->members, o->agree + 1);
}

/* --- a skew that stays ----------------------------------------------------------------------- */

/* Returns true if both vectors have, of one origin, a stamp that was in the future when this node started. */
static bool were_ahead_together(const struct replica *r, struct moment now,
                                const struct vector *theirs)
{
    uint64_t start_ms = now.wall_ms - (now.mono_ms - r->clock.started.mono_ms);
    uint64_t latest = stamp_of_wall(start_ms + r->config.max_clock_drift_ms);
    for (uint32_t i = 0; i < theirs->count; i++) {
        const struct vector_entry *e = &theirs->entries[i];
        if (e->stamp > latest && vector_get(&r->vector, e->origin) > latest)
            return true;
    }
    return false;
}

static bool agrees_with(const struct replica *r, struct moment now, uint64_t wall_ms)
{
    uint64_t limit_ms = r->config.max_clock_drift_ms;
    return wall_ms <= now.wall_ms + limit_ms && now.wall_ms <= wall_ms + limit_ms;
}

/* A skew that a start has found is too small by the downtime, so the greatest one is the most exact. */
void clocks_share_skew(struct mesh *mesh, struct moment now, uint64_t wall_ms,
                       const struct vector *theirs)
{
    struct replica *r = mesh->replica;
    uint64_t own_ms = clock_stamp_ms(&r->clock, now);
    uint64_t their_ms = stamp_wall_ms(vector_greatest(theirs, STAMP_MAX));
    bool is_estimated = !r->loading && r->clock.skew_ms != 0 && r->clock.due.by == 0;
    if (is_estimated && agrees_with(r, now, wall_ms) && their_ms > own_ms &&
        were_ahead_together(r, now, theirs))
        r->clock.skew_ms = their_ms - now.wall_ms;
}

/* A member keeps the stamps that it has got, so the count never falls. */
static void note_holders(struct mesh *mesh, struct moment now)
{
    struct replica *r = mesh->replica;
    uint64_t kept = shift_last_kept(r, now);
    uint32_t holders = 0;
    for (uint32_t i = 0; i < mesh->members.count; i++)
        holders += vector_get(&r->vector, mesh->members.list[i]->run) > kept;
    if (holders > r->clock.holders)
        r->clock.holders = holders;
}

bool clocks_offers_skew(struct mesh *mesh, struct moment now)
{
    const struct clock *c = &mesh->replica->clock;
    if (c->skew_ms == 0)
        return false;
    note_holders(mesh, now);
    struct opinions o = clocks_ask(mesh, now), holders = {.agree = c->holders};
    /* Only a peer without a skew could show that the clocks are right, and that the stamps from the disk are wrong. */
    bool is_undecidable = c->due.by == 0 && o.agree > 0 && is_majority(mesh, &o) && !o.witnessed;
    return !shift_spares_log(mesh->replica, now) ||
           (c->holders > 0 && is_majority(mesh, &holders)) || is_undecidable;
}

/* The later of the two clocks counts, so that nodes do not raise each other's skew by the difference of their clocks. */
uint64_t clocks_judge_offer(struct mesh *mesh, struct moment now, uint64_t wall_ms,
                            const struct vector *theirs)
{
    struct replica *r = mesh->replica;
    uint64_t their_ms = stamp_wall_ms(vector_greatest(theirs, STAMP_MAX));
    uint64_t own_ms = clock_stamp_ms(&r->clock, now),
             later_ms = stamp_greater(wall_ms, now.wall_ms);
    uint64_t least_ms = (uint64_t)clock_tolerance_ms(&r->clock) + CLOCK_JITTER_MS;
    if (r->loading || !agrees_with(r, now, wall_ms) || their_ms <= stamp_greater(own_ms, later_ms))
        return 0;
    uint64_t skew_ms = stamp_greater(their_ms - later_ms, least_ms);
    bool is_needed = their_ms - own_ms > r->config.max_clock_drift_ms;
    return skew_ms > r->clock.skew_ms + (is_needed ? 0 : CLOCK_STEP_MS) ? skew_ms - r->clock.skew_ms
                                                                        : 0;
}

void clocks_adopt_skew(struct mesh *mesh, const struct member *m, uint64_t raise_ms)
{
    struct replica *r = mesh->replica;
    clock_adopt(&r->clock, r->clock.skew_ms + raise_ms, members_expected(&mesh->members));
    notice_add(&r->notices, NOTICE_INFO,
               "the stamps of %s and most nodes are %" PRIu64
               " s ahead of the clocks, which were once wrong; this node's stamps follow them",
               m->name, (r->clock.skew_ms + 500) / 1000);
}

/* --- the time of the sweep ------------------------------------------------------------------- */

/* A node that has joined has heard all peers that it can reach. After a jump, they have to agree anew. */
static bool is_trusted(const struct mesh *mesh, struct moment now)
{
    struct replica *r = mesh->replica;
    clock_stamp_ms(&r->clock, now); /* notices a jump since the last tick */
    struct opinions o = clocks_ask(mesh, now);
    return is_majority(mesh, &o) || (!r->joining && !o.doubted && r->clock.leaps == 0);
}

static bool is_nearly_full(const struct replica *r)
{
    uint64_t limit = r->config.max_memory_bytes;
    return limit != 0 && eviction_counted_bytes(r) > limit - limit / NEARLY_FULL_PART;
}

/* A full memory ends the wait for a majority, unless the node must keep each key of the leader port. */
static bool sweep_needs_majority(const struct replica *r)
{
    bool has_commits = r->log.newest_record != 0 && replica_has_log(r);
    return r->has_peers && (!is_nearly_full(r) || (has_commits && !eviction_is_on(&r->config)));
}

uint64_t clocks_spared_stamp(const struct mesh *mesh)
{
    const struct replica *r = mesh->replica;
    if (r->clock.is_start_confirmed || !replica_has_log(r) || !sweep_needs_majority(r))
        return 0;
    return stamp_greater(r->clock.restored, r->log.newest_record);
}

uint64_t clocks_expiry_ms(const struct mesh *mesh, struct moment now, bool needs_room)
{
    const struct replica *r = mesh->replica;
    uint64_t own_ms = needs_room && is_trusted(mesh, now)
                          ? now.wall_ms
                          : clock_expiry_ms(&r->clock, now, r->has_peers);
    /* If no peer can object to a jump, no peer may have the values that it would end, either. */
    uint64_t jumped_ms = sweep_needs_majority(r) ? clock_unconfirmed_ms(&r->clock, now) : 0;
    if (own_ms + jumped_ms > now.wall_ms)
        own_ms = now.wall_ms - jumped_ms;
    uint64_t lag_ms = 0;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        uint64_t behind_ms = (uint64_t)-m->clock_difference_ms;
        if (member_is_active(m) && behind_ms <= r->config.max_clock_drift_ms &&
            behind_ms > lag_ms && now.mono_ms - m->clock_told_mono_ms <= CLOCKS_TOLD_MS)
            lag_ms = behind_ms;
    }
    return own_ms > lag_ms ? own_ms - lag_ms : 0;
}

bool clocks_await_verdict(const struct mesh *mesh, struct moment now)
{
    struct clock *c = &mesh->replica->clock;
    clock_stamp_ms(c, now); /* notices a jump since the last tick */
    return now.mono_ms < c->doubt_mono_ms && clock_unconfirmed_ms(c, now) != 0;
}

/* --- a clock that is wrong, or right again ----------------------------------------------------- */

/* The journal keeps due.by, in case the clock is corrected while the node is down. The smallest
 * value is the most exact: a delayed message makes its sender's clock look further behind. */
void clocks_refused(struct mesh *mesh, const struct member *m)
{
    struct clock *c = &mesh->replica->clock;
    bool ahead = -m->clock_difference_ms > (int64_t)mesh->replica->config.max_clock_drift_ms;
    if (c->skew_ms != 0 || !ahead || m->has_skew)
        return;
    uint64_t by = stamp_of_wall((uint64_t)-m->clock_difference_ms);
    if (c->due.by != 0 && by > c->due.by + stamp_of_wall((uint64_t)clock_tolerance_ms(c)))
        c->doubts_expiries = true;
    if (c->due.by == 0 || by < c->due.by || by - c->due.by > stamp_of_wall(CLOCK_STEP_MS))
        c->due.by = by;
}

/* The greatest stamp that a correct clock may make now. */
static uint64_t clocks_latest_stamp(const struct mesh *mesh, struct moment now)
{
    return stamp_of_wall(now.wall_ms + mesh->replica->config.max_clock_drift_ms);
}

/* Returns true if peers confirm that this node's clock is right now. The clocks of a majority may
 * be behind, for example after a boot without a battery. So either a peer that agrees has no
 * skew, or there was time to correct all clocks. */
static bool is_confirmed(const struct mesh *mesh, struct moment now, const struct opinions *o)
{
    const struct clock *c = &mesh->replica->clock;
    CHECK(c->skew_ms != 0); /* otherwise, no stamp has to move */
    bool was_ahead = c->due.by != 0;
    bool sure = was_ahead && (o->witnessed || c->due.after <= clocks_latest_stamp(mesh, now));
    uint64_t wait_ms = sure ? CLOCK_SETTLED_MS : CLOCK_SETTLED_UNSURE_MS;
    return is_majority(mesh, o) && (was_ahead || o->witnessed) &&
           now.mono_ms - c->steady_mono_ms >= wait_ms;
}

bool clocks_confirm_correction(const struct mesh *mesh, struct moment now)
{
    struct opinions o = clocks_ask(mesh, now);
    return is_majority(mesh, &o) &&
           now.mono_ms - mesh->replica->clock.steady_mono_ms >= CLOCK_SETTLED_MS;
}

/* Returns true if the clocks ended a link recently and it was not replaced. */
static bool refused_of_late(uint64_t refused_mono_ms, const struct link *sender, struct moment now)
{
    return refused_mono_ms != 0 && now.mono_ms - refused_mono_ms < CLOCKS_REFUSED_MS &&
           (sender == NULL || sender->state != LINK_LIVE);
}

/* Returns true if the member refuses this node, and neither clock explains it, so that the skew must be the reason. A member
 * tells its clock before it refuses a link. */
static bool refuses_skew(const struct mesh *mesh, const struct member *m, struct moment now)
{
    int64_t limit_ms = (int64_t)mesh->replica->config.max_clock_drift_ms;
    bool differs = m->clock_difference_ms > limit_ms || m->clock_difference_ms < -limit_ms;
    return refused_of_late(m->refuses_mono_ms, m->sender, now) &&
           m->refuses_mono_ms > mesh->replica->clock.steady_mono_ms &&
           m->refuses_mono_ms >= m->clock_told_mono_ms &&
           !(has_told_of_late(mesh, m, now) && differs);
}

/* Refuses writes if most peers, and at least two, disagree with the clock: they would refuse them.
 * With one peer, it is unknown whose clock is wrong. Returns true if a peer may refuse this node
 * because of its stamps. */
static bool compare(struct mesh *mesh, struct moment now)
{
    uint32_t disagree = 0, explained = 0, peers = members_expected(&mesh->members);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (!member_is_active(m) || !refused_of_late(m->clock_refused_mono_ms, m->sender, now))
            continue;
        disagree++;
        explained += !refuses_skew(mesh, m, now);
    }
    for (uint32_t i = 0; i < mesh->members.address_count; i++) {
        const struct address *a = mesh->members.addresses[i];
        disagree += address_is_active(a) && refused_of_late(a->clock_refused_mono_ms, NULL, now);
    }
    bool disagrees = disagree >= 2 && disagree * 2 > peers;
    if (disagrees && !mesh->clock_disagrees)
        notice_add(&mesh->replica->notices, NOTICE_WARN,
                   "the clock differs from %u of %u peers' by more than %" PRIu64
                   " ms (--max-clock-drift); writes are refused until the clock is corrected",
                   disagree, peers, mesh->replica->config.max_clock_drift_ms);
    if (!disagrees && mesh->clock_disagrees)
        notice_add(&mesh->replica->notices, NOTICE_INFO,
                   "the clock agrees with most peers again; accepting writes");
    mesh->clock_disagrees = disagrees;
    return disagree > explained;
}

bool clocks_check(struct mesh *mesh, struct moment now)
{
    struct clock *c = &mesh->replica->clock;
    bool refused = compare(mesh, now);
    clock_stamp_ms(c, now);
    struct opinions o = clocks_ask(mesh, now);
    c->agreed = o.agree > 0;
    c->doubted = o.doubted;
    if (is_majority(mesh, &o)) {
        c->agreed_skew_ms = c->skew_ms;
        c->agreed_offset_ms = c->offset_ms;
        c->is_confirmed = true;
        c->doubts_expiries = c->doubts_expiries && !o.witnessed;
    }
    c->is_start_confirmed |= c->is_confirmed || mesh->election.leader != NULL;
    if (c->skew_ms != 0)
        return !clocks_offers_skew(mesh, now) && refused && is_confirmed(mesh, now, &o);
    /* Without peers, a due shift is left from a skew that has ended while the node was down. */
    if (mesh->replica->has_peers ? !o.doubted && o.agree > 0 && is_majority(mesh, &o)
                                 : c->due.by != 0)
        clock_settle(c);
    return false;
}
