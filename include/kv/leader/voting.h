/* What the files of the election share, and what a link calls of them. */
#ifndef KV_LEADER_VOTING_H
#define KV_LEADER_VOTING_H

#include "kv/peer/wire.h"

/* Rule 4: by how much a leader's stamps may be ahead of the last request that was answered. */
static inline uint64_t election_window(const struct replica *r)
{
    return stamp_of_wall(r->config.leader_timeout_ms / 4);
}

/* True if the link is open, and its other end was heard within --leader-timeout. l: may be NULL. */
static inline bool election_hears(const struct link *l, struct moment now)
{
    return l != NULL && (l->state == LINK_HOLD || l->state == LINK_LIVE) &&
           now.mono_ms - l->heard_mono_ms < l->replica->config.leader_timeout_ms;
}

/* voter.c */
link_handler link_on_candidate;
/* True if this node has its data, and could keep the leader's writes. */
bool voter_may_vote(const struct mesh *mesh);
/* Returns the stamp up to which a crash would not take an origin's records from this node. needed: see to it that
 * this stamp is reached soon. */
uint64_t voter_kept(struct replica *r, uint64_t origin, uint64_t needed);
bool voter_has_kept(struct replica *r, const struct vector *v);
/* Chooses whom to vote for. Returns the link from the leader that this node hears, or NULL. */
struct link *voter_choose(struct mesh *mesh, struct moment now);
/* Sends a VOTE if the answer to the candidate's last request has changed. */
void voter_answer(struct link *l);
/* False if it certainly has not. This and candidate_has_to_ask() are inline, because every turn asks for every link. */
static inline bool voter_may_have_news(const struct link *l)
{
    const struct candidacy *c = &l->candidacy;
    if (c->asked == 0 || l->state == LINK_CLOSED)
        return false;
    return c->asked != c->told.asked || c->told_steps != l->mesh->election.steps ||
           (c->told.number != 0 && (c->told.kept < c->written || c->basis.count > 0));
}

/* candidate.c */
link_handler link_on_vote;
/* Returns the member's vote for this node, or NULL. */
struct vote *candidate_vote_of(const struct member *m, struct moment now);
/* True if the member could vote for this node. */
bool candidate_reaches(const struct member *m, struct moment now);
/* Counts the nodes, and those that this one reaches. */
void candidate_count_voters(struct mesh *mesh, struct moment now);
/* Lets votes count, and finds out whether this node leads. */
void candidate_count_votes(struct mesh *mesh, struct moment now);
static inline bool candidate_has_to_ask(const struct link *l)
{
    const struct election *e = &l->mesh->election;
    return l->vote.asked <= e->wanted && e->self.leader_port != 0 &&
           (l->state == LINK_HOLD || l->state == LINK_LIVE);
}
/* Sends a CANDIDATE. */
void candidate_ask(struct link *l);

/* late_entries.c */
/* Call before a leader merges a stream's entry from before its time that the vector does not cover. */
void late_entries_note(struct mesh *mesh, struct moment now, const struct record *entry);
/* Moves the noted entries to the ends of their streams. Call it only when the leader may write. */
void late_entries_move(struct mesh *mesh, struct moment now);

/* Call before any record of a peer is merged: it may be an unanswered write of an earlier leader. */
static inline void election_note_record(struct mesh *mesh, struct moment now,
                                        const struct record *rec)
{
    struct election *e = &mesh->election;
    if (rec->stamp >= e->began || vector_covers(&mesh->replica->vector, rec->origin, rec->stamp))
        return;
    e->basis_grows = true;
    if (rec->kind == RECORD_XENTRY)
        late_entries_note(mesh, now, rec);
}

#endif
