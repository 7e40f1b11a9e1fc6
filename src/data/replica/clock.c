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
    c->offset_ms = c->agreed_offset_ms = offset_of(now);
    c->steady_mono_ms = now.mono_ms;
}

void clock_settle(struct clock *c)
{
    c->ahead = (struct stamp_shift){.after = c->stamps.last};
    c->leap_ms = 0;
}

void clock_adopt(struct clock *c, struct moment now, uint64_t skew_ms)
{
    CHECK(skew_ms > c->skew_ms && skew_ms > (uint64_t)clock_tolerance_ms(c));
    clock_settle(c);
    c->skew_ms = skew_ms;
    c->adopted_mono_ms = now.mono_ms;
}

static void tell_set(struct clock *c, const char *where, uint64_t ms)
{
    notice_add(c->notices, NOTICE_WARN, "the clock was set %s by %" PRIu64 " s", where,
               (ms + 500) / 1000);
}

/* The stamps jump with the clock. If the new time is wrong, only later stamps are. */
static void note_leap(struct clock *c, uint64_t ms)
{
    if (c->ahead.by == 0 || c->agreed) {
        clock_settle(c);
        return;
    }
    /* Peers disagreed before the jump, too. follow() decides whether they were right. */
    c->leap_after = c->leap_ms == 0 ? c->stamps.last : c->leap_after;
    c->leap_ms += ms;
}

/* Each jump is doubted, also one that a skew absorbs. Incrementing `leaps` makes the mesh reconnect, so that peers check
 * this clock before more of their records are merged. */
static void set_ahead(struct clock *c, struct moment now, uint64_t ms)
{
    c->doubt_mono_ms = now.mono_ms + CLOCK_DOUBT_MS;
    c->leaps++;
    tell_set(c, "ahead", ms);
}

int64_t clock_tolerance_ms(const struct clock *c)
{
    uint64_t drift_ms = c->drift_max_ms;
    return 2 * (int64_t)(drift_ms > CLOCK_STEP_MS ? drift_ms : CLOCK_STEP_MS);
}

/* If the wall clock was changed, adjusts skew_ms, so that stamps continue steadily. */
[[gnu::noinline]] static void follow(struct clock *c, struct moment now)
{
    int64_t step_ms = offset_of(now) - c->offset_ms;
    int64_t skew_ms = (int64_t)c->skew_ms - step_ms;
    bool had_skew = c->skew_ms != 0;
    c->offset_ms = offset_of(now);
    c->skew_ms = skew_ms > clock_tolerance_ms(c) ? (uint64_t)skew_ms : 0;
    /* If a start found this skew, it is unknown whether this clock was ever ahead. */
    bool known = !had_skew || c->ahead.by != 0;
    if (known && (had_skew || c->skew_ms != 0))
        c->ahead.by = stamp_of_wall(c->skew_ms);
    if (step_ms > (int64_t)CLOCK_STEP_MS || step_ms < -(int64_t)CLOCK_STEP_MS)
        c->steady_mono_ms = now.mono_ms;
    if (!had_skew && c->skew_ms != 0) {
        tell_set(c, "back", c->skew_ms);
        /* If the clock goes back by no more than it had jumped, it was right before that. */
        if (c->leap_ms != 0 && skew_ms <= (int64_t)c->leap_ms + clock_tolerance_ms(c))
            c->ahead.after = c->leap_after;
    }
    if (skew_ms < -clock_tolerance_ms(c))
        note_leap(c, (uint64_t)-skew_ms);
    if (step_ms > clock_tolerance_ms(c))
        set_ahead(c, now, (uint64_t)step_ms);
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

void clock_restored(struct clock *c, uint64_t greatest, const struct stamp_shift *ahead)
{
    uint64_t wall_ms = c->started.wall_ms, greatest_ms = stamp_wall_ms(greatest);
    c->ahead = *ahead;
    c->restored = greatest;
    c->doubt_mono_ms = c->started.mono_ms + CLOCK_DOUBT_MS;
    if (ahead->by == 0)
        c->ahead.after = greatest;
    if (greatest_ms <= wall_ms + (uint64_t)clock_tolerance_ms(c))
        return;
    /* The skew shrinks while a node is down. The journal may know how large it was. */
    c->skew_ms = greatest_ms - wall_ms;
    if (c->skew_ms < stamp_wall_ms(ahead->by))
        c->skew_ms = stamp_wall_ms(ahead->by);
}

uint64_t clock_expiry_ms(const struct clock *c, struct moment now, bool has_peers)
{
    if (has_peers && now.mono_ms < c->doubt_mono_ms)
        return 0;
    return now.wall_ms > c->doubted_ms ? now.wall_ms - c->doubted_ms : 0;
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

uint64_t clock_stamp_surely_ago(const struct clock *c, struct moment now, uint64_t age_ms)
{
    bool has_jumped = c->adopted_mono_ms != 0 && now.mono_ms - c->adopted_mono_ms < age_ms;
    return has_jumped ? 0 : clock_stamp_ago(c, now, age_ms);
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
