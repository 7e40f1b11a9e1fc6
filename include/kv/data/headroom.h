/* The headroom: memory that a node needs beside its data. The backlog and the tombstones each get a share of
 * --max-memory, so that the process stays below 1.25 times this limit plus 25 MiB. The rest of the quarter is for the
 * holes of the heap, and for tombstones that cannot go yet: see client/throttle.h.
 *
 * CONFIG SET can change the limit at any time, so callers must not keep the results. */
#ifndef KV_DATA_HEADROOM_H
#define KV_DATA_HEADROOM_H

#include "kv/data/config.h"

/* As the size of the backlog or of the tombstone memory in struct node_config: one share. */
#define HEADROOM_AUTO UINT64_MAX

#define HEADROOM_SHARE_BYTES_MIN (UINT64_C(2) << 20)
#define HEADROOM_SHARE_BYTES_MAX (UINT64_C(64) << 20)
#define HEADROOM_SHARE_PART      64u

/* Returns the RAM that data and headroom need together, rounded up. */
static inline uint64_t headroom_process_mib(const struct node_config *config)
{
    uint64_t bytes = config->max_memory_bytes + config->max_memory_bytes / 4;
    return ((bytes + (1U << 20) - 1) >> 20) + 25;
}

static inline uint64_t headroom_share_bytes(const struct node_config *config)
{
    uint64_t bytes = HEADROOM_SHARE_BYTES_MIN + config->max_memory_bytes / HEADROOM_SHARE_PART;
    return config->max_memory_bytes != 0 && bytes < HEADROOM_SHARE_BYTES_MAX
               ? bytes
               : HEADROOM_SHARE_BYTES_MAX;
}

/* Returns --replication-backlog. */
static inline uint64_t headroom_backlog_bytes(const struct node_config *config)
{
    return config->backlog_bytes == HEADROOM_AUTO ? headroom_share_bytes(config)
                                                  : config->backlog_bytes;
}

/* Returns --tombstone-memory; 0 = no limit. */
static inline uint64_t headroom_tombstone_bytes(const struct node_config *config)
{
    return config->tombstone_memory_bytes == HEADROOM_AUTO ? headroom_share_bytes(config)
                                                           : config->tombstone_memory_bytes;
}

/* Returns the memory that tombstones and the changes of backups may take before writers are slowed down. They may take
 * half as much again while the writers are slow. A large --max-memory leaves more room than one share. */
static inline uint64_t headroom_waiting_bytes(const struct node_config *config)
{
    uint64_t bytes = HEADROOM_SHARE_BYTES_MIN + config->max_memory_bytes / HEADROOM_SHARE_PART;
    uint64_t tombstones = headroom_tombstone_bytes(config);
    return tombstones > bytes ? tombstones : bytes;
}

#endif
