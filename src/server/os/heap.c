/* Returns free memory to the kernel: allocates it block by block, drops its pages, and frees all blocks at the end. */
#define _GNU_SOURCE /* madvise, sbrk */
#include "kv/server/heap.h"

#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>
#include <uv.h>

/* The maximum of glibc's M_MMAP_THRESHOLD. */
#define MMAP_THRESHOLD_BYTES (32 << 20)

/* A pass begins if the process has this much more spare memory than after the last one. */
#define SPARE_BYTES (32u << 20)
#define LOOK_MS     5000u
#define AGAIN_MS    60000u

/* Free pieces that are smaller than a block keep their pages. */
#define BLOCK_BYTES (256u << 10)
#define STEP_BLOCKS 8u

extern char end; /* of the variables of the program: see end(3). The heap comes after it */

struct heap_block {
    struct heap_block *next;
};

/* Without M_MMAP_THRESHOLD, each large value or reply would get new pages from the kernel, which doubles its cost.
 * M_TRIM_THRESHOLD keeps free() from returning the whole end of the heap at once.
 * Without M_MXFAST, glibc joins small freed blocks later, all at once: 0.2 s for a million tombstones. */
void heap_init(struct heap *h, struct allocator *allocator)
{
    *h = (struct heap){.allocator = allocator};
#ifdef __GLIBC__
    mallopt(M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES);
    mallopt(M_TRIM_THRESHOLD, -1);
    mallopt(M_MXFAST, 0);
#endif
}

/* malloc stops sorting at a block of exactly the wanted size, such as that of the last call. So the size changes. */
void heap_sort_freed(struct heap *h)
{
    allocator_free(h->allocator, allocator_alloc(h->allocator, 4096u + 64u * (h->ticks++ % 64u)));
}

/* Frees a block for which the heap has grown. Otherwise each pass would make the heap longer. */
static void heap_shrink(struct heap *h, struct heap_block *block)
{
#ifdef __GLIBC__
    mallopt(M_TRIM_THRESHOLD, 0);
#endif
    allocator_free(h->allocator, block);
#ifdef __GLIBC__
    mallopt(M_TRIM_THRESHOLD, -1);
#endif
}

void heap_discard(struct bytes unused)
{
    uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE), begin = (uintptr_t)unused.data;
    uintptr_t first = (begin + page - 1) / page * page, last = (begin + unused.size) / page * page;
    if (first < last) /* if it fails, the pages stay */
        (void)madvise((void *)first, last - first, MADV_DONTNEED);
}

/* Returns false if there is no more free memory: the block is not in the heap as it was before. */
static bool heap_return_block(struct heap *h)
{
    uintptr_t heap_end = (uintptr_t)sbrk(0);
    struct heap_block *block = allocator_alloc(h->allocator, BLOCK_BYTES);
    if (block == NULL)
        return false;
    if ((uintptr_t)block < (uintptr_t)&end || (uintptr_t)block >= heap_end ||
        (uintptr_t)sbrk(0) != heap_end) {
        heap_shrink(h, block);
        return false;
    }
    block->next = h->held;
    h->held = block;
    heap_discard(bytes_of(block + 1, BLOCK_BYTES - sizeof *block));
    return true;
}

static void heap_return_some(struct heap *h)
{
    for (uint32_t i = 0; i < STEP_BLOCKS && h->returning; i++)
        h->returning = heap_return_block(h);
}

static void heap_free_some(struct heap *h)
{
    for (uint32_t i = 0; i < STEP_BLOCKS * STEP_BLOCKS && h->held != NULL; i++) {
        struct heap_block *block = h->held;
        h->held = block->next;
        allocator_free(h->allocator, block);
    }
}

static uint64_t heap_spare_bytes(uint64_t used_bytes)
{
    size_t resident_bytes = 0;
    (void)uv_resident_set_memory(&resident_bytes);
    return resident_bytes > used_bytes ? resident_bytes - used_bytes : 0;
}

/* A few keys between small free pieces can keep much memory from going back. When these keys go, the pieces join,
 * though there is hardly more spare memory. So a pass is repeated if the data has shrunk, and rarely if it has changed. */
static void heap_look(struct heap *h, uint64_t mono_ms, uint64_t used_bytes)
{
    uint64_t spare_bytes = heap_spare_bytes(used_bytes);
    bool again = used_bytes < h->pass_used_bytes ||
                 (used_bytes > h->pass_used_bytes && mono_ms - h->pass_mono_ms >= AGAIN_MS);
    h->returning = spare_bytes > SPARE_BYTES + (again ? 0 : h->kept_bytes);
    if (h->returning) {
        h->pass_used_bytes = used_bytes;
        h->pass_mono_ms = mono_ms;
    }
    if (spare_bytes < h->kept_bytes)
        h->kept_bytes = spare_bytes;
}

bool heap_tick(struct heap *h, uint64_t mono_ms, uint64_t used_bytes)
{
    heap_sort_freed(h);
    if (h->returning) {
        heap_return_some(h);
    } else if (h->held != NULL) {
        heap_free_some(h);
        h->kept_bytes = heap_spare_bytes(used_bytes);
    } else if (mono_ms >= h->look_mono_ms) {
        h->look_mono_ms = mono_ms + LOOK_MS;
        heap_look(h, mono_ms, used_bytes);
    }
    return h->returning || h->held != NULL;
}
