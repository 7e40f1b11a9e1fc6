#include "kv/client/cache_share.h"

#include "kv/data/replica.h"

struct cache_share cache_share_of(const struct replica *r)
{
    if (!r->config.cache_keys.is_set || store_cache_bytes(r->store) == UINT64_MAX)
        return (struct cache_share){};
    const uint64_t counted = eviction_counted_bytes(r), cache = eviction_cache_bytes(r);
    return (struct cache_share){.is_known = true,
                                .cache_bytes = cache,
                                .other_bytes = counted > cache ? counted - cache : 1};
}
