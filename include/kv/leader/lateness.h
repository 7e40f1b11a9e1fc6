/* Finds the nodes that keep clients waiting. A leader that alone is late gives way, and rests.
 *
 * docs/internals/voters.md has the rules. They only choose a leader and a way to it, so no promise depends on them. */
#ifndef KV_LEADER_LATENESS_H
#define KV_LEADER_LATENESS_H

#include "kv/peer/mesh.h"

/* A rest ends when neither the node nor the leader has been late for so many times --leader-timeout. */
#define LATENESS_REST_TIMEOUTS 300U

/* For operators. */
struct lateness_report {
    enum late_cause late; /* it has stayed late for seconds, or its sync hangs */
    enum late_cause rests; /* why it has given up the lead */
};

/* Call it after election_tick(). spent: since the start of the node. */
void lateness_tick(struct mesh *mesh, struct moment now, struct time_spent spent);

/* m: a member, or election.self. Only the leader notices a follower whose network is slow. */
struct lateness_report lateness_of(const struct mesh *mesh, const struct member *m,
                                   struct moment now);

/* True if this node has lately missed ticks because of its disk. */
bool lateness_has_slow_disk(const struct mesh *mesh);

/* True if this leader finds the follower slow, although a quorum is prompt. m: may be NULL. */
bool lateness_bars_relay(const struct member *m);

/* Returns "none", "disk", "network" or "cpu". */
const char *late_cause_name(enum late_cause cause);

#endif
