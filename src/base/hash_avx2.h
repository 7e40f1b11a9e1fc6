/* hash_checksum(), compiled for AVX2. Call it only if the processor has these instructions. */
#ifndef KV_BASE_HASH_AVX2_H
#define KV_BASE_HASH_AVX2_H

#include "kv/base/bytes.h"

uint32_t hash_avx2_checksum(struct bytes bytes);

#endif
