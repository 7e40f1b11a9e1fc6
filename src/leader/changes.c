/* The leader decides who votes, and writes the voters entries. The rules are those of docs/internals/voters.md. */
#include "kv/leader/voting.h"

#include "kv/base/check.h"
#include "kv/base/majority.h"
#include "kv/leader/health.h"

/* With fewer voters, a cluster survives no failure. So a forgotten node that has started again votes at once. */
#define VOTERS_ENOUGH 3u

/* A node that follows this leader and has caught up, or the leader itself. */
struct applicant {
    const struct identity *who; /* NULL = the node has not caught up */
    uint64_t run;
    unsigned flags; /* of its VOTE */
};

/* i: 0 = this node, otherwise the member i - 1. */
static struct applicant applicant_at(const struct mesh *mesh, uint32_t i)
{
    const struct replica *r = mesh->replica;
    if (i == 0)
        return (struct applicant){&r->log.identity, r->origin, mesh->election.own.answer.flags};
    const struct link *l = mesh->members.list[i - 1]->sender;
    if (l == nullptr || !l->vote.has_caught_up)
        return (struct applicant){};
    return (struct applicant){&l->profile.identity, l->origin, l->vote.answer.flags};
}

static bool is_own_name(const struct mesh *mesh, const char *name)
{
    return strcmp(name, mesh->replica->config.name) == 0;
}

static bool is_reachable(const struct mesh *mesh, struct moment now, const char *name)
{
    return is_own_name(mesh, name) ||
           election_hears_member(members_find(&mesh->members, bytes_text(name)), now);
}

/* --- rules 8 and 11: the first voters --------------------------------------------------------- */

/* Founders have no ids, so all of them must store the entry. */
static void list_founders(const struct mesh *mesh, struct moment now, struct roster *roster)
{
    roster->count = 0;
    roster_admit(roster, mesh->replica->config.name, 0);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct vote *v = quorum_vote_of(mesh->members.list[i], now);
        if (v != nullptr && (v->is_adopted || v->has_caught_up))
            roster_admit(roster, mesh->members.list[i]->name, 0);
    }
    roster_settle(roster);
}

void changes_first_roster(const struct mesh *mesh, struct moment now, struct roster *roster)
{
    if (mesh->election.quorum.rules == QUORUM_FOUNDING)
        list_founders(mesh, now, roster);
    else
        *roster = mesh->election.quorum.voters.roster;
}

/* --- rules 6 and 7: the next voters ----------------------------------------------------------- */

static bool stays_forgotten(const struct roster *roster, const struct applicant *a)
{
    const struct roster_row *row = roster_find(roster, a->who->names[0]);
    return row != nullptr && row->exit == ROSTER_FORGOTTEN &&
           (row->run == a->run || ((a->flags & VOTE_MAY_REJOIN) == 0 &&
                                   roster_size(roster, ROSTER_NEW) >= VOTERS_ENOUGH));
}

/* If the node with an earlier name answers, the other one is its copy. A forgotten node stays so in any case. */
static void remove_earlier_names(const struct mesh *mesh, struct moment now, struct roster *roster,
                                 const struct identity *who)
{
    for (uint32_t k = 1; k < who->name_count; k++) {
        const struct roster_row *row = roster_find(roster, who->names[k]);
        if (!is_reachable(mesh, now, who->names[k]) &&
            (row == nullptr || row->exit == ROSTER_STAYS))
            roster_remove(roster, who->names[k], ROSTER_RENAMED, 0);
    }
}

static void admit_applicants(const struct mesh *mesh, struct moment now, struct roster *roster)
{
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        struct applicant a = applicant_at(mesh, i);
        if (a.who == nullptr || roster_has_voter(roster, a.who) || stays_forgotten(roster, &a))
            continue;
        remove_earlier_names(mesh, now, roster, a.who);
        roster_admit(roster, a.who->names[0], a.who->id);
    }
}

/* True if most of the new voters have caught up. Otherwise the change would stop the leader port. */
static bool has_caught_up_majority(const struct mesh *mesh, const struct roster *roster)
{
    uint32_t present = 0;
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct identity *who = applicant_at(mesh, i).who;
        const struct roster_row *row =
            who == nullptr ? nullptr : roster_find(roster, who->names[0]);
        present += row != nullptr && row->ids[ROSTER_NEW] == who->id;
    }
    return is_majority_of(present, roster_size(roster, ROSTER_NEW));
}

/* Forgetting a replacement also removes the voter that it replaces. */
static void forget_voter(const struct mesh *mesh, struct moment now, struct roster *roster,
                         const char *name)
{
    const struct member *m = members_find(&mesh->members, bytes_text(name));
    uint64_t run = m == nullptr ? 0 : m->run;
    roster_remove(roster, name, ROSTER_FORGOTTEN, run);
    if (m != nullptr && m->sender != nullptr)
        remove_earlier_names(mesh, now, roster, &m->sender->profile.identity);
}

static void apply_forced_removals(const struct mesh *mesh, struct roster *roster)
{
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct roster_row *row = &roster->rows[i];
        if (row->votes[ROSTER_NEW] && forced_removals_have(&mesh->forced_removals, row->name))
            roster_remove(roster, row->name, ROSTER_FORGOTTEN, 0);
    }
}

/* The leader does not remove itself: it transfers the leadership first. */
static void apply_forget_orders(const struct mesh *mesh, struct moment now, struct roster *roster)
{
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct operator_order *order = orders_of_node(mesh, now, i, ORDER_FORGET);
        if (order == nullptr || is_own_name(mesh, order->name))
            continue;
        struct roster without = *roster;
        forget_voter(mesh, now, &without, order->name);
        if (has_caught_up_majority(mesh, &without))
            *roster = without;
    }
}

static bool is_long_silent(const struct mesh *mesh, struct moment now, const char *name)
{
    const struct member *m = members_find(&mesh->members, bytes_text(name));
    uint64_t since_ms =
        stamp_greater(mesh->election.term_mono_ms, m == nullptr ? 0 : m->contact_mono_ms);
    return !is_reachable(mesh, now, name) &&
           now.mono_ms - since_ms >= mesh->replica->config.leader_timeout_ms;
}

/* Four voters need three. Without a silent one, the other three survive one more failure. */
static void drop_silent_voter(const struct mesh *mesh, struct moment now, struct roster *roster)
{
    uint32_t size = roster_size(roster, ROSTER_NEW);
    if (size <= VOTERS_ENOUGH || size % 2 == 1)
        return;
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct roster_row *row = &roster->rows[i];
        if (row->votes[ROSTER_NEW] && is_long_silent(mesh, now, row->name)) {
            roster_remove(roster, row->name, ROSTER_STAYS, 0);
            return;
        }
    }
}

/* --- rule 4: one change at a time ------------------------------------------------------------- */

/* Returns false if the voters stay as they are. */
static bool choose_next_voters(const struct mesh *mesh, struct moment now, struct roster *next)
{
    const struct roster *current = &mesh->replica->log.voters.roster;
    *next = *current;
    if (roster_is_joint(current)) {
        roster_settle(next);
        return true;
    }
    if (mesh->election.stage != ELECTION_RUNS)
        return false;
    admit_applicants(mesh, now, next);
    apply_forced_removals(mesh, next);
    apply_forget_orders(mesh, now, next);
    drop_silent_voter(mesh, now, next);
    return !roster_is_equal(next, current) && has_caught_up_majority(mesh, next);
}

static void log_voters(struct mesh *mesh)
{
    struct buffer names;
    buffer_init(&names, mesh->replica->allocator);
    health_print_voters(mesh, &names);
    if (!buffer_failed(&names))
        notice_add(&mesh->replica->notices, NOTICE_INFO, "the voters change to %.*s",
                   (int)buffer_size(&names), (const char *)buffer_bytes(&names).data);
    buffer_close(&names);
}

/* If out of memory, the next tick tries again. */
void changes_step(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    struct replica *r = mesh->replica;
    struct roster next;
    if (oplog_is_before(r->log.merged, r->log.voters.at) || replica_is_paused(r))
        return;
    CHECK(r->log.term == e->term && e->term != 0); /* only a leader changes the voters */
    bool is_idle = r->log.last == e->idle_until;
    e->reviews_voters = false;
    if (!choose_next_voters(mesh, now, &next) || replica_write_voters(r, now, &next) != 0)
        return;
    e->idle_until = is_idle ? r->log.last : e->idle_until;
    e->due = true;
    quorum_refresh(mesh, now);
    requests_next_round(e, true);
    if (roster_is_joint(&next))
        log_voters(mesh);
}
