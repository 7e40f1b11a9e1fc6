/* The heap: the allocator of the store. It keeps the process close to the size of its data.
 *
 * Blocks of all sizes share zones of 1 MiB. Unlike malloc, the heap adds no header to a block, and unlike jemalloc, it
 * has no size classes. If too much memory is in holes, a compaction drains the emptiest zones: the store moves their
 * blocks into the holes of the other zones. Empty zones go back to the kernel.
 *
 * Large blocks come from malloc, and never move: their holes consist of whole pages, which the kernel can take back.
 * Only one thread may use the heap. */
#ifndef KV_SERVER_OS_HEAP_H
#define KV_SERVER_OS_HEAP_H

#include "kv/base/allocator.h"
#include "kv/base/bytes.h"
#include "kv/base/list.h"

#include <stdint.h>

#define HEAP_ZONE_BYTES  ((size_t)1 << 20)
#define HEAP_GRAIN       ((size_t)8) /* the unit of sizes, and the alignment */
#define HEAP_BINS        8192u
#define HEAP_BLOCK_BYTES ((HEAP_BINS - 3) * HEAP_GRAIN) /* the largest block in a zone */

struct store;

struct heap_zone {
    struct list list; /* in one list of the heap; in none while the zone takes blocks */
    uint32_t used_bytes;
    bool drains; /* its holes are in no bin */
};

struct heap {
    struct allocator allocator; /* the interface for the store. It cannot resize */
    uint8_t *region; /* owned; the addresses of all zones */
    size_t region_bytes;
    struct heap_zone *zones; /* owned; one for each zone of the region */
    size_t zone_count; /* zones that were ever used: the first ones */
    struct list draining, empty, returned; /* empty zones still have their pages */
    size_t used_zones, empty_zones;
    uint64_t blocks, used_bytes; /* in zones */
    uint64_t new_bytes; /* allocated since the last heap_compact() */
    struct {
        bool runs;
        size_t wanted, next; /* how many more zones to drain, and the zone to look at */
        size_t least_bytes; /* a zone is drained if it has this much in holes */
        uint64_t stuck_bytes; /* holes of the zones that recent compactions could not empty */
    } compaction;
    struct {
        uint64_t used_bytes, other_bytes; /* large blocks, and see heap_return_some() */
        uint64_t kept_bytes; /* spare memory that the last trim could not return */
        uint64_t
            freed_bytes; /* of blocks that have kept their pages, and were probably not reused */
        uint64_t last_bytes; /* of the block that was freed last */
        uint64_t discarded; /* blocks, since the last trim */
        uint64_t look_mono_ms, looks;
    } libc;
    /* A bit for each bin that has holes, and a bit for each word of these bits that is not 0. */
    uint64_t filled_words[HEAP_BINS / 64 / 64], filled[HEAP_BINS / 64];
    struct heap_hole
        *bins[HEAP_BINS]; /* by size in grains; the last bin also has all larger holes */
};

/* --- heap.c --- */

/* Returns for how many bytes of zones the process should reserve addresses. 0 under a sanitizer or memcheck, which
 * must see each block, and if the addresses of the process are limited. */
size_t heap_region_bytes(void);

/* Reserves addresses, but no memory. If this fails, or the region is full, blocks come from malloc. h must be zeroed.
 * Also sets the options of malloc, so call it before other threads run. */
void heap_init(struct heap *h, size_t region_bytes);

/* All blocks must have been freed. */
void heap_close(struct heap *h);

/* Begins or stops to drain a zone that has blocks. Returns how many blocks and holes it has visited. */
uint64_t heap_drain(struct heap *h, struct heap_zone *zone, bool drains);

/* --- heap_compact.c --- */

bool heap_must_compact(const struct heap *h);

/* Compacts for `least_ns`, and longer if much was allocated since the last call. Call it only if heap_must_compact().
 * s: owns all blocks, and has no open merges. */
void heap_compact(struct heap *h, struct store *s, uint64_t least_ns);

/* --- heap_return.c --- */

/* Returns some free memory to the kernel. Returns true if more is left. other_bytes: about how much the rest of the
 * node has allocated with malloc. */
bool heap_return_some(struct heap *h, uint64_t mono_ms, uint64_t other_bytes);

/* Does in one step what heap_return_some() does over time. */
void heap_return_all(struct heap *h);

/* Returns the whole pages within allocated memory to the kernel. Their contents are lost. */
void heap_discard(struct bytes unused);

/* Only for heap.c: allocate and free a block that is in no zone. */
void *heap_alloc_large(struct heap *h, size_t size);
void heap_free_large(struct heap *h, void *block);

static inline uint8_t *heap_zone_memory(const struct heap *h, const struct heap_zone *zone)
{
    return h->region + (size_t)(zone - h->zones) * HEAP_ZONE_BYTES;
}

#endif
