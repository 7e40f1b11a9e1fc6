/* How much memory this process may have before the kernel kills it, or fails its allocations. */
#ifndef KV_SERVER_MEMORY_LIMIT_H
#define KV_SERVER_MEMORY_LIMIT_H

#include <stdint.h>

/* Returns the most resident memory that the machine, the process' cgroup and its parents, and ulimit -v allow. */
uint64_t memory_limit_bytes(void);

/* The part of that limit that an operator can change: the machine and the cgroups. Returns 0 if the process is out of descriptors. */
uint64_t memory_limit_of_ram(void);

/* The other part: ulimit -v. Ask before the threads start, or their stacks count twice. */
uint64_t memory_limit_of_addresses(void);

/* Returns how much more memory the processes of this cgroup and its parents may take together. The page cache counts as free.
 * UINT64_MAX = there is no limit, or their use is unknown. */
uint64_t memory_group_free_bytes(void);

/* Returns 0 on error. */
uint64_t memory_resident_bytes(void);

/* The same, but cheaper for a caller that asks often. meter: a descriptor from memory_open_meter(), which returns -1 if it fails. */
uint64_t memory_metered_bytes(int meter);
int memory_open_meter(void);

/* True if the process can allocate so many more bytes, and its resident memory then stays within the limit. */
bool memory_has_room(uint64_t bytes, uint64_t limit_bytes);

/* Bounds the memory that malloc keeps of a buffer that grows, so that a command's peak can be estimated. A block with a mapping of its own
 * grows without a copy, and returns to the kernel when it is freed. */
void memory_tune_malloc(uint64_t limit_bytes);

#endif
