/* Moves the lead from a healthy leader: for FAILOVER, for --leader-priority, and before the leader is forgotten.
 *
 * The leader appoints a successor, which then announces the best rank. The leader runs no more commands, sends the replies
 * that it owes, and steps down. An ordinary election follows. */
#include "kv/leader/voting.h"

/* A preferred node must have been fit for so many times --leader-timeout. */
#define PREFERRED_FIT_TIMEOUTS 5u

static bool may_succeed(const struct member *m, struct moment now)
{
    return m != NULL && m->sender != NULL && m->sender->vote.fit_mono_ms != 0 &&
           m->sender->vote.seats[ROSTER_NEW].is_own && rank_of_member(m, now) != 0;
}

static bool is_to_be_forgotten(const struct mesh *mesh, struct moment now, const char *name)
{
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct operator_order *order = orders_of_node(mesh, now, i, ORDER_FORGET);
        if (order != NULL && strcmp(order->name, name) == 0)
            return true;
    }
    return false;
}

static const struct member *ordered_successor(const struct mesh *mesh, struct moment now)
{
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct operator_order *order = orders_of_node(mesh, now, i, ORDER_FAILOVER);
        if (order == NULL || order->term != mesh->election.term)
            continue;
        const struct member *m = members_find(&mesh->members, bytes_text(order->name));
        if (may_succeed(m, now))
            return m;
    }
    return NULL;
}

/* Returns the voter with the highest priority, from `least` on, that has been fit for so long; NULL = there is none. */
static const struct member *preferred_successor(const struct mesh *mesh, struct moment now,
                                                uint32_t least, uint64_t fit_ms)
{
    const struct member *best = NULL;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        uint32_t priority = rank_of_member(m, now) & RANK_PRIORITY;
        if (priority < least || !may_succeed(m, now) || is_to_be_forgotten(mesh, now, m->name) ||
            now.mono_ms - m->sender->vote.fit_mono_ms < fit_ms)
            continue;
        best = m;
        least = priority + 1;
    }
    return best;
}

static const struct member *choose_successor(const struct mesh *mesh, struct moment now)
{
    const struct node_config *config = &mesh->replica->config;
    const struct member *ordered = ordered_successor(mesh, now);
    if (ordered != NULL)
        return ordered;
    if (!mesh->election.own.seats[ROSTER_NEW].is_taken ||
        is_to_be_forgotten(mesh, now, config->name))
        return preferred_successor(mesh, now, 0, 0);
    return preferred_successor(mesh, now, config->leader_priority + 1u,
                               PREFERRED_FIT_TIMEOUTS * config->leader_timeout_ms);
}

void handover_step(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    const struct member *was = e->successor;
    if (e->stage == ELECTION_YIELDS && !may_succeed(was, now))
        election_enter_stage(e, now, ELECTION_RUNS);
    if (e->stage != ELECTION_RUNS)
        return;
    e->successor = changes_are_running(&mesh->replica->log) ? NULL : choose_successor(mesh, now);
    if (e->successor != was)
        requests_next_round(e, true);
    if (e->successor == NULL || (rank_of_member(e->successor, now) & RANK_APPOINTED) == 0 ||
        mesh->replica->request.paused)
        return;
    notice_add(&mesh->replica->notices, NOTICE_INFO, "handing the lead over to %s",
               e->successor->name);
    election_enter_stage(e, now, ELECTION_YIELDS);
}
