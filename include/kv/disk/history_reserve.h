/* How much of its disk a node keeps free, by shortening its history. */
#ifndef KV_DISK_HISTORY_RESERVE_H
#define KV_DISK_HISTORY_RESERVE_H

#include <stdint.h>

#define HISTORY_RESERVE_DISK_PART 5u
#define HISTORY_RESERVE_BYTES_MAX (UINT64_C(10) << 30)

static inline uint64_t history_reserve_of_disk(uint64_t disk_bytes)
{
    uint64_t part = disk_bytes / HISTORY_RESERVE_DISK_PART;
    return part < HISTORY_RESERVE_BYTES_MAX ? part : HISTORY_RESERVE_BYTES_MAX;
}

#endif
