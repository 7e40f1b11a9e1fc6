/* --with compaction: each store lives in the server's heap, and the server's compaction moves its blocks.
 *
 * A simulated store would fit into one zone, which is never compacted. So the simulator scatters the store first: for a
 * while, it closes each zone that has blocks, and new blocks must go to a new one. */
#include "sim.h"

#include "../../src/server/os/heap.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

#include <stdlib.h>

#define REGION_ZONES     64U
#define SCATTERED_ZONES  3U /* with so many, heap_must_compact() is true */
#define SCATTER_ONE_IN   8U /* turns */
#define STEPS_LOG_MAX    7U /* a turn has fewer than 2^7 steps of a compaction */
#define OVERWRITTEN_BYTE 0xdb

/* A block of the store, with margins in which the heap describes the hole that the block leaves. So the simulator can
 * overwrite the old place of a block, and a pointer that a move has left behind reads nonsense. */
struct block {
    uint64_t size;
    uint64_t margin[3];
    uint8_t data[]; /* and at least HEAP_GRAIN bytes more */
};

struct sim_heap {
    struct allocator allocator; /* of the store */
    struct heap heap;
    struct sim *sim;
    struct random random;
};

/* Whole pairs of grains keep each block aligned as malloc does. A sanitized store needs this: see PARTS_DEADLINES. */
static size_t with_margins(size_t size)
{
    const size_t pair = 2 * (size_t)HEAP_GRAIN;
    return (sizeof(struct block) + size + HEAP_GRAIN + pair - 1) / pair * pair;
}

static struct block *block_of(void *data)
{
    return (struct block *)data - 1;
}

/* The heap would count malloc's size of a large block, which differs from run to run. It never moves such blocks. */
static struct allocator *source_of(struct sim_heap *h, size_t size)
{
    return with_margins(size) > HEAP_BLOCK_BYTES ? &h->sim->plain : &h->heap.allocator;
}

static void *take_block(struct allocator *allocator, void *old, size_t size)
{
    struct sim_heap *h = container_of(allocator, struct sim_heap, allocator);
    struct sim_allocator *faults = &h->sim->allocator;
    CHECK(old == nullptr);
    if (faults->fail_one_in != 0 && random_below(&faults->random, faults->fail_one_in) == 0)
        return nullptr;
    struct block *block = allocator_alloc(source_of(h, size), with_margins(size));
    CHECK(block != nullptr && h->heap.libc.used_bytes == 0);
    block->size = size;
    faults->live++;
    return block->data;
}

static void release_block(struct allocator *allocator, void *data)
{
    struct sim_heap *h = container_of(allocator, struct sim_heap, allocator);
    struct block *block = block_of(data);
    memset(data, OVERWRITTEN_BYTE, block->size);
    allocator_free(source_of(h, block->size), block);
    h->sim->allocator.live--;
}

static void *move_block(struct allocator *allocator, void *data)
{
    struct sim_heap *h = container_of(allocator, struct sim_heap, allocator);
    struct block *moved = h->heap.allocator.move(&h->heap.allocator, block_of(data));
    if (moved != block_of(data)) {
        memset(data, OVERWRITTEN_BYTE, moved->size);
        h->sim->uses[FEATURE_COMPACTION]++;
    }
    return moved->data;
}

void heaps_open(struct sim *s, struct sim_node *n)
{
    if (!plan_uses(&s->plan, FEATURE_COMPACTION))
        return;
    struct sim_heap *h = calloc(1, sizeof *h);
    CHECK(h != nullptr);
    h->allocator =
        (struct allocator){.resize = take_block, .release = release_block, .move = move_block};
    h->sim = s;
    random_init(&h->random, hash_mix(n->config.origin, 3));
    heap_init(&h->heap, REGION_ZONES * HEAP_ZONE_BYTES);
    store_allocate_keys_from(n->node->replica.store, &h->allocator);
    n->heap = h;
}

void heaps_close(struct sim_node *n)
{
    if (n->heap == nullptr)
        return;
    heap_close(&n->heap->heap);
    free(n->heap);
    n->heap = nullptr;
}

/* The heap takes no blocks from a zone that drains. */
static void set_closed(struct heap *heap, bool closed)
{
    for (size_t i = 0; i < heap->zone_count; i++) {
        if (heap->zones[i].used_bytes > 0 && heap->zones[i].drains != closed)
            heap_drain(heap, &heap->zones[i], closed);
    }
}

void heaps_turn(struct sim_node *n)
{
    struct replica *r = &n->node->replica;
    if (n->heap == nullptr)
        return;
    struct heap *heap = &n->heap->heap;
    if (!heap->compaction.runs) {
        if (random_below(&n->heap->random, SCATTER_ONE_IN) != 0)
            return;
        heap->compaction.stuck_bytes = 0; /* as heap_return_some() does */
        set_closed(heap, heap->used_zones < SCATTERED_ZONES);
    }
    /* With no time to spend, heap_compact() does only the work that it owes, whatever the real clock says. */
    uint64_t steps = UINT64_C(1) << random_below(&n->heap->random, STEPS_LOG_MAX);
    while (steps-- > 0 && heap_must_compact(heap) && replica_take_store(r)) {
        heap_compact(heap, r->store, 0);
        if (!heap->compaction.runs)
            break;
    }
}
