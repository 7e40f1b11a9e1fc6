/* Makes stamps, follows changes of the wall clock, and converts between the two. */
#include "kv/data/clock.h"

#include "kv/base/check.h"
#include "kv/base/notice.h"

#include <inttypes.h>

static int64_t offset_of(struct moment now)
{
    return (int64_t)(now.wall_ms - now.mono_ms);
}

void clock_begin(struct clock *c, struct notices *notices, uint64_t drift_max_ms, struct moment now)
{
    CHECK(c->stamps.last == 0); /* this run has made no stamp yet */
    c->notices = notices;
    c->drift_max_ms = drift_max_ms;
    c->started = now;
    c->suspect_ms = now.wall_ms;
    c->offset_ms = c->agreed_offset_ms = offset_of(now);
    c->steady_mono_ms = now.mono_ms;
}

void clock_settle(struct clock *c)
{
    CHECK(c->skew_ms == 0); /* otherwise, some stamps are surely ahead of time */
    c->due = (struct stamp_shift){.after = c->stamps.last, .keeps_expiries = c->due.keeps_expiries};
    c->leap_ms = 0;
}

/* A first skew is like one that a start finds: this clock was not ahead, so no shift is due. */
void clock_adopt(struct clock *c, uint64_t skew_ms, uint32_t holders)
{
    CHECK(skew_ms > c->skew_ms && skew_ms > (uint64_t)clock_tolerance_ms(c));
    if (c->skew_ms == 0)
        clock_settle(c);
    if (c->due.by != 0)
        c->due.by = stamp_span(skew_ms);
    c->skew_ms = skew_ms;
    c->holders = holders;
    c->due.keeps_expiries = true;
}

static void tell_set(struct clock *c, const char *where, uint64_t ms)
{
    notice_add(c->notices, NOTICE_WARN, "the clock was set %s by %" PRIu64 " s", where,
               (ms + 500) / 1000);
}

/* If the new time is wrong, only later stamps are. Incrementing `leaps` makes the mesh reconnect,
 * so that peers check this clock before more of their records are merged. */
static void set_ahead(struct clock *c, struct moment now, uint64_t ms)
{
    c->doubt_mono_ms = now.mono_ms + CLOCK_DOUBT_MS;
    if (c->due.by == 0 || c->agreed) {
        clock_settle(c);
    } else {
        /* Peers disagreed before the jump, too. follow() decides whether they were right. */
        c->leap_after = c->leap_ms == 0 ? c->stamps.last : c->leap_after;
        c->leap_ms += ms;
    }
    c->doubts_expiries |= !c->is_confirmed; /* it may have been ahead before, by less */
    c->is_confirmed = false;
    c->timed_ms = 0;
    c->leaps++;
    tell_set(c, "ahead", ms);
}

int64_t clock_tolerance_ms(const struct clock *c)
{
    uint64_t drift_ms = c->drift_max_ms;
    return 2 * (int64_t)(drift_ms > CLOCK_STEP_MS ? drift_ms : CLOCK_STEP_MS);
}

/* If the wall clock was changed, adjusts skew_ms, so that stamps continue steadily. */
__attribute__((noinline)) static void follow(struct clock *c, struct moment now)
{
    int64_t step_ms = offset_of(now) - c->offset_ms;
    int64_t skew_ms = (int64_t)c->skew_ms - step_ms;
    bool had_skew = c->skew_ms != 0;
    c->offset_ms = offset_of(now);
    c->skew_ms = skew_ms > clock_tolerance_ms(c) ? (uint64_t)skew_ms : 0;
    /* If a start found this skew, it is unknown whether this clock was ever ahead. */
    bool known = !had_skew || c->due.by != 0;
    if (known && (had_skew || c->skew_ms != 0))
        c->due.by = stamp_of_wall(c->skew_ms);
    if (step_ms > (int64_t)CLOCK_STEP_MS || step_ms < -(int64_t)CLOCK_STEP_MS)
        c->steady_mono_ms = now.mono_ms;
    if (!had_skew || step_ms > (int64_t)CLOCK_STEP_MS)
        c->holders = 0; /* they were counted for another skew */
    if (!had_skew && c->skew_ms != 0) {
        tell_set(c, "back", c->skew_ms);
        c->due.keeps_expiries |= c->doubts_expiries;
        /* If the clock goes back by no more than it had jumped, it was right before that. */
        if (c->leap_ms != 0 && skew_ms <= (int64_t)c->leap_ms + clock_tolerance_ms(c))
            c->due.after = c->leap_after;
    }
    if (skew_ms < -clock_tolerance_ms(c))
        set_ahead(c, now, (uint64_t)-skew_ms);
}

uint64_t clock_stamp_ms(struct clock *c, struct moment now)
{
    if (offset_of(now) != c->offset_ms)
        follow(c, now);
    return now.wall_ms + c->skew_ms;
}

uint64_t clock_stamp(struct clock *c, struct moment now)
{
    uint64_t wall_ms = clock_stamp_ms(c, now);
    if (c->continues && wall_ms < stamp_wall_ms(c->stamps.last) + CLOCK_STEP_MS)
        return stamp_next(&c->stamps, 0, c->stamps.fraction_us);
    return stamp_next(&c->stamps, wall_ms, now.fraction_us);
}

void clock_note_mark(struct clock *c, const struct stamp_shift *shift)
{
    bool is_applied = shift->origin != 0;
    c->files_skew_ms = is_applied ? 0 : stamp_greater(c->files_skew_ms, stamp_wall_ms(shift->by));
}

void clock_restored(struct clock *c, uint64_t greatest, const struct stamp_shift *due,
                    bool doubts_expiries)
{
    uint64_t wall_ms = c->started.wall_ms, greatest_ms = stamp_wall_ms(greatest);
    CHECK(due->origin == 0); /* a shift that is still due has no new run yet */
    c->due = *due;
    c->restored = greatest;
    c->doubts_expiries = doubts_expiries;
    c->doubt_mono_ms = c->started.mono_ms + CLOCK_DOUBT_MS;
    if (due->by == 0)
        c->due.after = greatest;
    else
        c->suspect_ms = 0;
    if (greatest_ms <= wall_ms + (uint64_t)clock_tolerance_ms(c))
        return;
    c->due.keeps_expiries |= doubts_expiries;
    /* The skew shrinks while a node is down. The journal may know how large it was. */
    c->skew_ms = greatest_ms - wall_ms;
    if (c->skew_ms < stamp_wall_ms(due->by))
        c->skew_ms = stamp_wall_ms(due->by);
}

uint64_t clock_expiry_ms(const struct clock *c, struct moment now, bool has_peers)
{
    uint64_t ahead_ms = c->skew_ms == 0 && c->doubted ? stamp_wall_ms(c->due.by) : 0;
    if (has_peers && now.mono_ms < c->doubt_mono_ms)
        return 0;
    return now.wall_ms > ahead_ms ? now.wall_ms - ahead_ms : 0;
}

uint64_t clock_unconfirmed_ms(const struct clock *c, struct moment now)
{
    int64_t ahead_ms = offset_of(now) - c->agreed_offset_ms;
    return ahead_ms > clock_tolerance_ms(c) ? (uint64_t)ahead_ms : 0;
}

/* --- stamps and the wall clock --------------------------------------------------------------- */

uint64_t clock_stamp_at(const struct clock *c, uint64_t wall_ms)
{
    return stamp_of_wall(wall_ms + c->skew_ms);
}

uint64_t clock_members_stamp_at(const struct clock *c, uint64_t wall_ms)
{
    return stamp_of_wall(wall_ms + stamp_greater(c->skew_ms, c->agreed_skew_ms));
}

uint64_t clock_past_stamp_at(const struct clock *c, uint64_t wall_ms)
{
    return stamp_greater(clock_members_stamp_at(c, wall_ms),
                         stamp_of_wall(wall_ms + c->files_skew_ms));
}

uint64_t clock_stamp_ago(const struct clock *c, struct moment now, uint64_t age_ms)
{
    uint64_t ms = now.wall_ms + c->skew_ms;
    return stamp_of_wall(ms > age_ms ? ms - age_ms : 0);
}

uint64_t clock_wall_ms(const struct clock *c, uint64_t stamp)
{
    return stamp_elapsed_ms(clock_stamp_at(c, 0), stamp);
}

uint64_t clock_age_ms(const struct clock *c, struct moment now, uint64_t stamp)
{
    return stamp_elapsed_ms(stamp, clock_stamp_at(c, now.wall_ms));
}

uint64_t clock_started_ms(const struct clock *c)
{
    int64_t back_ms = offset_of(c->started) - c->offset_ms;
    if (back_ms <= (int64_t)CLOCK_JITTER_MS)
        return c->started.wall_ms;
    return (uint64_t)back_ms < c->started.wall_ms ? c->started.wall_ms - (uint64_t)back_ms : 0;
}

uint64_t clock_skew_ms(const struct clock *c)
{
    return c->skew_ms;
}
