/* Notices a leader that hears its quorum, and yet commits nothing: for example, while its last follower catches up.
 *
 * This only informs operators and load balancers. The leader stays, because it may have the only current copy. */
#ifndef KV_LEADER_STUCK_H
#define KV_LEADER_STUCK_H

#include "kv/data/config.h"
#include "kv/peer/mesh.h"

/* Call it at every tick. */
void stuck_tick(struct mesh *mesh, struct moment now);

/* Returns how long a leader may wait for a commit: as long as the longest election. */
uint64_t stuck_after_ms(const struct node_config *config);

/* True if this node is a stuck leader, or follows one. */
bool stuck_leader(const struct mesh *mesh);

#endif
