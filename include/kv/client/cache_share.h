/* How `cache-keys` divides a node's memory. A cache is meant to fill the node, so only the rest can be a problem. */
#ifndef KV_CLIENT_CACHE_SHARE_H
#define KV_CLIENT_CACHE_SHARE_H

#include <stdint.h>

struct replica;

/* Estimates, which add up to eviction_counted_bytes(). Both are 0 unless `is_known`. */
struct cache_share {
    bool is_known; /* cache-keys is set, and the store has counted its keys */
    uint64_t cache_bytes;
    uint64_t other_bytes; /* at least 1, because tools take 0 for unknown */
};

struct cache_share cache_share_of(const struct replica *r);

#endif
