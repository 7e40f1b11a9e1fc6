/* While the mark exists, Redis holds the incomplete copy of a way back, which the next run may delete. Its value names both
 * processes and write_calls.others, so that the next run notices a restart, and the writes of other clients. */
#ifndef KV_TOOLS_MOVE_MOVE_MARK_H
#define KV_TOOLS_MOVE_MOVE_MARK_H

#include "move_state.h"

#define MOVE_MARK "simple-kv:move"

/* Both select database 0. */
void move_mark_set(struct move *m);
bool move_mark_exists(struct remote *redis);

/* Of a mark that exists. False if Redis may have data that the cluster lacks. */
bool move_mark_holds(struct move *m);

#endif
