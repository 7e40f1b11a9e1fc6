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

/* Returns how full the node is; 0 without a limit. A cache is meant to fill it, so only the other keys count. */
uint64_t cache_share_percent(const struct replica *r, struct cache_share share);

#endif
