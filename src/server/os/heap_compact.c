/* Compaction: when it begins, which zones it drains, and how fast it goes. */
#include "heap.h"

#include "kv/base/check.h"
#include "kv/data/store.h"

#include <uv.h>

/* A compaction begins when holes and marks take this part of the zones, and two zones more. A zone with a smaller part
 * is never drained: a hole that is too small for the largest block may be the best that any zone can do. */
#define HEAP_HOLES_PART 12u
static_assert(HEAP_ZONE_BYTES / HEAP_HOLES_PART > HEAP_BLOCK_BYTES + HEAP_ZONE_BYTES / 64,
              "see above");

/* A compaction ends before writers have allocated this part of the store again. */
#define HEAP_PACE_PART 64u

/* Blocks between two looks at the clock. */
#define HEAP_STEP_BLOCKS 32u

static uint64_t heap_hole_bytes(const struct heap *h)
{
    return h->used_zones * HEAP_ZONE_BYTES - h->used_bytes;
}

bool heap_must_compact(const struct heap *h)
{
    uint64_t allowed = h->used_zones * HEAP_ZONE_BYTES / HEAP_HOLES_PART + 2 * HEAP_ZONE_BYTES;
    return h->compaction.runs || heap_hole_bytes(h) > allowed + h->compaction.stuck_bytes;
}

/* Looks at one zone. Each round over the zones accepts fuller ones. Returns the work, in blocks. */
static uint64_t heap_choose(struct heap *h)
{
    struct heap_zone *zone = &h->zones[h->compaction.next];
    bool drains = zone->used_bytes > 0 && !zone->drains &&
                  HEAP_ZONE_BYTES - zone->used_bytes >= h->compaction.least_bytes;
    h->compaction.wanted -= drains;
    if (++h->compaction.next == h->zone_count) {
        h->compaction.next = 0;
        h->compaction.least_bytes /= 2;
        if (h->compaction.least_bytes < HEAP_ZONE_BYTES / HEAP_HOLES_PART)
            h->compaction.wanted = 0;
    }
    return drains ? heap_drain(h, zone, true) : 1;
}

/* The store can miss a few blocks. The holes around them must not start the next compaction at once. */
static void heap_end_compaction(struct heap *h)
{
    h->compaction.runs = false;
    h->compaction.stuck_bytes = 0;
    list_for_each (item, &h->draining) {
        struct heap_zone *zone = container_of(item, struct heap_zone, list);
        h->compaction.stuck_bytes += HEAP_ZONE_BYTES - zone->used_bytes;
        heap_drain(h, zone, false);
    }
}

void heap_compact(struct heap *h, struct store *s, uint64_t least_ns)
{
    uint64_t end_ns = uv_hrtime() + least_ns, owed = 0;
    uint64_t pace_bytes = (h->used_bytes + h->libc.used_bytes) / HEAP_PACE_PART + HEAP_ZONE_BYTES;
    if (h->compaction.runs) {
        owed = (h->blocks + 2 * (uint64_t)STORE_PARTITIONS) * h->new_bytes / pace_bytes;
    } else {
        /* The blocks of so many zones would just fill the holes of the others. */
        h->compaction.wanted = heap_hole_bytes(h) / HEAP_ZONE_BYTES - h->used_zones / 64;
        h->compaction.least_bytes = 8 * (HEAP_ZONE_BYTES / HEAP_HOLES_PART);
        h->compaction.next = 0;
        h->compaction.runs = true;
    }
    for (uint64_t work = 0; h->compaction.runs && (work <= owed || uv_hrtime() < end_ns);) {
        if (h->compaction.wanted > 0)
            work += heap_choose(h);
        else if (!store_move_some(s, &work, work + HEAP_STEP_BLOCKS))
            heap_end_compaction(h);
    }
    h->new_bytes = 0;
}
