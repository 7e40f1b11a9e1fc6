/* The hybrid logical clock. */
#include "kv/data/stamp.h"

#include "kv/base/check.h"

uint64_t stamp_next(struct stamp_clock *clock, uint64_t wall_ms, uint32_t fraction_us)
{
    uint64_t stamp = (wall_ms << STAMP_COUNTER_BITS) + fraction_us * STAMPS_PER_US;
    /* Nodes whose clocks are behind go on from the same stamp of a peer. A small step of their own keeps them apart. It
     * is shorter than a turn, so stamps do not run away. */
    if (stamp <= clock->last)
        stamp = clock->last + 1 + (fraction_us == clock->fraction_us ? 0 : fraction_us / 4);
    stamp += stamp % 2; /* the odd number after a stamp is for full pieces: piece.h */
    clock->fraction_us = fraction_us;
    CHECK(stamp > clock->last); /* no overflow: stamps from outside are at most STAMP_MAX */
    clock->last = stamp;
    return stamp;
}
