/* Blocks and holes. A block takes the smallest hole that fits, and a freed block joins the holes beside it.
 *
 * A zone begins with one mark bit for each of its grains. The marks replace the headers of blocks:
 *
 *     block   1 0 0 … 0 0     it ends before the next mark
 *     hole    1 1 0 … 0 1     its first and its last four bytes contain its size
 *
 * Both have at least two grains. The last two grains of a zone are marked as a block. */
#include "heap.h"

#include "kv/base/check.h"
#include "kv/base/sanitizer.h"

#include <malloc.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <uv.h>

/* The grains of a zone that blocks can have. */
#define HEAP_FIRST (HEAP_ZONE_BYTES / HEAP_GRAIN / 64)
#define HEAP_END   (HEAP_ZONE_BYTES / HEAP_GRAIN - 2)

/* Smaller holes have no room for the links of a bin. */
#define HEAP_LINKED_GRAINS 4u

/* With so many zones, a new zone gets all its pages in one system call, which is faster than page faults. */
#define HEAP_POPULATE_ZONES 64u

struct heap_hole {
    uint32_t grains;
    struct heap_hole *next, **link; /* in its bin; *link points to this hole */
};

static inline bool heap_bit(const uint64_t *bits, size_t i)
{
    return (bits[i / 64] >> i % 64 & 1) != 0;
}

static inline void heap_set(uint64_t *bits, size_t i)
{
    bits[i / 64] |= UINT64_C(1) << i % 64;
}

static inline void heap_clear(uint64_t *bits, size_t i)
{
    bits[i / 64] &= ~(UINT64_C(1) << i % 64);
}

/* Returns the first set bit from i on. There must be one. */
static inline size_t heap_next_bit(const uint64_t *bits, size_t i)
{
    while (bits[i / 64] >> i % 64 == 0)
        i = (i | 63) + 1;
    return i + (size_t)__builtin_ctzll(bits[i / 64] >> i % 64);
}

/* --- holes --------------------------------------------------------------------------------- */

static inline size_t heap_bin_of(size_t grains)
{
    return grains < HEAP_BINS ? grains : HEAP_BINS - 1;
}

static inline void heap_link(struct heap *h, struct heap_hole *hole)
{
    size_t bin = heap_bin_of(hole->grains);
    if (bin < HEAP_LINKED_GRAINS)
        return;
    hole->link = &h->bins[bin];
    hole->next = h->bins[bin];
    h->bins[bin] = hole;
    if (hole->next != nullptr) {
        hole->next->link = &hole->next;
    } else {
        heap_set(h->filled, bin);
        heap_set(h->filled_words, bin / 64);
    }
}

/* The last bin always counts as filled, so that each search ends. */
static inline void heap_unlink(struct heap *h, struct heap_hole *hole)
{
    size_t bin = hole->grains;
    if (bin < HEAP_LINKED_GRAINS)
        return;
    *hole->link = hole->next;
    if (hole->next != nullptr) {
        hole->next->link = hole->link;
    } else if (bin < HEAP_BINS - 1 && h->bins[bin] == nullptr) {
        heap_clear(h->filled, bin);
        if (h->filled[bin / 64] == 0)
            heap_clear(h->filled_words, bin / 64);
    }
}

/* Returns NULL if no hole fits. A single grain must not be left over. */
static inline struct heap_hole *heap_best_fit(const struct heap *h, size_t grains)
{
    size_t bin = grains + 2;
    if (h->bins[grains] != nullptr)
        return h->bins[grains];
    if (h->filled[bin / 64] >> bin % 64 == 0)
        bin = 64 * heap_next_bit(h->filled_words, bin / 64 + 1);
    return h->bins[heap_next_bit(h->filled, bin)];
}

/* Writes the size and the last mark of a hole. memory: of the zone. */
static inline struct heap_hole *heap_end_hole(uint64_t *memory, size_t first, size_t end)
{
    struct heap_hole *hole = (void *)(memory + first);
    hole->grains = (uint32_t)(end - first);
    memcpy((uint8_t *)(memory + end) - sizeof hole->grains, &hole->grains, sizeof hole->grains);
    heap_set(memory, end - 1);
    return hole;
}

/* --- zones --------------------------------------------------------------------------------- */

/* Returns the only hole of a new zone, or NULL. */
[[gnu::noinline]] static struct heap_hole *heap_add_zone(struct heap *h)
{
    struct list *from = h->empty_zones > 0 ? &h->empty : &h->returned;
    if (list_is_empty(from)) {
        size_t offset = h->zone_count * HEAP_ZONE_BYTES;
        if (offset == h->region_bytes ||
            mprotect(h->region + offset, HEAP_ZONE_BYTES, PROT_READ | PROT_WRITE) != 0)
            return nullptr;
        list_push_back(from, &h->zones[h->zone_count++].list);
    }
    struct heap_zone *zone = container_of(from->prev, struct heap_zone, list);
    uint64_t *memory = (void *)heap_zone_memory(h, zone);
    list_remove(&zone->list);
    h->empty_zones -= from == &h->empty;
    h->used_zones++;
#ifdef MADV_POPULATE_WRITE
    if (from != &h->empty && h->used_zones > HEAP_POPULATE_ZONES)
        (void)madvise(memory, HEAP_ZONE_BYTES, MADV_POPULATE_WRITE);
#endif
    heap_set(memory, HEAP_FIRST);
    heap_set(memory, HEAP_FIRST + 1);
    heap_set(memory, HEAP_END);
    struct heap_hole *hole = heap_end_hole(memory, HEAP_FIRST, HEAP_END);
    heap_link(h, hole);
    return hole;
}

uint64_t heap_drain(struct heap *h, struct heap_zone *zone, bool drains)
{
    uint64_t *memory = (void *)heap_zone_memory(h, zone), visited = 0;
    CHECK(zone->used_bytes > 0 && zone->drains != drains);
    zone->drains = drains;
    list_remove(&zone->list);
    if (drains)
        list_push_back(&h->draining, &zone->list);
    for (size_t at = HEAP_FIRST; at < HEAP_END; at = heap_next_bit(memory, at + 1), visited++) {
        struct heap_hole *hole = (void *)(memory + at);
        if (!heap_bit(memory, at + 1))
            continue;
        (drains ? heap_unlink : heap_link)(h, hole);
        at += hole->grains - 1;
    }
    return visited;
}

/* --- blocks -------------------------------------------------------------------------------- */

/* The block takes the end of its hole, so a large hole stays in its bin. */
static void *heap_alloc(struct allocator *allocator, void *old, size_t size)
{
    struct heap *h = container_of(allocator, struct heap, allocator);
    CHECK(old == nullptr);
    h->new_bytes += size;
    if (size > HEAP_BLOCK_BYTES)
        return heap_alloc_large(h, size);
    size_t grains = size <= HEAP_GRAIN ? 2 : (size + HEAP_GRAIN - 1) / HEAP_GRAIN;
    struct heap_hole *hole = heap_best_fit(h, grains);
    hole = hole != nullptr ? hole : heap_add_zone(h);
    if (hole == nullptr)
        return heap_alloc_large(h, size);
    size_t offset = (size_t)((uint8_t *)hole - h->region), left = hole->grains - grains;
    size_t first = offset % HEAP_ZONE_BYTES / HEAP_GRAIN;
    uint64_t *memory = (uint64_t *)(void *)hole - first;
    heap_clear(memory, first + left + grains - 1);
    if (left < HEAP_BINS)
        heap_unlink(h, hole);
    if (left == 0) {
        heap_clear(memory, first + 1);
    } else {
        heap_set(memory, first + left);
        heap_end_hole(memory, first, first + left);
        if (left < HEAP_BINS)
            heap_link(h, hole);
    }
    h->zones[offset / HEAP_ZONE_BYTES].used_bytes += (uint32_t)(grains * HEAP_GRAIN);
    h->used_bytes += grains * HEAP_GRAIN;
    h->blocks++;
    return memory + first + left;
}

/* Makes one hole of a block and the holes beside it. The new hole is in no bin. */
static inline struct heap_hole *heap_join(struct heap *h, bool drains, uint64_t *memory,
                                          size_t first, size_t end)
{
    if (heap_bit(memory, end + 1)) {
        struct heap_hole *after = (void *)(memory + end);
        heap_clear(memory, end);
        heap_clear(memory, end + 1);
        end += after->grains;
        if (!drains)
            heap_unlink(h, after);
    }
    if (heap_bit(memory, first - 1)) {
        uint32_t grains;
        memcpy(&grains, (uint8_t *)(memory + first) - sizeof grains, sizeof grains);
        heap_clear(memory, first - 1);
        heap_clear(memory, first);
        first -= grains;
        if (!drains)
            heap_unlink(h, (void *)(memory + first));
    }
    heap_set(memory, first + 1);
    return heap_end_hole(memory, first, end);
}

static void heap_free(struct allocator *allocator, void *block)
{
    struct heap *h = container_of(allocator, struct heap, allocator);
    size_t offset = (uintptr_t)block - (uintptr_t)h->region;
    if (offset >= h->region_bytes) {
        heap_free_large(h, block);
        return;
    }
    struct heap_zone *zone = &h->zones[offset / HEAP_ZONE_BYTES];
    size_t first = offset % HEAP_ZONE_BYTES / HEAP_GRAIN;
    uint64_t *memory = (uint64_t *)block - first;
    size_t end = heap_next_bit(memory, first + 1);
    CHECK(heap_bit(memory, first) && end > first + 1); /* otherwise it was freed before */
    zone->used_bytes -= (uint32_t)((end - first) * HEAP_GRAIN);
    h->used_bytes -= (end - first) * HEAP_GRAIN;
    h->blocks--;
    struct heap_hole *hole = heap_join(h, zone->drains, memory, first, end);
    if (zone->used_bytes == 0) {
        zone->drains = false;
        list_remove(&zone->list);
        list_push_back(&h->empty, &zone->list);
        h->empty_zones++;
        h->used_zones--;
    } else if (!zone->drains) {
        heap_link(h, hole);
    }
}

static void *heap_move(struct allocator *allocator, void *block)
{
    struct heap *h = container_of(allocator, struct heap, allocator);
    size_t offset = (uintptr_t)block - (uintptr_t)h->region;
    if (offset >= h->region_bytes || !h->zones[offset / HEAP_ZONE_BYTES].drains)
        return block;
    size_t first = offset % HEAP_ZONE_BYTES / HEAP_GRAIN;
    size_t size = (heap_next_bit((uint64_t *)block - first, first + 1) - first) * HEAP_GRAIN;
    void *moved = heap_alloc(allocator, nullptr, size);
    if (moved == nullptr)
        return block;
    memcpy(moved, block, size);
    heap_free(allocator, block);
    return moved;
}

/* --- the region ---------------------------------------------------------------------------- */

size_t heap_region_bytes(void)
{
    struct rlimit addresses;
    const char *preloaded = getenv("LD_PRELOAD");
    if ((preloaded != nullptr && strstr(preloaded, "vgpreload_memcheck") != nullptr) ||
        SANITIZER_CHECKS_ADDRESSES)
        return 0;
    if (sizeof(void *) < sizeof(uint64_t) || getrlimit(RLIMIT_AS, &addresses) != 0 ||
        addresses.rlim_cur != RLIM_INFINITY)
        return 0;
    return (size_t)uv_get_total_memory();
}

/* Without M_MMAP_THRESHOLD, each large value or reply would get new pages from the kernel, which doubles its cost.
 * M_TRIM_THRESHOLD leaves trimming to heap_return.c. Without M_MXFAST, glibc joins small freed blocks all at once. */
void heap_init(struct heap *h, size_t region_bytes)
{
#ifdef __GLIBC__
    mallopt(M_MMAP_THRESHOLD, 32 << 20);
    mallopt(M_TRIM_THRESHOLD, -1);
    mallopt(M_MXFAST, 0);
#endif
    size_t count = region_bytes / HEAP_ZONE_BYTES;
    h->allocator =
        (struct allocator){.resize = heap_alloc, .release = heap_free, .move = heap_move};
    list_init(&h->draining);
    list_init(&h->empty);
    list_init(&h->returned);
    heap_set(h->filled, HEAP_BINS - 1);
    heap_set(h->filled_words, (HEAP_BINS - 1) / 64);
    h->zones = count == 0 ? nullptr : calloc(count, sizeof *h->zones);
    if (h->zones == nullptr)
        return;
    void *region =
        mmap(nullptr, count * HEAP_ZONE_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (region == MAP_FAILED)
        return;
    h->region = region;
    h->region_bytes = count * HEAP_ZONE_BYTES;
    /* A huge page would make a returned zone resident again. */
    (void)madvise(region, h->region_bytes, MADV_NOHUGEPAGE);
}

void heap_close(struct heap *h)
{
    if (h->region != nullptr)
        CHECK(munmap(h->region, h->region_bytes) == 0);
    free(h->zones);
}
