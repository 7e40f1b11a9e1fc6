/* Keeps some of the small blocks that Lua frees, for its next allocations.
 *
 * Lua frees thousands of blocks at a time, and malloc keeps only a few of each size at hand. Each block here is still an
 * allocation of its own, so all memory beyond SPARES_BYTES_MAX goes back. Inline, because each value of Lua runs this. */
#ifndef KV_SCRIPT_SPARES_H
#define KV_SCRIPT_SPARES_H

#include "kv/base/allocator.h"

/* The sanitizer only finds the use of a block that was really freed. */
#ifdef __SANITIZE_ADDRESS__
#define SPARES_BYTES_MAX 1024u
#else
#define SPARES_BYTES_MAX (1u << 20)
#endif

/* Blocks have the sizes that malloc rounds up to: 8 bytes more than a multiple of 16. */
#define SPARES_STEPS 42u

struct spare {
    struct spare *next;
};

/* All zeros = none. */
struct spares {
    struct spare *first[SPARES_STEPS]; /* owned */
    size_t bytes;
};

static inline size_t spares_step(size_t size)
{
    return (size + 7) / 16;
}

static inline size_t spares_step_bytes(size_t step)
{
    return step * 16 + 8;
}

static inline bool spares_is_small(size_t size)
{
    return size <= spares_step_bytes(SPARES_STEPS - 1);
}

/* Returns a block for spares_give(), or NULL if out of memory. */
static inline void *spares_take(struct spares *s, struct allocator *allocator, size_t size)
{
    if (!spares_is_small(size))
        return allocator_alloc(allocator, size);
    size_t step = spares_step(size), bytes = spares_step_bytes(step);
    struct spare *block = s->first[step];
    if (block == nullptr)
        return allocator_alloc(allocator, bytes);
    s->first[step] = block->next;
    __builtin_prefetch(block->next); /* it may have left the cache since the last collection */
    s->bytes -= bytes;
    return block;
}

/* block: taken. size: at most that for which it was allocated. */
static inline void spares_give(struct spares *s, struct allocator *allocator, void *block,
                               size_t size)
{
    size_t step = spares_step(size), bytes = spares_step_bytes(step);
    if (!spares_is_small(size) || s->bytes + bytes > SPARES_BYTES_MAX) {
        allocator_free(allocator, block);
        return;
    }
    *(struct spare *)block = (struct spare){s->first[step]};
    s->first[step] = block;
    s->bytes += bytes;
}

static inline void spares_close(struct spares *s, struct allocator *allocator)
{
    for (size_t step = 0; step < SPARES_STEPS; step++) {
        while (s->first[step] != nullptr)
            allocator_free(allocator, spares_take(s, allocator, spares_step_bytes(step)));
    }
}

#endif
