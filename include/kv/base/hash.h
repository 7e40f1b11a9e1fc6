/* Hashes and checksums: XXH3 of the xxhash library. */
#ifndef KV_BASE_HASH_H
#define KV_BASE_HASH_H

#include "kv/base/bytes.h"

/* Returns the same hash on every node. Used for partitions, digests and comparisons. */
uint64_t hash_key(struct bytes key);

/* Hashes with a secret seed, so that clients cannot choose keys that share a bucket. */
uint64_t hash_seeded(struct bytes key, uint64_t seed);

/* Mixes two words into one. Their order matters. Used in digests; not secure. */
static inline uint64_t hash_mix(uint64_t a, uint64_t b)
{
    /* The finalizer of SplitMix64 (Steele, Lea, Flood 2014). */
    uint64_t z = a + b * UINT64_C(0x9e3779b97f4a7c15);
    z = (z ^ (z >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ (z >> 27)) * UINT64_C(0x94d049bb133111eb);
    return z ^ (z >> 31);
}

/* Detects damage to a record or a frame, but not tampering. */
uint32_t hash_checksum(struct bytes bytes);

/* Returns the checksum that the two would have if they were joined. */
uint32_t hash_checksum_joined(struct bytes first, struct bytes second);

#endif
