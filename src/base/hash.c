/* Hashes and checksums, calculated by the xxhash library. */
#include "kv/base/hash.h"

#include "hash_avx2.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

/* Up to this size, XXH3 uses no vector instructions. */
#define HASH_SHORT_BYTES 240u

uint64_t hash_key(struct bytes key)
{
    return XXH3_64bits(key.data, key.size);
}

/* Not inlined, so that short keys do not save the registers that long ones need. */
[[gnu::noinline]] static uint64_t hash_long_seeded(struct bytes key, uint64_t seed)
{
    return XXH3_64bits_withSeed(key.data, key.size, seed);
}

uint64_t hash_seeded(struct bytes key, uint64_t seed)
{
    return key.size > 16 ? hash_long_seeded(key, seed)
                         : XXH3_64bits_withSeed(key.data, key.size, seed);
}

uint32_t hash_checksum(struct bytes bytes)
{
#ifdef __x86_64__
    if (bytes.size > HASH_SHORT_BYTES && __builtin_cpu_supports("avx2"))
        return hash_avx2_checksum(bytes);
#endif
    return (uint32_t)XXH3_64bits(bytes.data, bytes.size);
}

uint32_t hash_checksum_joined(struct bytes first, struct bytes second)
{
    XXH3_state_t state;
    XXH3_INITSTATE(&state);
    XXH3_64bits_reset(&state);
    XXH3_64bits_update(&state, first.data, first.size);
    XXH3_64bits_update(&state, second.data, second.size);
    return (uint32_t)XXH3_64bits_digest(&state);
}
