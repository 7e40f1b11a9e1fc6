/* The census: an estimate of the memory that the cache keys take in each partition.
 *
 * Each merge or expiry of a key with a matching name adds what it has changed. That misses some changes, such as trims and
 * rollbacks, and it counts collections without an expiry. So store_count_cache() counts one partition after the other again. */
#ifndef KV_DATA_STORE_STORE_CENSUS_H
#define KV_DATA_STORE_STORE_CENSUS_H

#include "store_internal.h"

#include "kv/data/cache_keys.h"

/* Only if s->census.keys is set. */
static inline bool census_matches(const struct store *s, const struct entry *e)
{
    return cache_keys_match(s->census.keys, entry_database(e),
                            bytes_of(entry_key(e), entry_key_bytes(e)));
}

void census_set(struct census *census, uint32_t partition, uint64_t bytes);

/* Adds the change since store_cache_level() has returned `before`. least: the partition's estimate does not fall below it. */
void census_note(struct store *s, uint32_t partition, uint64_t before, uint64_t least);

#endif
