/* Stamps: a hybrid logical clock (Kulkarni et al. 2014) in one word. A greater stamp is newer.
 *
 *      63                16 15         0
 *     +--------------------+------------+
 *     | wall clock, ms     | counter    |
 *     +--------------------+------------+
 *
 * The counter begins at the fraction of the millisecond. So requests on two nodes seldom get stamps that alternate.
 * If the counter overflows, it carries into the milliseconds. 0 is less than every stamp. */
#ifndef KV_DATA_STAMP_H
#define KV_DATA_STAMP_H

#include <stdint.h>

#define STAMP_COUNTER_BITS 16
#define STAMPS_PER_US      ((1u << STAMP_COUNTER_BITS) / 1000)

/* Greater stamps from outside are refused, so that this node's next stamps cannot overflow. */
#define STAMP_MAX (UINT64_MAX / 2)

struct stamp_clock {
    uint64_t last; /* the greatest stamp issued or seen */
    uint32_t fraction_us; /* of the clock at the last stamp */
};

/* Returns a stamp greater than all issued or seen before, even if the wall clock was set back. */
uint64_t stamp_next(struct stamp_clock *clock, uint64_t wall_ms, uint32_t fraction_us);

/* Returns the least `since` with which a delete ends all that began at this stamp. It is even, as stamps are: a full
 * piece of a string can have the odd number between (piece.h). */
static inline uint64_t stamp_following(uint64_t stamp)
{
    return (stamp | 1) + 1;
}

/* Notes a stamp from elsewhere, so that later stamps are greater. */
static inline void stamp_observe(struct stamp_clock *clock, uint64_t stamp)
{
    if (clock->last < stamp)
        clock->last = stamp;
}

/* Returns the first stamp of a millisecond, but at most STAMP_MAX. This function and stamp_wall_ms() only encode, and know
 * no skew. To compare a stamp with the wall clock, use clock.h. */
static inline uint64_t stamp_of_wall(uint64_t wall_ms)
{
    return wall_ms > STAMP_MAX >> STAMP_COUNTER_BITS ? STAMP_MAX : wall_ms << STAMP_COUNTER_BITS;
}

static inline uint64_t stamp_greater(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static inline uint64_t stamp_wall_ms(uint64_t stamp)
{
    return stamp >> STAMP_COUNTER_BITS;
}

/* Returns the difference of two stamps that are so far apart. */
static inline uint64_t stamp_span(uint64_t duration_ms)
{
    return stamp_of_wall(duration_ms);
}

/* Returns the time from one stamp to another; 0 if the second is not later. */
static inline uint64_t stamp_elapsed_ms(uint64_t from, uint64_t to)
{
    return to > from ? stamp_wall_ms(to) - stamp_wall_ms(from) : 0;
}

/* Stamps that a clock made while it was ahead of time, and by how much. With an origin, it is the shift of an old
 * journal: see shift.h. */
struct stamp_shift {
    uint64_t after; /* only greater stamps are ahead */
    uint64_t by; /* difference to the right stamp; 0 = none are ahead */
    uint64_t floor; /* moved stamps stay greater than this */
    uint64_t origin; /* new origin of the moved records; 0 = not moved */
    bool keeps_expiries; /* the corrected clock may have made some of them, so none moves */
};

/* Returns the corrected stamp. */
static inline uint64_t stamp_shifted(const struct stamp_shift *shift, uint64_t stamp)
{
    if (stamp <= shift->after)
        return stamp;
    bool moves_freely = stamp > shift->by && stamp - shift->by > shift->floor;
    return moves_freely ? stamp - shift->by : shift->floor + 1;
}

#endif
