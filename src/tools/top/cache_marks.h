/* Finds out which of the sampled keys a node may evict because of `cache-keys`. */
#ifndef KV_TOOLS_TOP_CACHE_MARKS_H
#define KV_TOOLS_TOP_CACHE_MARKS_H

#include "../shared/remote.h"
#include "kv/data/cache_keys.h"

/* Begins zeroed, and then marks no key. */
struct cache_marks {
    struct cache_keys keys;
    bool needs_expiry; /* the policy is volatile-… */
};

/* Reads the setting. If the node refuses CONFIG GET, no key gets a mark. r: has the reply to INFO. */
void cache_marks_read(struct cache_marks *m, struct remote *r);

/* Queues the requests, if any, whose replies cache_marks_take() reads. The key's database must be selected. */
void cache_marks_ask(const struct cache_marks *m, struct remote *r, uint8_t database,
                     struct bytes key);

/* True if it is a cache key. If the node refuses TYPE or PTTL, the name decides. */
bool cache_marks_take(const struct cache_marks *m, struct remote *r, uint8_t database,
                      struct bytes key);

#endif
