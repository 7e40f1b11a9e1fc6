/* Counts the writes that a Redis has run. Redis cannot be closed to all clients but one, so this is how a move to Redis
 * notices other writers. Invalidations could not show them, because copied keys expire. */
#ifndef KV_TOOLS_MOVE_WRITE_CALLS_H
#define KV_TOOLS_MOVE_WRITE_CALLS_H

#include "../shared/remote.h"

/* Since the start of Redis, also within scripts. Without RESTORE, FLUSHALL and FUNCTION, which fill the target. */
struct write_calls {
    uint64_t deletes; /* DEL */
    uint64_t others;
    uint64_t all; /* 1 more than all calls, with those three */
};

/* Replaces redis->info. Returns zeros if Redis hides its commands or their statistics. */
struct write_calls write_calls_count(struct remote *redis);

#endif
