/* What the leader concludes from the answers of its voters. */
#include "kv/leader/voting.h"

static uint64_t confirmed_round(const struct vote *v)
{
    return v->confirmed;
}

static uint64_t kept_stamp(const struct vote *v)
{
    return v->answer.kept;
}

static uint64_t can_keep(const struct vote *v)
{
    return v->answer.flags & VOTE_KEEPS;
}

/* --- the voters ------------------------------------------------------------------------------ */

/* Rule 7: once a quorum has confirmed this term after a blank voter came, no promise that it has lost can matter. */
static void vouch_for(struct mesh *mesh, struct vote *v)
{
    struct election *e = &mesh->election;
    if ((v->answer.flags & VOTE_BLANK) == 0 || v->needs != 0)
        return;
    if (v->came == 0)
        v->came = requests_next_round(e, true);
    if (e->confirmed >= v->came)
        v->needs = mesh->replica->log.now.end.stamp;
}

static bool is_quicker(const struct vote *a, const struct vote *b)
{
    return a->confirmed != b->confirmed ? a->confirmed > b->confirmed : a->arrival < b->arrival;
}

/* Each tick asks all voters. Until the next one, reads ask only those that have answered first. */
static bool is_near(const struct mesh *mesh, struct moment now, const struct vote *v)
{
    struct headcount quicker = {0};
    quorum_count(&quicker, &mesh->election.own);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct vote *other = quorum_vote_of(mesh->members.list[i], now);
        if (other != NULL && is_quicker(other, v))
            quorum_count(&quicker, other);
    }
    return !quorum_is_reached(&mesh->election, quicker);
}

/* Returns how many nodes have the first entry of the term, with this one. */
static uint32_t look_at_voters(struct mesh *mesh, struct moment now)
{
    uint32_t following = 1;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        struct link *l = mesh->members.list[i]->sender;
        struct vote *v = quorum_vote_of(mesh->members.list[i], now);
        if (l != NULL && l->vote.answer.number != 0) /* a node that joins waits for this */
            vouch_for(mesh, &l->vote);
        if (v == NULL)
            continue;
        v->is_near = is_near(mesh, now, v);
        following += v->answer.kept != 0 && (v->answer.flags & VOTE_BLANK) == 0;
    }
    return following;
}

/* --- rule 4: the commit ---------------------------------------------------------------------- */

static void note_own(struct mesh *mesh)
{
    struct election *e = &mesh->election;
    const struct replica *r = mesh->replica;
    uint64_t kept = voter_kept(r, e->term);
    if (e->voters == 1 && r->outbox.blocked) /* it still answers reads */
        kept = stamp_greater(kept, e->first);
    e->commits_in_pairs = quorum_is_reached(e, (struct headcount){.intact = 2});
    if (kept != e->own.answer.kept && e->commits_in_pairs)
        requests_next_round(e, true);
    e->own.answer.kept = kept;
}

/* The unanswered requests of the tail can still be committed later. Reads must not wait for that. */
static void note_stall(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    struct replica *r = mesh->replica;
    e->is_stalled = r->outbox.blocked || quorum_value(mesh, now, can_keep) == 0;
    if (e->is_stalled)
        e->hides_tail = e->hides_tail || replica_take_store(r);
    else if (!oplog_has_tail(&r->log))
        e->hides_tail = false;
}

bool leader_step(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    struct replica *r = mesh->replica;
    note_own(mesh);
    /* Only entries of this term count. They commit all that comes before them. */
    uint64_t kept = quorum_value(mesh, now, kept_stamp);
    if (kept != 0)
        follower_commit(mesh, now, (struct oplog_position){e->term, kept});
    bool has_begun = r->log.merged.term == e->term;
    if (has_begun && !r->request.paused)
        (void)replica_become_intact(r);
    e->confirmed = quorum_value(mesh, now, confirmed_round);
    bool is_settled = look_at_voters(mesh, now) >= e->reached && has_begun;
    e->flags = (e->flags & CANDIDATE_ABLE) | CANDIDATE_LEADS |
               (e->stage == ELECTION_RESIGNS ? CANDIDATE_RESIGNS : 0) |
               (is_settled ? CANDIDATE_SETTLED : 0);
    note_stall(mesh, now);
    return has_begun || !e->is_stalled;
}
