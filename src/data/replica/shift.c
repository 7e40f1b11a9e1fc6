/* Moves the stamps in the store, the vectors and the clock. */
#include "kv/data/shift.h"

#include "kv/base/check.h"
#include "kv/data/replica.h"

/* Returns the greatest stamp that a correct clock can make now. */
static uint64_t shift_latest_stamp(const struct replica *r, struct moment now)
{
    return stamp_of_wall(now.wall_ms + r->config.max_clock_drift_ms);
}

/* Returns the greatest stamp that may be committed. The tail counts: this node may only lack the news of its commit. */
static uint64_t shift_last_logged(const struct replica *r)
{
    uint64_t end = stamp_greater(r->log.now.end.stamp, oplog_position_of(&r->vector).stamp);
    return stamp_greater(end, r->log.newest_record);
}

bool shift_spares_log(const struct replica *r, struct moment now)
{
    return shift_last_logged(r) <= shift_latest_stamp(r, now);
}

/* Returns the greatest stamp that was not made ahead of time. When a clock jumps ahead, so do its
 * stamps: from due.after to at least due.after + skew. Those between the two came from other nodes
 * and are right, unless they are still in the future. So are those from before the start of a node
 * that started with a wrong clock: its due.after is old, or 0. */
uint64_t shift_last_kept(const struct replica *r, struct moment now)
{
    const struct clock *c = &r->clock;
    uint64_t latest = shift_latest_stamp(r, now);
    uint64_t tolerance_ms = (uint64_t)clock_tolerance_ms(c);
    CHECK(c->skew_ms > tolerance_ms); /* a smaller skew counts as none */
    uint64_t jump = stamp_of_wall(c->skew_ms - tolerance_ms);
    uint64_t start_ms = c->suspect_ms > tolerance_ms ? c->suspect_ms - tolerance_ms : 0;
    uint64_t last = stamp_greater(c->due.after + jump, stamp_of_wall(start_ms));
    return last < latest ? last : latest;
}

/* Returns true if the shift would move the end of a run to before the clock went wrong. So that run was ahead by less. */
static bool has_smaller_skew(const struct replica *r, const struct stamp_shift *shift)
{
    uint64_t tolerance = stamp_of_wall((uint64_t)clock_tolerance_ms(&r->clock));
    for (uint32_t i = 0; i < r->vector.count; i++) {
        uint64_t end = r->vector.entries[i].stamp;
        if (end > shift->after && end + tolerance < shift->floor + shift->by)
            return true;
    }
    return false;
}

/* `floor` keeps moved stamps above all that this node had merged before it made them. Otherwise
 * small clock differences and slow messages could put them below. */
struct stamp_shift shift_plan(struct replica *r, struct moment now)
{
    const struct clock *c = &r->clock;
    uint64_t latest = shift_latest_stamp(r, now);
    struct stamp_shift shift = {.after = shift_last_kept(r, now),
                                .by = stamp_of_wall(c->skew_ms),
                                .floor = c->due.after,
                                .origin = oplog_run_origin(random_next(&r->random)),
                                .keeps_expiries = c->due.keeps_expiries};
    /* If it is unknown when the clock went wrong, all stamps in the future move. */
    if (c->due.after > latest)
        shift.floor = vector_greatest(&r->vector, latest);
    shift.floor = stamp_greater(shift.floor, shift_last_logged(r));
    shift.after = stamp_greater(shift.after, shift.floor);
    shift.keeps_expiries |= has_smaller_skew(r, &shift);
    CHECK(shift.by != 0 && shift.floor <= shift.after && shift.after <= STAMP_MAX);
    return shift;
}

bool shift_reserve(struct replica *r, const struct stamp_shift *shift)
{
    struct vector run;
    vector_init(&run, r->allocator);
    bool reserved = shift->origin != 0 && vector_advance(&run, shift->origin, 1) == 0 &&
                    vector_reserve_merge(&r->vector, &run) == 0 &&
                    vector_reserve_merge(&r->dropped, &run) == 0 &&
                    store_reserve_shift(r->store, shift) == 0;
    vector_close(&run);
    return reserved;
}

int shift_dropped(struct vector *dropped, const struct stamp_shift *shift)
{
    uint64_t greatest = vector_greatest(dropped, UINT64_MAX);
    vector_lower(dropped, shift->after, shift->floor);
    return greatest <= shift->after
               ? 0
               : vector_advance(dropped, shift->origin, stamp_shifted(shift, greatest));
}

void shift_vector(struct vector *v, const struct stamp_shift *shift)
{
    CHECK(shift->floor <= shift->after);
    vector_lower(v, shift->floor, shift->floor);
}

/* No peer has accepted the old stamps, so no peer's vector covers them. This node has the moved
 * records under the new origin, so it lowers its own vector, too. */
uint64_t shift_apply(struct replica *r, struct moment now, const struct stamp_shift *shift)
{
    CHECK(list_is_empty(&r->walks)); /* a file must not mix old and moved stamps */
    CHECK(shift->origin != r->origin); /* peers already have records of the old run */
    uint64_t moved = store_shift(r->store, shift);
    shift_vector(&r->vector, shift);
    shift_vector(&r->durable, shift);
    CHECK(shift_dropped(&r->dropped, shift) == 0);
    r->origin = shift->origin;
    r->unconfirmed_stamp = stamp_shifted(shift, r->unconfirmed_stamp);
    r->parted_stamp = stamp_shifted(shift, r->parted_stamp);
    r->last_write = stamp_shifted(shift, r->last_write);
    r->acks_wanted = stamp_shifted(shift, r->acks_wanted);
    r->clock.stamps.last = stamp_shifted(shift, r->clock.stamps.last);
    /* Stamps that were right stay where they are, which can be above the moved ones. */
    for (uint32_t p = 0; p < STORE_PARTITIONS; p++)
        stamp_observe(&r->clock.stamps, store_partition_stamp_max(r->store, p));
    r->clock.skew_ms = r->clock.suspect_ms = 0;
    uint64_t start = clock_stamp(&r->clock, now);
    r->clock.due = (struct stamp_shift){.after = start};
    r->clock.done = *shift;
    CHECK(vector_advance(&r->vector, shift->origin, start) == 0);
    backlog_skip(&r->backlog, start);
    return moved;
}
