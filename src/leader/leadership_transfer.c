/* Leadership transfer from a running leader: for FAILOVER, to a node that reaches more leader ports, for
 * --leader-priority, from a late leader, and before the leader is forgotten.
 *
 * The leader appoints a successor, which then announces the best rank. The leader runs no more commands, sends the replies
 * that it owes, and steps down. An ordinary election follows. */
#include "kv/leader/voting.h"

/* A successor must have been fit, and the better leader, for so many times --leader-timeout. */
#define BETTER_TIMEOUTS 5u

/* This wait doubles for a preferred node that keeps losing the lead, up to so many times. If the node leads for as long as
 * the longest wait, its count of lost leads is reset. */
#define WAIT_DOUBLINGS_MAX 6u

static bool may_be_successor(const struct member *m, struct moment now)
{
    return m != nullptr && m->sender != nullptr && m->sender->vote.fit_mono_ms != 0 &&
           m->sender->vote.seats[ROSTER_NEW].is_own && rank_of_member(m, now) != 0;
}

static bool is_to_be_forgotten(const struct mesh *mesh, struct moment now, const char *name)
{
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct operator_order *order = orders_of_node(mesh, now, i, ORDER_FORGET);
        if (order != nullptr && strcmp(order->name, name) == 0)
            return true;
    }
    return false;
}

static const struct member *ordered_successor(const struct mesh *mesh, struct moment now)
{
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct operator_order *order = orders_of_node(mesh, now, i, ORDER_FAILOVER);
        if (order == nullptr || order->term != mesh->election.term)
            continue;
        const struct member *m = members_find(&mesh->members, bytes_text(order->name));
        if (may_be_successor(m, now))
            return m;
    }
    return nullptr;
}

/* --- a better leader ------------------------------------------------------------------------- */

/* The reach counts before the priority. Every node compares in this order, and transfers only to a greater merit. So the
 * lead comes to rest unless the network changes. */
static uint32_t merit(uint8_t reach, uint32_t rank)
{
    return reach * (RANK_PRIORITY + 1) + (rank & RANK_PRIORITY);
}

static uint8_t reach_of(const struct member *m)
{
    return m->receiver->candidacy.request.reach;
}

/* Returns 0 if the member could not take over. */
static uint32_t merit_of(struct moment now, const struct member *m)
{
    return may_be_successor(m, now) ? merit(reach_of(m), rank_of_member(m, now)) : 0;
}

static void note_better_voters(struct mesh *mesh, struct moment now)
{
    const struct election *e = &mesh->election;
    uint32_t own = merit(e->reach, mesh->replica->config.leader_priority);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (m->sender == nullptr)
            continue;
        struct vote *v = &m->sender->vote;
        if (merit_of(now, m) <= own)
            v->better_mono_ms = 0;
        else if (v->better_mono_ms < v->fit_mono_ms)
            v->better_mono_ms = now.mono_ms;
    }
}

static uint64_t transfer_delay_ms(const struct mesh *mesh, uint32_t doublings)
{
    return (BETTER_TIMEOUTS * mesh->replica->config.leader_timeout_ms) << doublings;
}

/* A single lost lead can be a restart. Clients that are refused do not wait for a back-off. */
static bool has_proved_better(const struct mesh *mesh, struct moment now, const struct member *m)
{
    uint64_t since_ms = m->sender->vote.better_mono_ms;
    bool backs_off = m->lost_leads > 1 && reach_of(m) == mesh->election.reach;
    return since_ms != 0 &&
           now.mono_ms - since_ms >= transfer_delay_ms(mesh, backs_off ? m->lost_leads - 1 : 0);
}

static bool is_failover_ordered(const struct mesh *mesh, struct moment now)
{
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        if (orders_of_node(mesh, now, i, ORDER_FAILOVER) != nullptr)
            return true;
    }
    return false;
}

/* Every node counts the lost leads, because any of them can lead next, and the preferred node forgets them in a crash. */
void leadership_transfer_note_leader(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    struct last_leader *last = &e->last_leader;
    const struct link *l = e->leader_link;
    struct member *leader = l != nullptr ? l->member : nullptr;
    uint32_t priority = l != nullptr ? l->candidacy.request.rank & RANK_PRIORITY
                                     : mesh->replica->config.leader_priority;
    if (leader != last->leader) {
        if (last->leader != nullptr && priority < last->priority &&
            last->leader->lost_leads <= WAIT_DOUBLINGS_MAX && !is_failover_ordered(mesh, now))
            last->leader->lost_leads++;
        last->leader = leader;
        last->began_mono_ms = now.mono_ms;
    }
    last->priority = priority;
    if (leader != nullptr &&
        now.mono_ms - last->began_mono_ms >= transfer_delay_ms(mesh, WAIT_DOUBLINGS_MAX))
        leader->lost_leads = 0;
}

/* --- the transfer ---------------------------------------------------------------------------- */

static const struct member *choose_successor(const struct mesh *mesh, struct moment now)
{
    const struct election *e = &mesh->election;
    const struct member *best = ordered_successor(mesh, now);
    if (best != nullptr)
        return best;
    bool must_go = !e->own.seats[ROSTER_NEW].is_taken ||
                   is_to_be_forgotten(mesh, now, mesh->replica->config.name);
    uint32_t most = 0;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        bool relieves = e->lateness.rests != LATE_NOT && lateness_is_prompt(m, now);
        if (merit_of(now, m) <= most || is_to_be_forgotten(mesh, now, m->name) ||
            !(must_go || relieves || has_proved_better(mesh, now, m)))
            continue;
        best = m;
        most = merit_of(now, m);
    }
    return best;
}

void leadership_transfer_step(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    const struct member *was = e->successor;
    if (e->stage == ELECTION_YIELDS && !may_be_successor(was, now))
        election_enter_stage(e, now, ELECTION_RUNS);
    if (e->stage != ELECTION_RUNS)
        return;
    note_better_voters(mesh, now);
    e->successor = changes_are_running(&mesh->replica->log) ? nullptr : choose_successor(mesh, now);
    if (e->successor != was)
        requests_next_round(e, true);
    if (e->successor == nullptr || (rank_of_member(e->successor, now) & RANK_APPOINTED) == 0 ||
        mesh->replica->request.paused)
        return;
    notice_add(&mesh->replica->notices, NOTICE_INFO, "handing the lead over to %s",
               e->successor->name);
    election_enter_stage(e, now, ELECTION_YIELDS);
}
