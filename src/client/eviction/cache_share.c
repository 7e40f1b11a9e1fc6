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

uint64_t cache_share_percent(const struct replica *r, struct cache_share share)
{
    const uint64_t limit = eviction_limit_bytes(r);
    return limit == 0 ? 0 : (eviction_counted_bytes(r) - share.cache_bytes) * 100 / limit;
}
