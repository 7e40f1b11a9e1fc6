/* Within a run, stamps go on steadily when the clock is set back. So the last skew of a run is that of all its stamps since
 * the clock last jumped ahead. */
#include "rewind_skews.h"

#include "kv/data/clock.h"

/* A node measures its skew again and again. The times of a listing must still mean the same later. */
#define SKEW_JITTER_MS 10u

struct skew {
    enum mark_skew kind;
    uint64_t after, by; /* as in a shift */
    uint64_t first; /* the first known stamp above `after`; 0 = none */
};

static struct skew *skews_all(const struct skews *l, size_t *count)
{
    *count = buffer_size(&l->open) / sizeof(struct skew);
    return (void *)l->open.data;
}

/* Returns NULL if none is open. */
static struct skew *skews_last(const struct skews *l)
{
    size_t count;
    struct skew *all = skews_all(l, &count);
    return count > 0 ? &all[count - 1] : nullptr;
}

void skews_init(struct skews *l, struct allocator *allocator)
{
    *l = (struct skews){};
    buffer_init(&l->open, allocator);
}

void skews_close(struct skews *l)
{
    buffer_close(&l->open);
}

/* --- times --------------------------------------------------------------------------------- */

static uint64_t stamp_lesser(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t skew_subtract(const struct skew *skew, uint64_t stamp)
{
    return stamp - stamp_lesser(stamp, skew->by);
}

/* Returns the latest moment at which the stamp `after` can have been made. */
static uint64_t skew_begun(const struct skew *skew)
{
    return skew->first == 0 ? skew->after
                            : stamp_lesser(skew->after, skew_subtract(skew, skew->first));
}

/* True if the stamps have not jumped at `after`. Then the earlier ones were ahead, too, and nothing shows since when.
 * by_before: the skew of those, as far as it is known. */
static bool skew_began_earlier(const struct skew *skew, uint64_t by_before)
{
    return skew_begun(skew) + by_before + stamp_span(CLOCK_STEP_MS) < skew->after;
}

uint64_t skews_time_ms(const struct skews *l, uint64_t stamp)
{
    size_t i;
    const struct skew *all = skews_all(l, &i);
    uint64_t latest = UINT64_MAX;
    for (; i > 0 && stamp <= all[i - 1].after; i--)
        latest = stamp_lesser(latest, skew_begun(&all[i - 1]));
    if (i > 0)
        stamp = stamp_greater(skew_subtract(&all[i - 1], stamp), skew_begun(&all[i - 1]));
    return stamp_wall_ms(stamp_lesser(stamp, latest));
}

uint64_t skews_last_stamp(const struct skews *l, uint64_t ms)
{
    uint64_t stamp = 0;
    for (uint64_t bit = STAMP_MAX / 2 + 1; bit != 0; bit /= 2)
        stamp |= skews_time_ms(l, stamp | bit) <= ms ? bit : 0;
    return stamp;
}

/* --- the chain ----------------------------------------------------------------------------- */

void skews_begin(struct skews *l)
{
    *l = (struct skews){.open = l->open, .watched = l->watched};
    buffer_truncate(&l->open, 0);
}

static void skews_see(struct skews *l, uint64_t stamp)
{
    if (l->greatest <= l->watched.after &&
        stamp + stamp_span(CLOCK_STEP_MS) >= l->greatest + l->watched.by) {
        l->before_pause = l->greatest;
        l->after_pause = stamp;
    }
    l->greatest = stamp_greater(l->greatest, stamp);
    if (l->above_watched == 0 && stamp > l->watched.after)
        l->above_watched = stamp;
}

/* A peer's clock has gone wrong, and not this one, if the own stamps have not jumped. */
static bool skew_is_of_peer(const struct skew *skew)
{
    return skew->kind == MARK_SKEW_ALLEGED && skew_began_earlier(skew, 0);
}

static void skews_forget(struct skews *l)
{
    buffer_truncate(&l->open, 0);
    l->spans_runs = false;
}

/* The skew has gone without a shift. Within a run, that shows the stamps to be right. But a node that was down cannot tell
 * whether its clock was set ahead again, or has caught up with the stamps. */
static void skews_lose(struct skews *l)
{
    if (l->spans_runs && !skew_is_of_peer(skews_last(l)))
        l->doubted = stamp_greater(l->doubted, l->greatest);
    skews_forget(l);
}

/* A shift moves no stamps that are no longer in the future, and knows only the last skew. */
static void skews_shift(struct skews *l, const struct stamp_shift *shift)
{
    const struct skew *last = skews_last(l);
    if (last != nullptr && skew_began_earlier(last, 0))
        l->doubted = stamp_greater(l->doubted, last->after);
    l->doubted = stamp_shifted(shift, l->doubted);
    l->greatest = stamp_shifted(shift, l->greatest);
    l->before_pause = l->greatest;
    l->above_watched = l->after_pause = 0;
    skews_forget(l);
}

void skews_take_segment(struct skews *l, const struct segment_header *h)
{
    if (h->origin != l->run) {
        l->spans_runs = l->run != 0 && skews_last(l) != nullptr;
        l->run_has_mark = l->run == 0;
    }
    l->run = h->origin;
    skews_see(l, stamp_of_wall(h->created_ms));
}

/* A node takes a small skew for none. Its stamps then stand still until its clock has reached them. */
void skews_take_standstill(struct skews *l)
{
    if (skews_last(l) == nullptr)
        l->doubted = stamp_greater(l->doubted, l->greatest);
}

/* A node keeps the skew of its last mark over a restart, even if its stamps are no longer ahead. */
static bool skew_goes_on(const struct skew *skew, const struct mark *m)
{
    return m->shift.by != 0 && m->shift.after == skew->after &&
           (m->skew != MARK_SKEW_ALLEGED || skew->kind == MARK_SKEW_ALLEGED);
}

static void skews_add(struct skews *l, const struct mark *m)
{
    struct skew skew = {.after = m->shift.after,
                        .by = m->shift.by,
                        .first = m->shift.after == l->watched.after ? l->above_watched : 0};
    if (m->skew != MARK_SKEW_FOUND)
        skews_lose(l);
    if (skew.by != 0)
        buffer_append(&l->open, bytes_of(&skew, sizeof skew));
}

void skews_take_mark(struct skews *l, const struct mark *m, uint64_t greatest)
{
    if (mark_ends(m->type))
        return;
    l->run_has_mark = true;
    if (m->shift.origin != 0)
        skews_shift(l, &m->shift);
    skews_see(l, greatest);
    if (m->shift.origin == 0 && (skews_last(l) == nullptr || !skew_goes_on(skews_last(l), m)))
        skews_add(l, m);
    struct skew *skew = skews_last(l);
    if (skew == nullptr)
        return;
    uint64_t change = stamp_greater(skew->by, m->shift.by) - stamp_lesser(skew->by, m->shift.by);
    skew->by = change > stamp_span(SKEW_JITTER_MS) ? m->shift.by : skew->by;
    skew->kind = m->skew;
    if (skew->first == 0 && greatest > skew->after)
        skew->first = greatest;
}

/* 0.5.0 marks an alleged skew like a measured one, also after a restart has ended it. */
static bool skews_are_sure(const struct skews *l, const struct skew *last)
{
    return last->kind == MARK_SKEW_UNSTATED ? !l->spans_runs && !skew_began_earlier(last, 0)
                                            : last->kind != MARK_SKEW_ALLEGED;
}

static void skews_doubt(struct skews *l)
{
    size_t count;
    const struct skew *all = skews_all(l, &count);
    for (size_t i = 0; i < count; i++) {
        if (skew_began_earlier(&all[i], i > 0 ? all[i - 1].by : 0))
            l->doubted = stamp_greater(l->doubted, all[i].after);
    }
    if (!skews_are_sure(l, &all[count - 1]))
        l->doubted = UINT64_MAX;
}

bool skews_end(struct skews *l)
{
    size_t count;
    struct skew *first = skews_all(l, &count);
    if (count == 0)
        return true;
    bool was_watched = l->watched.by != 0 && l->watched.after == first->after;
    l->watched = (struct stamp_shift){.after = first->after, .by = first->by};
    /* A run with a skew writes a mark within a second. */
    if (!l->run_has_mark || skew_is_of_peer(skews_last(l))) {
        skews_lose(l);
        return true;
    }
    skews_doubt(l);
    /* The best guess is that the clock has jumped ahead as late as possible. */
    if (was_watched && skew_began_earlier(first, 0)) {
        first->after = l->before_pause;
        first->first = l->after_pause;
    }
    return was_watched;
}
