/* xxhash chooses its instructions when it is compiled. On amd64, CMakeLists.txt compiles this file with -mavx2. */
#include "hash_avx2.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

uint32_t hash_avx2_checksum(struct bytes bytes)
{
    return (uint32_t)XXH3_64bits(bytes.data, bytes.size);
}
