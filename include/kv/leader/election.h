/* The election: chooses the node that answers the clients of all leader ports. docs/internals/leader.md has
 * the rules, whose numbers the code uses.
 *
 *     candidate (sender of the link)                 voter (receiver)
 *       | CANDIDATE  I could lead -------------------> |   every tick
 *       | <------------------------------ VOTE  for you |
 *       | CANDIDATE  term ---------------------------> |
 *       | <-------- ENTRIES…, VOTE  promise and vector |   the candidate adopts the newest log
 *       | CANDIDATE  I lead; ENTRIES… ---------------> |   after commands
 *       | <------------------ VOTE  round, what I keep |
 *
 * The leader runs commands on its store, and their records are open until a quorum keeps them (oplog.h). No promise
 * depends on a timeout, so a wrong suspicion costs a change of the leader, and no more. */
#ifndef KV_LEADER_ELECTION_H
#define KV_LEADER_ELECTION_H

#include "kv/base/moment.h"

#include <stddef.h>
#include <stdint.h>

#define ELECTION_TEXT_BYTES 256u

struct link;
struct mesh;

/* What replies depend on. */
struct election_claim {
    uint64_t round; /* a quorum must confirm it */
    uint64_t written; /* the log must be committed up to this stamp */
    uint64_t
        unlogged; /* the disk must have this node's writes up to this stamp: election_unlogged() */
};

/* A lone node has no log. With --fsync always, its replies must still show no write that a power cut could take. Returns
 * the stamp of the last such write, or 0. */
uint64_t election_unlogged(const struct mesh *mesh);

/* Begins the election at the start, and anew once the data is restored. */
void election_begin(struct mesh *mesh, struct moment now);

/* Call it at the beginning of each turn and tick. If this node has stood still, it could not hear its peers, so that
 * time does not count as their silence. */
void election_wake(struct mesh *mesh, struct moment now);

/* Takes what the leader has sent. Call it once a turn, before anything tells clients of the leader's requests. */
void election_follow(struct mesh *mesh, struct moment now);

/* Makes an entry of the requests that this leader has run. Call it once a turn, before the journal is written. */
void election_seal(struct mesh *mesh);

/* Chooses whom to vote for, counts the votes for this node, and commits. Call it once a turn, after the journal was
 * written. Returns false if nothing can have changed. */
bool election_step(struct mesh *mesh, struct moment now);

/* True if a step is due without waiting for the network. */
bool election_is_busy(const struct mesh *mesh);

/* Under load, the voters that no commit needs get their entries in batches. Returns the monotonic time in ms at which a
 * turn must send the next batch, or MOMENT_NEVER. */
uint64_t election_next_batch(const struct mesh *mesh);

/* Makes the leader send the waiting entries, and the next few, to all voters at once. */
void election_hurry(struct mesh *mesh);

/* Call it when a client of the local port uses data. For a minute, this node then gets each commit at once. */
void election_note_local_client(struct mesh *mesh, struct moment now);

/* Call it at every tick, before catch_up_tick(). */
void election_tick(struct mesh *mesh, struct moment now);

/* True if this node leads, and may run a command of the leader port now. If not, it may after a later step. */
bool election_may_run(const struct mesh *mesh, struct moment now);

/* Extends the claim to what the leader has run so far, and asks the voters to confirm it.
 * is_beside: the replies are not about the request that has paused, such as BUSY. */
void election_claim(struct mesh *mesh, struct election_claim *claim, bool is_beside);

/* The two halves of election_claim(). Replies that are delegated need only the first. */
void election_extend_claim(const struct mesh *mesh, struct election_claim *claim, bool is_beside);
void election_ask_voters(struct mesh *mesh, const struct election_claim *claim);

/* True if the replies of a claim may leave. This node must have led since it made the claim. */
bool election_confirms(const struct mesh *mesh, struct election_claim *claim);

/* True if the node at the other end of the link can confirm the claim by itself, which saves its client a round trip.
 * The caller then gives it the replies with the condition that election_delegate() returns. l: may be NULL. */
bool election_may_delegate(const struct link *l, const struct election_claim *claim);
struct oplog_position election_delegate(struct link *l, const struct election_claim *claim);

/* True if a delegated reply depends on an entry of the tail. */
bool election_has_delegated_tail(const struct mesh *mesh);

/* Returns the link on which to pass a new client on to the leader, or NULL. */
struct link *election_way_to_leader(const struct mesh *mesh, struct moment now);

/* Returns true if a new client should get an error instead of waiting any longer. */
bool election_is_hopeless(const struct mesh *mesh, struct moment now, uint64_t waits_since_mono_ms);

/* Says why there is no leader. names: may name the nodes that are missing. */
void election_describe(const struct mesh *mesh, struct moment now, bool names,
                       char text[ELECTION_TEXT_BYTES]);

/* A node that stops calls election_resign(): it runs no more commands as the leader. Once their replies are confirmed,
 * it calls election_retire(). It stays until election_is_handed_over(), because with its vote the others need not wait. */
void election_resign(struct mesh *mesh, struct moment now);
void election_retire(struct mesh *mesh, struct moment now);
bool election_is_handed_over(const struct mesh *mesh, struct moment now);

#endif
