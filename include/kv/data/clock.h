/* The clock that makes a node's stamps, even if the wall clock is wrong. See docs/internals/replication.md.
 *
 * Stamps order writes, so they must never go back. If the wall clock is set back, stamps continue
 * from where they were: they *lead* the clock, and peers whose stamps do not lead refuse them.
 *
 * If the clock was ahead and is now right, the stamps made meanwhile are wrong by the skew. Once
 * enough peers confirm the clock, the node moves these stamps back and continues as a new run.
 * If most nodes have these stamps, a peer without a skew adopts this one instead, if it can. */
#ifndef KV_DATA_CLOCK_H
#define KV_DATA_CLOCK_H

#include "kv/base/moment.h"
#include "kv/data/stamp.h"

#include <stdbool.h>

/* Smaller steps of the wall clock are ignored. */
#define CLOCK_STEP_MS 1000u

/* Stamps are moved back only if the clock has not been changed for this long. */
#define CLOCK_SETTLED_MS 5000u
/* Used instead if the peers' clocks may be wrong. A machine without a hardware clock gets the right
 * time only some time after a boot. */
#define CLOCK_SETTLED_UNSURE_MS 30000u

/* After a start from disk, or a jump ahead of the wall clock, expired records are only hidden for
 * this long. Meanwhile peers can object to the clock. See clocks_expiry_ms() for a full node. */
#define CLOCK_DOUBT_MS 6000u

struct notices;

struct clock {
    struct stamp_clock stamps;
    struct notices *notices; /* borrowed */
    uint64_t drift_max_ms; /* --max-clock-drift */
    struct moment started;
    uint64_t suspect_ms; /* this clock has made no wrong stamp before this time; 0 = unknown */
    int64_t offset_ms; /* wall clock minus monotonic clock, when last checked */
    int64_t agreed_offset_ms; /* the same at the start, or when a majority last agreed */
    uint64_t steady_mono_ms; /* when the wall clock was last changed, or the node started */
    uint64_t doubt_mono_ms; /* until then, expired records are only hidden */
    uint64_t skew_ms; /* by how much stamps lead the wall clock; 0 = they do not */
    uint64_t agreed_skew_ms; /* the skew when a majority last agreed with this clock */
    uint64_t leaps; /* how often the clock was set ahead; the mesh reconnects each time */
    bool agreed; /* at the last tick, a peer's clock agreed with this one */
    bool doubted; /* at the last tick, this clock was ahead of one that may be right */
    bool is_confirmed; /* by a majority, since the start and the last jump ahead */
    /* If this clock is ahead, some expiries may not share its error. Ends when a majority confirms the clock. */
    bool doubts_expiries;
    uint64_t timed_ms; /* the last time of expiry that a command has computed from this clock */
    bool continues; /* set for one write: see clock_stamp() */
    uint32_t holders; /* how many peers have got stamps of this skew; a start estimates it */
    struct stamp_shift due; /* stamps ahead of time; if by = 0, none up to `after` are */
    /* If the clock jumped ahead while peers disagreed with it: the last stamp before, and how far
     * it jumped. 0 = it did not. */
    uint64_t leap_after, leap_ms;
    struct stamp_shift done; /* the last shift that was applied */
};

/* Call at the start of a run, before the first stamp. c: zeroed. notices: borrowed. */
void clock_begin(struct clock *c, struct notices *notices, uint64_t drift_max_ms,
                 struct moment now);

/* Call after restoring data. greatest: the greatest restored stamp. The rest is from the journal. */
void clock_restored(struct clock *c, uint64_t greatest, const struct stamp_shift *due,
                    bool doubts_expiries);

/* Notes that peers confirm the clock: only later stamps can be ahead of time. */
void clock_settle(struct clock *c);

/* Lets the stamps lead from now on, as those of so many peers do. They must have no skew yet. */
void clock_adopt(struct clock *c, struct moment now, uint64_t skew_ms, uint32_t holders);

/* Smaller changes of the clock are ignored: the stamps soon agree with it again. */
int64_t clock_tolerance_ms(const struct clock *c);

/* Returns the time for this node's stamps, in Unix ms: the wall clock plus the skew. */
uint64_t clock_stamp_ms(struct clock *c, struct moment now);

/* Returns the next stamp of this node. If the clock `continues`, the stamp follows right after the last one, unless that
 * is CLOCK_STEP_MS old. The parts of a key take less memory if their stamps are close. */
uint64_t clock_stamp(struct clock *c, struct moment now);

/* Returns the Unix ms up to which expired records turn into tombstones: 0 while peers (has_peers)
 * can still object to the clock, and the peers' time if they do. */
uint64_t clock_expiry_ms(const struct clock *c, struct moment now, bool has_peers);

/* Returns by how much the clock has jumped ahead since a majority last agreed with it. */
uint64_t clock_unconfirmed_ms(const struct clock *c, struct moment now);

#endif
