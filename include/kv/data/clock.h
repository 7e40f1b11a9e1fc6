/* The clock that makes a node's stamps, and converts between them and the wall clock. See docs/internals/replication.md.
 *
 * Stamps order writes, so they must never go back. If the wall clock is set back, stamps continue from where they were. Their
 * distance from the wall clock is the *skew*.
 *
 * A stamp never changes, so the other nodes adopt the skew: see peer/clocks.h. */
#ifndef KV_DATA_CLOCK_H
#define KV_DATA_CLOCK_H

#include "kv/base/moment.h"
#include "kv/data/stamp.h"

/* Smaller steps of the wall clock are ignored. */
#define CLOCK_STEP_MS 1000u

/* The wall clock and the monotonic clock are not read at the same moment, so their difference varies by up to this. */
#define CLOCK_JITTER_MS 5u

/* A correction of the clock counts once the clock has not been changed for this long. */
#define CLOCK_SETTLED_MS 5000u
/* A machine without a hardware clock gets the right time only this long after a boot. */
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
    uint64_t restored; /* the greatest stamp from the disk */
    int64_t offset_ms; /* wall clock minus monotonic clock, when last checked */
    int64_t agreed_offset_ms; /* the same at the start, or when a majority last agreed */
    uint64_t steady_mono_ms; /* when the wall clock was last changed, or the node started */
    uint64_t doubt_mono_ms; /* until then, expired records are only hidden */
    uint64_t skew_ms; /* by how much stamps are ahead of the wall clock */
    uint64_t files_skew_ms; /* the greatest skew of earlier runs, as far as the journal tells */
    uint64_t agreed_skew_ms; /* the skew when a majority last agreed with this clock */
    uint64_t leaps; /* how often the clock was set ahead; the mesh reconnects each time */
    uint64_t adopted_mono_ms; /* when the stamps last jumped to the skew of a peer; 0 = never */
    uint64_t
        doubted_ms; /* at the last tick, this clock was so far ahead of one that may be right */
    bool agreed; /* at the last tick, a peer's clock agreed with this one */
    bool is_start_confirmed; /* by a majority or a leader, at any time of this run */
    bool continues; /* set for one write: see clock_stamp() */
    /* For the journal: the stamps above `after` are ahead of time. `by` is 0 unless this node's own clock was ahead. */
    struct stamp_shift ahead;
    /* If the clock jumped ahead while peers disagreed with it: the last stamp before, and how far
     * it jumped. 0 = it did not. */
    uint64_t leap_after, leap_ms;
};

/* Call at the start of a run, before the first stamp. c: zeroed. notices: borrowed. */
void clock_begin(struct clock *c, struct notices *notices, uint64_t drift_max_ms,
                 struct moment now);

/* Call for each mark while data is restored, with its skew or shift. */
void clock_note_mark(struct clock *c, const struct stamp_shift *shift);

/* Call after restoring data. greatest: the greatest restored stamp. ahead: from the last mark. */
void clock_restored(struct clock *c, uint64_t greatest, const struct stamp_shift *ahead);

/* Notes that only later stamps can be further ahead of time. */
void clock_settle(struct clock *c);

/* Raises the skew to that of a peer. */
void clock_adopt(struct clock *c, struct moment now, uint64_t skew_ms);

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

/* --- stamps and the wall clock--- */

static inline bool clock_has_skew(const struct clock *c)
{
    return c->skew_ms != 0;
}

/* Returns the first stamp that this node makes at a wall time. */
uint64_t clock_stamp_at(const struct clock *c, uint64_t wall_ms);

/* The same for the members. If only this node's clock jumps ahead, its own skew shrinks, and theirs stays. */
uint64_t clock_members_stamp_at(const struct clock *c, uint64_t wall_ms);

/* Returns a stamp above all that this node has made before a wall time, even if a restart has ended their skew. */
uint64_t clock_past_stamp_at(const struct clock *c, uint64_t wall_ms);

/* Returns the stamp that has this age now. */
uint64_t clock_stamp_ago(const struct clock *c, struct moment now, uint64_t age_ms);

/* The same, but 0 if this node has adopted a skew since then, which makes earlier stamps look older than they are. */
uint64_t clock_stamp_surely_ago(const struct clock *c, struct moment now, uint64_t age_ms);

/* Returns the wall time of a stamp, in Unix ms. */
uint64_t clock_wall_ms(const struct clock *c, uint64_t stamp);

/* Returns 0 for a stamp in the future. */
uint64_t clock_age_ms(const struct clock *c, struct moment now, uint64_t stamp);

/* Returns the time in the greatest stamp. It stays if the wall clock is set back. */
static inline uint64_t clock_latest_ms(const struct clock *c)
{
    return stamp_wall_ms(c->stamps.last);
}

/* Returns the wall time of this run's start. If the clock is set back, so is this time. */
uint64_t clock_started_ms(const struct clock *c);

/* Returns the skew, for reports and for the store's times of use. */
uint64_t clock_skew_ms(const struct clock *c);

#endif
