/* Counts the voters on which the cluster can rely. */
#include "kv/leader/health.h"

#include "kv/leader/voting.h"

static bool is_sound(unsigned flags)
{
    return (flags & (VOTE_KEEPS | VOTE_AILS)) == VOTE_KEEPS;
}

/* A node without a leader port gets no votes, and has only heartbeats to go by. */
static bool is_healthy(const struct election *e, const struct member *m, struct moment now)
{
    if (m == &e->self)
        return is_sound(e->own.answer.flags);
    if (e->self.leader_port == 0)
        return mesh_is_linked(m) && (m->refusals & (REPLICA_DISK_FAILS | MEMBER_IS_NEW)) == 0;
    return candidate_reaches(m, now) && is_sound(m->sender->vote.answer.flags);
}

bool health_is_voter(const struct mesh *mesh, const struct member *m)
{
    const struct election *e = &mesh->election;
    const struct vote *v = m == &e->self ? &e->own : m->sender != NULL ? &m->sender->vote : NULL;
    if (e->census.rules == CENSUS_LEGACY)
        return member_counts(m) && (v == NULL || (v->answer.flags & VOTE_BLANK) == 0);
    const struct roster_row *row = roster_find(&e->census.voters.roster, m->name);
    return row != NULL && row->votes[ROSTER_NEW] && (v == NULL || v->seats[ROSTER_NEW].is_own);
}

struct health health_of(const struct mesh *mesh, struct moment now)
{
    const struct election *e = &mesh->election;
    if (e->census.rules == CENSUS_FOUNDING)
        return (struct health){.state = "none"};
    if (e->census.is_hearsay || changes_are_running(&mesh->replica->log))
        return (struct health){.state = "changing", .voters = e->census.sizes[ROSTER_NEW]};
    uint32_t others = 0, needed = e->voters / 2 + 1;
    bool others_may_lead = false;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        others += is_healthy(e, m, now) && health_is_voter(mesh, m);
        others_may_lead = others_may_lead || (is_healthy(e, m, now) && m->leader_port != 0);
    }
    uint32_t all = others + (is_healthy(e, &e->self, now) && health_is_voter(mesh, &e->self));
    return (struct health){.state = e->census.rules == CENSUS_LEGACY ? "upgrading" : "settled",
                           .voters = e->voters,
                           .may_fail = all > needed ? all - needed : 0,
                           .is_safe_to_stop =
                               e->leader != NULL && others >= needed && others_may_lead};
}

void health_print_voters(const struct mesh *mesh, struct buffer *out)
{
    const struct census *c = &mesh->election.census;
    const char *before = "";
    for (uint32_t i = 0; i < c->voters.roster.count; i++) {
        if (!c->voters.roster.rows[i].votes[ROSTER_NEW])
            continue;
        buffer_printf(out, "%s%s", before, c->voters.roster.rows[i].name);
        before = ",";
    }
    if (c->rules != CENSUS_LEGACY)
        return;
    buffer_append_text(out, mesh->replica->config.name);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        if (member_counts(mesh->members.list[i]))
            buffer_printf(out, ",%s", mesh->members.list[i]->name);
    }
}
