/* Returns free memory to the kernel: empty zones, and what malloc keeps of large blocks and of buffers. */
#include "heap.h"

#include "kv/base/check.h"

#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>
#include <uv.h>

/* So many empty zones keep their pages, and one step returns so many. */
#define HEAP_KEPT_ZONES 2u
#define HEAP_STEP_ZONES 2u

/* malloc may keep this much free memory for reuse, and a 32nd of the large blocks up to the maximum. */
#define HEAP_SPARE_BYTES     (4u << 20)
#define HEAP_SPARE_BYTES_MAX (64u << 20)

/* malloc can make blocks of one size differ by this much. */
#define HEAP_ROUNDING_BYTES 16u

#define HEAP_LOOK_MS       5000u
#define HEAP_TRIM_DISCARDS 256u

/* Buffers that were in use at the last trim may be free now. So there is a trim after so many looks in any case. */
#define HEAP_TRIM_LOOKS 12u

void heap_discard(struct bytes unused)
{
    uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE), begin = (uintptr_t)unused.data;
    uintptr_t first = (begin + page - 1) / page * page, last = (begin + unused.size) / page * page;
    if (first < last) /* if it fails, the pages stay */
        (void)madvise((void *)first, last - first, MADV_DONTNEED);
}

static void heap_return_zones(struct heap *h, size_t count)
{
    for (; count > 0 && h->empty_zones > HEAP_KEPT_ZONES; count--, h->empty_zones--) {
        struct heap_zone *zone = container_of(h->empty.next, struct heap_zone, list);
        heap_discard(bytes_of(heap_zone_memory(h, zone), HEAP_ZONE_BYTES));
        list_remove(&zone->list);
        list_push_back(&h->returned, &zone->list);
    }
}

/* Returns the resident memory that has no known use. */
static uint64_t heap_spare_bytes(const struct heap *h)
{
    size_t resident = 0;
    uint64_t known = (h->used_zones + h->empty_zones) * HEAP_ZONE_BYTES + h->libc.used_bytes +
                     h->libc.other_bytes;
    (void)uv_resident_set_memory(&resident);
    return resident > known ? resident - known : 0;
}

static bool heap_has_excess(struct heap *h)
{
    uint64_t spare = heap_spare_bytes(h), allowed = HEAP_SPARE_BYTES + h->libc.used_bytes / 32;
    if (spare < h->libc.kept_bytes)
        h->libc.kept_bytes = spare;
    return spare - h->libc.kept_bytes >
           (allowed < HEAP_SPARE_BYTES_MAX ? allowed : HEAP_SPARE_BYTES_MAX);
}

static void heap_trim(struct heap *h)
{
    malloc_trim(0);
    h->libc.kept_bytes = heap_spare_bytes(h);
    h->libc.discarded = h->libc.freed_bytes = 0;
}

void *heap_alloc_large(struct heap *h, size_t size)
{
    heap_return_zones(h, 1 + size / HEAP_ZONE_BYTES); /* malloc cannot use them */
    void *block = malloc(size);
    size = malloc_usable_size(block);
    h->libc.used_bytes += size;
    if (size <= h->libc.last_bytes + HEAP_ROUNDING_BYTES)
        h->libc.freed_bytes -= size < h->libc.freed_bytes ? size : h->libc.freed_bytes;
    return block;
}

/* The block keeps its pages while new blocks fit into the freed ones, or while the process is small enough. */
void heap_free_large(struct heap *h, void *block)
{
    size_t size = malloc_usable_size(block);
    bool discards =
        size > HEAP_BLOCK_BYTES && h->libc.freed_bytes > HEAP_SPARE_BYTES / 2 && heap_has_excess(h);
    h->libc.freed_bytes += discards ? 0 : size;
    h->libc.last_bytes = size;
    if (discards)
        heap_discard(bytes_of(block, size));
    h->libc.used_bytes -= size;
    free(block);
    /* Each discard leaves about one page at the ends of its block, which only a trim can return. */
    if (discards && ++h->libc.discarded > HEAP_TRIM_DISCARDS + h->libc.used_bytes / HEAP_ZONE_BYTES)
        heap_trim(h);
}

void heap_return_all(struct heap *h)
{
    heap_return_zones(h, h->empty_zones);
    heap_trim(h);
}

bool heap_return_some(struct heap *h, uint64_t mono_ms, uint64_t other_bytes)
{
    h->libc.other_bytes = other_bytes;
    heap_return_zones(h, HEAP_STEP_ZONES);
    if (mono_ms >= h->libc.look_mono_ms) {
        h->libc.look_mono_ms = mono_ms + HEAP_LOOK_MS;
        h->compaction.stuck_bytes = 0;
        if (h->libc.looks++ % HEAP_TRIM_LOOKS == 0 || heap_has_excess(h))
            heap_trim(h);
    }
    return h->empty_zones > HEAP_KEPT_ZONES;
}
