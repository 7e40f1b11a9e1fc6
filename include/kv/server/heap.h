/* Keeps glibc's malloc from making clients wait after much memory was freed.
 *
 * Left to itself, malloc does two things at once that take up to 30 ms. It sorts all freed blocks when a large one is
 * allocated next, and it returns the whole free end of the heap to the kernel. Here both happen in small steps, and
 * free memory in the middle of the heap goes back to the kernel, too. */
#ifndef KV_SERVER_HEAP_H
#define KV_SERVER_HEAP_H

#include "kv/base/allocator.h"
#include "kv/base/bytes.h"

#include <stdbool.h>
#include <stdint.h>

struct heap {
    struct allocator *allocator; /* borrowed; the C library's */
    struct heap_block *held; /* owned; free memory whose pages were returned in this pass */
    bool returning; /* a pass is looking for more of it */
    uint64_t look_mono_ms; /* when the next pass may begin */
    uint64_t kept_bytes; /* spare memory that the last pass could not return */
    uint64_t pass_mono_ms, pass_used_bytes; /* when the last pass began, and what was in use then */
    uint32_t ticks;
};

/* Sets the options of malloc. Call it before other threads run. */
void heap_init(struct heap *h, struct allocator *allocator);

/* Does one step. Call it after each tick of the node, which frees what was deleted. used_bytes: the memory of the
 * store and the replies; the rest counts as spare. Returns true if the next step should come soon. */
bool heap_tick(struct heap *h, uint64_t mono_ms, uint64_t used_bytes);

/* Returns the whole pages within allocated memory to the kernel. Their contents are lost. */
void heap_discard(struct bytes unused);

/* Lets malloc sort what was freed, so that no later allocation has to sort much. heap_tick() does this, too. */
void heap_sort_freed(struct heap *h);

#endif
