/* Gives the cluster the two settings of Redis that decide which keys survive: the eviction policy, and appendfsync. */
#ifndef KV_TOOLS_MOVE_MOVE_SETTINGS_H
#define KV_TOOLS_MOVE_MOVE_SETTINGS_H

#include "move_state.h"

/* For a cluster with cache-keys, which Redis lacks: says what changes, and objects if Redis could evict the other keys. */
void move_settings_check(struct move *m);

/* Call it before the switch, so that an abandoned copy changes no setting. It copies the policy only over the default and
 * without cache-keys, and only raises appendfsync. If either side forbids that, it says so, and goes on.
 * Returns false after a message if the cluster may accept a later attempt. */
bool move_settings_copy(struct move *m);

#endif
