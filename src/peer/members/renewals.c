/* Compares the life of an expired key with the times at which this node has last heard its members. */
#include "kv/peer/renewals.h"

#include "kv/data/deadlines.h"
#include "kv/data/replica.h"
#include "kv/data/replica_log.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

/* Returns the stamp of the last moment at which this node may have sent records to a member. contact_mono_ms: 0 = they
 * have not met in this run. */
static uint64_t last_contact(const struct replica *r, struct moment now, uint64_t contact_mono_ms)
{
    uint64_t ago_ms = now.mono_ms - (contact_mono_ms != 0 ? contact_mono_ms : r->started.mono_ms);
    return clock_stamp_ago(&r->clock, now, ago_ms);
}

/* The time by which a contact can be later than the peers know. */
static uint64_t contact_lag_ms(const struct replica *r)
{
    return LINK_AHEAD_MS + LINK_HEARTBEAT_MS + r->config.max_clock_drift_ms;
}

static bool is_contact_unknown(const struct replica *r, const struct member *m, struct moment now)
{
    uint64_t shown = stamp_greater(vector_get(&r->vector, m->run), m->run_stamp);
    if (m->reported_mono_ms != 0)
        shown = stamp_greater(shown, last_contact(r, now, m->reported_mono_ms));
    return m->contact_mono_ms != 0 &&
           last_contact(r, now, m->contact_mono_ms) > shown + stamp_span(contact_lag_ms(r));
}

void renewals_report_contacts(struct mesh *mesh, struct moment now)
{
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        struct member *m = mesh->members.list[i];
        if (is_contact_unknown(mesh->replica, m, now)) {
            m->reported_mono_ms = m->contact_mono_ms;
            mesh->members.generation++;
        }
    }
}

/* Returns a stamp after which no member renews the key. A member accepts an EXPIRE by its clock, but its stamps follow the
 * fastest clock. */
static uint64_t last_renewal(const struct replica *r, const struct record *expired)
{
    return clock_members_stamp_at(&r->clock, expired->expires_ms + r->config.max_clock_drift_ms);
}

/* Returns the least `since` of the records that have expired. */
static uint64_t life_begun(struct store *s, const struct record *expired)
{
    struct stored_field field;
    struct expiry x;
    if (expired->kind == RECORD_FIELD) {
        store_find_field(s, expired, &field);
        return field.begun;
    }
    store_find_expiry(s, expired, &x);
    uint64_t oldest = store_parts_oldest(s, expired);
    return x.begun < oldest ? x.begun : oldest;
}

/* True if the key is old enough to have reached a member of which this node has heard nothing after `last`. */
static bool may_have_reached(const struct replica *r, const struct record *key, uint64_t last)
{
    uint64_t begun = life_begun(r->store, key);
    /* A delta that broke off has brought it. So its writer had a contact that no vector tells of. */
    if (!vector_covers(&r->vector, key->origin, key->stamp))
        return true;
    /* Links notice a silence late, and the clocks of the writer and of the member can both be wrong. */
    return begun <=
           last + stamp_span(LINK_SILENCE_MS + contact_lag_ms(r) + r->config.max_clock_drift_ms);
}

/* An absent member can have a renewal in the tail of its log, and the next election can adopt that tail. Only a leader
 * that has committed an entry of its own term rules this out. A stand-in never commits one. */
static bool may_adopt_absent_tail(const struct mesh *mesh)
{
    const struct election *e = &mesh->election;
    const struct oplog *log = &mesh->replica->log;
    if (!replica_has_log(mesh->replica) || !mesh_has_leader_ports(mesh))
        return false;
    uint64_t term = e->leader_link != nullptr ? e->leader_link->candidacy.request.term : log->term;
    return term == 0 || log->merged.term != term;
}

/* Returns the run of the member that has restarted last, or 0. */
static uint64_t newest_run(const struct members *members)
{
    const struct member *newest = nullptr;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *m = members->list[i];
        if (member_is_active(m) && m->run_stamp > (newest != nullptr ? newest->run_stamp : 0))
            newest = m;
    }
    return newest != nullptr ? newest->run : 0;
}

enum renewal renewals_unheard(const struct mesh *mesh, struct moment now,
                              const struct record *expired)
{
    const struct replica *r = mesh->replica;
    uint64_t after = last_renewal(r, expired);
    uint32_t unknown = members_expected(&mesh->members), heard = 1;
    uint64_t last = 0, last_of_forgotten = 0, last_relay = 0, last_start = 0;
    uint64_t restarted = newest_run(&mesh->members);
    bool awaits_third = false;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        uint64_t until = vector_get(&r->vector, m->run);
        unknown -= member_is_active(m);
        if (!member_counts(m))
            continue;
        /* The member's own stream does not bring the renewals that it has got from other nodes. */
        bool has_told_all = vector_covers(&m->agreed, m->origin, after);
        heard += has_told_all;
        uint64_t contact =
            last_contact(r, now, stamp_greater(m->contact_mono_ms, m->peer_contact_mono_ms));
        /* The member can have passed the key on to an absent one, and not have reported this contact, also if its own
         * link has ended since. Its earlier runs never will. */
        last_start = stamp_greater(last_start, m->run_stamp);
        if (!has_told_all)
            last_relay = stamp_greater(last_relay, contact);
        if (m->receiver != nullptr && !has_told_all)
            awaits_third = true;
        /* A renewal of the run before a restart can have reached the member long after the expiry. */
        if (has_told_all && member_is_active(m) && restarted != 0 &&
            vector_get(&m->agreed, restarted) == 0)
            awaits_third = true;
        /* A member whose link has ended since the expiry can have such a renewal, too. */
        if (!has_told_all && member_is_active(m) && until >= after)
            awaits_third = true;
        uint64_t *latest = member_is_active(m) ? &last : &last_of_forgotten;
        /* A member's stream passes the tail of its log, but its confirmation does not. */
        if (until < after || (!has_told_all && may_adopt_absent_tail(mesh)))
            *latest = stamp_greater(*latest, stamp_greater(until, contact));
        /* The stream of a new run can overtake the renewals of the runs before it. */
        else if (vector_get(&m->agreed, m->run) == 0)
            *latest = stamp_greater(*latest, m->run_stamp);
    }
    last_relay = stamp_greater(last_relay, last_start);
    /* If a member has lost its data, only a third node may still have the last renewal of its earlier run. */
    if (awaits_third && last_start > life_begun(r->store, expired))
        last = stamp_greater(last, last_start);
    if (unknown > 0)
        last = stamp_greater(last, last_contact(r, now, 0));
    uint64_t missed = membership_missed_since(&mesh->members, last_contact(r, now, 0));
    last_of_forgotten = stamp_greater(last_of_forgotten, missed);
    bool is_majority =
        membership_is_sure_majority(&mesh->members, heard) && !may_adopt_absent_tail(mesh);
    /* A node that is cut off forgets all its peers after --forget-after. */
    if (!is_majority)
        last = stamp_greater(last, last_of_forgotten);
    if (last == 0 || !may_have_reached(r, expired, stamp_greater(last, last_relay)))
        return RENEWAL_NONE;
    return is_majority ? RENEWAL_BY_MINORITY : RENEWAL_BY_MAJORITY;
}
