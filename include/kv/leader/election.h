/* The election: chooses the node that answers the clients of all leader ports. docs/leader.md has its promises and
 * its rules, whose numbers the code uses.
 *
 *     candidate (sender of the link)                 voter (receiver)
 *       | RECORDS… ----------------------------------> |
 *       | CANDIDATE  stamp, window, last write ------> |   every tick, and after commands
 *       | <------------ VOTE  stamp, number, what it has |
 *
 * The leader's writes are ordinary records. The election adds only two things: when a command may run, and when its
 * reply may leave. Neither depends on a timeout, so a wrong suspicion costs a change of the leader, and no more. */
#ifndef KV_LEADER_ELECTION_H
#define KV_LEADER_ELECTION_H

#include "kv/base/moment.h"

#include <stdbool.h>
#include <stddef.h>

#define ELECTION_TEXT_BYTES 256u

struct link;
struct mesh;

/* What replies depend on. All are stamps of the leader. */
struct election_claim {
    uint64_t first, last; /* the commands ran between these */
    uint64_t written; /* the leader's last write by then */
};

enum election_verdict {
    ELECTION_WAITS,
    ELECTION_CONFIRMED, /* the replies may leave */
    ELECTION_LOST /* they must never leave */
};

/* Begins the election anew: at the start, and after this node has moved its stamps. */
void election_begin(struct mesh *mesh, struct moment now);

/* Chooses whom to vote for, and counts the votes for this node. Call it once a turn, after the journal was written.
 * Returns false if nothing can have changed. */
bool election_step(struct mesh *mesh, struct moment now);

/* True if a step is due without waiting for the network. */
bool election_is_busy(const struct mesh *mesh);

/* Call it at every tick, before catch_up_tick(). */
void election_tick(struct mesh *mesh, struct moment now);

/* True if this node leads, and may run a command of the leader port now. If not, it may after a later step. */
bool election_may_run(struct mesh *mesh, struct moment now);

/* Extends the claim to now, and asks the voters to confirm it. */
void election_claim(struct mesh *mesh, struct election_claim *claim);

enum election_verdict election_judge(const struct mesh *mesh, const struct election_claim *claim,
                                     struct moment now);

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
