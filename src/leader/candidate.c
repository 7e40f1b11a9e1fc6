/* The candidate's side of the election: asks for votes, and counts them. voter.c has the formats of the frames. */
#include "kv/leader/voting.h"

#include "kv/peer/catch_up.h"

/* --- the voters ------------------------------------------------------------------------------ */

struct vote *candidate_vote_of(const struct member *m, struct moment now)
{
    return election_hears(m->sender, now) && m->sender->vote.number != 0 ? &m->sender->vote : NULL;
}

/* Before its vote counts, this node must get what the voter has. That takes the link from it. */
bool candidate_reaches(const struct member *m, struct moment now)
{
    const struct vote *v = candidate_vote_of(m, now);
    return election_hears(m->sender, now) && m->sender->vote.may_vote &&
           (m->receiver != NULL || (v != NULL && v->counts_since != 0));
}

static void note_hindrance(struct mesh *mesh, struct moment now, bool others_follow)
{
    struct election *e = &mesh->election;
    enum election_hindrance is = !voter_may_vote(mesh)                 ? ELECTION_UNFIT
                                 : !mesh_is_majority(mesh, e->reached) ? ELECTION_MINORITY
                                 : others_follow && e->leader == NULL  ? ELECTION_CUT_OFF
                                                                       : ELECTION_UNHINDERED;
    if (is != e->hindrance)
        e->hindrance_mono_ms = now.mono_ms;
    if (is != e->hindrance && is == ELECTION_UNHINDERED)
        e->leaderless_mono_ms = now.mono_ms;
    e->hindrance = is;
}

/* If all nodes have only the first one or two in their --peers, these do not know the others after they have lost their
 * data. They must not take themselves for the whole cluster before the others have dialled them again. */
static bool may_have_unknown_peers(const struct mesh *mesh, struct moment now)
{
    return mesh->replica->has_peers && mesh->election.voters <= 2 &&
           now.mono_ms - mesh->replica->started.mono_ms < 3 * DIAL_BACKOFF_CANDIDATE_MS;
}

void candidate_count_voters(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    bool others_follow = false;
    e->voters = 1 + members_known_nodes(&mesh->members);
    e->reached = 1;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        e->reached += candidate_reaches(m, now);
        others_follow = others_follow || (candidate_reaches(m, now) && m->sender->vote.follows);
    }
    note_hindrance(mesh, now, others_follow);
    /* While a script has paused, the node cannot catch up. */
    bool may_begin = !replica_is_paused(mesh->replica) && !may_have_unknown_peers(mesh, now);
    bool able = mesh_is_majority(mesh, e->reached) && voter_may_vote(mesh) &&
                e->stage != ELECTION_RETIRED && (e->began != 0 || may_begin);
    e->flags = able ? e->flags | CANDIDATE_ABLE : 0;
}

/* --- rules 3 and 5: which votes count -------------------------------------------------------- */

/* A member that was forgotten as soon as its links ended can still run commands in its window. */
static bool may_still_lead(const struct mesh *mesh, const struct member *m, struct moment now)
{
    const struct node_config *config = &mesh->replica->config;
    return !member_counts(m) &&
           (m->absent_mono_ms == 0 || now.mono_ms - m->absent_mono_ms <
                                          config->leader_timeout_ms + config->max_clock_drift_ms);
}

/* Returns the last request that all nodes have answered with a vote for this one; 0 = none. */
static uint64_t answered_by_all(const struct mesh *mesh, struct moment now)
{
    uint64_t least = UINT64_MAX;
    uint32_t votes = mesh->election.own.number != 0;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct vote *v = candidate_vote_of(mesh->members.list[i], now);
        if (may_still_lead(mesh, mesh->members.list[i], now))
            return 0;
        votes += v != NULL;
        least = v != NULL && v->answered < least ? v->answered : least;
    }
    return votes == mesh->election.voters ? least : 0;
}

static void let_count(struct mesh *mesh, struct moment now, struct vote *v)
{
    struct replica *r = mesh->replica;
    if (v == NULL || v->number == 0 || v->counts_since != 0 ||
        !vector_covers_vector(&r->vector, &v->vector))
        return;
    uint64_t stamp = clock_stamp(&r->clock, now);
    if (stamp <= v->floor && answered_by_all(mesh, now) <= v->came)
        return;
    v->counts_since = stamp;
    vector_close(&v->vector);
    if (v == &mesh->election.own)
        mesh->election.floor = stamp; /* rule 5 */
}

/* Returns the last request that a majority has answered with votes that count, after this node's own vote. 0 = none. */
static uint64_t answered_by_most(const struct mesh *mesh, struct moment now)
{
    uint64_t answered[MEMBERS_MAX + 1] = {UINT64_MAX};
    uint32_t count = 1, needed = mesh->election.voters / 2 + 1;
    if (mesh->election.own.counts_since == 0)
        return 0;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct vote *v = candidate_vote_of(mesh->members.list[i], now);
        if (v == NULL || v->counts_since == 0 || v->answered <= mesh->election.own.came)
            continue;
        uint32_t at = count++;
        for (; answered[at - 1] < v->answered; at--)
            answered[at] = answered[at - 1];
        answered[at] = v->answered;
    }
    return count >= needed ? answered[needed - 1] : 0;
}

/* Rule 7. Returns false if out of memory. */
static bool renew_basis(struct mesh *mesh)
{
    struct election *e = &mesh->election;
    struct vector basis;
    vector_init(&basis, mesh->replica->allocator);
    if (vector_copy(&basis, &mesh->replica->vector) != 0)
        return false;
    /* The leader's own writes are confirmed one by one. */
    vector_take_back(&basis, mesh->replica->origin, 1);
    vector_lower(&basis, e->began, e->began);
    e->basis_number += !vector_covers_vector(&e->basis, &basis);
    vector_close(&e->basis);
    e->basis = basis;
    e->own.confirmed = 0;
    /* The vector covers the records of a delta only at its end. */
    e->basis_grows = mesh->delta_source != NULL;
    return true;
}

/* This node confirms its own requests like any voter. */
static void confirm_own(struct mesh *mesh)
{
    struct election *e = &mesh->election;
    struct replica *r = mesh->replica;
    bool lone_failure = e->voters == 1 && r->outbox.blocked; /* it still answers reads */
    if (e->own.confirmed == 0 && (lone_failure || voter_has_kept(r, &e->basis)))
        e->own.confirmed = UINT64_MAX;
    e->own.kept = lone_failure ? UINT64_MAX : voter_kept(r, r->origin, r->last_write);
}

void candidate_count_votes(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    uint64_t window = election_window(mesh->replica);
    uint32_t counting = 1;
    let_count(mesh, now, &e->own);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        struct vote *v = candidate_vote_of(mesh->members.list[i], now);
        let_count(mesh, now, v);
        counting += v != NULL && v->counts_since != 0;
    }
    uint64_t answered = answered_by_most(mesh, now);
    if (answered != 0 && e->began == 0) {
        e->began = clock_stamp(&mesh->replica->clock, now);
        e->basis_grows = true;
    }
    e->flags &= CANDIDATE_ABLE;
    if (answered == 0 || (e->basis_grows && !renew_basis(mesh))) {
        e->began = e->window_end = 0;
        return;
    }
    confirm_own(mesh);
    e->flags |= CANDIDATE_LEADS | (e->stage == ELECTION_RESIGNS ? CANDIDATE_RESIGNS : 0) |
                (counting >= e->reached ? CANDIDATE_SETTLED : 0);
    /* Rule 4. The last fifth is for the stamps of a command that writes millions of records. */
    e->window_end = answered == UINT64_MAX ? UINT64_MAX : answered + window - window / 5;
}

/* --- rule 2: requests and answers ------------------------------------------------------------ */

void candidate_ask(struct link *l)
{
    const struct election *e = &l->mesh->election;
    struct vote *v = &l->vote;
    bool new_basis = v->basis_told != e->basis_number;
    v->asked = clock_stamp(&l->replica->clock, l->now);
    v->basis_told = e->basis_number;
    size_t begun = frame_begin(&l->out);
    frame_put_u64(&l->out, v->asked);
    frame_put_u64(&l->out, v->asked + election_window(l->replica));
    frame_put_u64(&l->out, l->replica->last_write);
    frame_put_u64(&l->out, v->counts_since != 0 ? v->number : 0);
    frame_put_u16(&l->out, (uint16_t)(e->flags | (new_basis ? CANDIDATE_BASIS : 0)));
    if (new_basis)
        vector_encode(&e->basis, &l->out);
    frame_end(&l->out, begun, FRAME_CANDIDATE);
}

static bool read_new_vote(struct link *l, struct moment now, struct frame_reader *payload)
{
    struct vote *v = &l->vote;
    v->floor = frame_read_u64(payload);
    uint64_t stamp = frame_read_u64(payload);
    if (!link_read_vector(l, payload, &v->vector) || !link_stamp_fits(l, now, stamp))
        return false;
    stamp_observe(&l->replica->clock.stamps, stamp); /* rule 5 */
    v->came = l->mesh->election.wanted = clock_stamp(&l->replica->clock, now);
    catch_up_hurry(l->member->receiver, &v->vector, now);
    return true;
}

void link_on_vote(struct link *l, struct moment now, struct frame_reader *payload)
{
    struct vote *v = &l->vote;
    struct vote_answer a = {.asked = frame_read_u64(payload)};
    a.number = frame_read_u64(payload);
    a.kept = frame_read_u64(payload);
    a.flags = frame_read_u16(payload);
    payload->failed = payload->failed || a.asked > v->asked;
    if (payload->failed)
        return;
    l->mesh->election.due = true;
    if (a.number != v->number) {
        v->number = v->counts_since = v->confirmed = 0;
        if (a.number != 0 && !read_new_vote(l, now, payload))
            return;
    }
    v->number = a.number;
    v->answered = a.asked;
    v->confirmed = (a.flags & VOTE_HAS_BASIS) != 0 ? a.asked : v->confirmed;
    v->kept = a.kept;
    v->may_vote = (a.flags & VOTE_MAY_VOTE) != 0;
    v->follows = (a.flags & VOTE_FOLLOWS) != 0;
}
