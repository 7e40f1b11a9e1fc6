/* The arithmetic of majorities. Which nodes count is the caller's question: see peer/membership.h and leader/quorum.c. */
#ifndef KV_BASE_MAJORITY_H
#define KV_BASE_MAJORITY_H

#include <stdint.h>

/* Returns the size of the smallest majority. */
static inline uint32_t majority_of(uint32_t all)
{
    return all / 2 + 1;
}

static inline bool is_majority_of(uint64_t nodes, uint32_t all)
{
    return nodes >= majority_of(all);
}

/* True if every majority includes one of the nodes. Of an even number, half are enough. */
static inline bool intersects_every_majority(uint32_t nodes, uint32_t all)
{
    return nodes >= all || !is_majority_of(all - nodes, all);
}

#endif
