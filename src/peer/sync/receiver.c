/* The receiver's side of the live stream: follows the sender's position. merge.c merges the records. */
#include "sync.h"

#include "kv/base/check.h"

void link_open_gap(struct link *l)
{
    CHECK(l->role == LINK_RECEIVER && l->state == LINK_LIVE);
    l->gap_open = true;
    l->pending_after = l->pending_through = 0;
}

void link_on_gap(struct link *l, struct moment, struct frame_reader *payload)
{
    l->floor = frame_read_u64(payload);
    buffer_close(&l->unfinished);
    link_open_gap(l);
    /* A delta that was requested, but has not begun, will close this gap, too. One that has begun
     * will not: its vector is older than the gap. */
    if (l->mesh->delta_source == l && !l->delta_in.begun && !l->delta_in.scrub)
        return;
    l->state = LINK_HOLD;
}

/* Reads the range of a frame of the stream, and joins it to that of the unfinished records. */
static bool read_run(struct link *l, struct moment now, struct frame_reader *payload,
                     struct link_run *run)
{
    run->after = frame_read_u64(payload);
    run->through = frame_read_u64(payload);
    if (run->through < run->after || run->through > STAMP_MAX)
        payload->failed = true;
    if (buffer_size(&l->unfinished) > 0) {
        payload->failed = payload->failed || run->after != l->unfinished_run.through;
        run->after = l->unfinished_run.after;
    }
    return !payload->failed && link_stamp_fits(l, now, run->through);
}

static bool keep_unfinished(struct link *l, struct bytes records)
{
    buffer_append(&l->unfinished, records);
    if (buffer_failed(&l->unfinished))
        link_fail(l, "out of memory");
    return l->state != LINK_CLOSED;
}

void link_on_records_unfinished(struct link *l, struct moment now, struct frame_reader *payload)
{
    struct link_run run;
    if (read_run(l, now, payload, &run) && keep_unfinished(l, payload->rest))
        l->unfinished_run = run;
}

void link_on_records(struct link *l, struct moment now, struct frame_reader *payload)
{
    struct link_run run;
    bool finishes = buffer_size(&l->unfinished) > 0;
    if (!read_run(l, now, payload, &run) || (finishes && !keep_unfinished(l, payload->rest)) ||
        !link_merge_records(l, now, finishes ? buffer_bytes(&l->unfinished) : payload->rest, &run))
        return;
    if (finishes)
        buffer_close(&l->unfinished);
    uint64_t after = run.after, through = run.through;
    if (vector_get(&l->replica->vector, l->origin) >= after) {
        if (vector_advance(&l->replica->vector, l->origin, through) != 0)
            link_fail(l, LINK_VECTOR_FULL);
    } else if (l->gap_open && (l->pending_through == 0 || l->pending_through == after)) {
        /* The vector does not cover these records before the delta is complete. */
        l->pending_after = l->pending_through == 0 ? after : l->pending_after;
        l->pending_through = through;
    } else {
        link_fail(l, "its stream has a hole");
    }
    /* The sender's vector covers its own writes. */
    if (vector_advance(&l->vector, l->origin, through) != 0)
        link_fail(l, LINK_VECTOR_FULL);
}

void link_on_ack_wanted(struct link *l, struct moment now, struct frame_reader *)
{
    /* If the last heartbeat has confirmed everything, the confirmation is on its way. */
    if (!vector_covers_vector(&l->told, &l->replica->vector))
        link_send_heartbeat(l, now);
}

void link_close_gap(struct link *l)
{
    if (l->state != LINK_LIVE || !l->gap_open)
        return;
    CHECK(l->pending_after <= l->pending_through);
    l->gap_open = false;
    /* The stream must begin where the sender was when the delta began, or earlier. */
    if (vector_get(&l->replica->vector, l->origin) < l->pending_after)
        link_fail(l, "its stream has a hole");
    else if (vector_advance(&l->replica->vector, l->origin, l->pending_through) != 0)
        link_fail(l, LINK_VECTOR_FULL);
}

void link_on_digest(struct link *l, struct moment, struct frame_reader *payload)
{
    struct link_scrub *s = &l->scrub;
    for (uint32_t g = 0; g < STORE_GROUPS; g++)
        s->told[g] = frame_read_u64(payload);
    /* After a flush or a late DEL, digests differ until all nodes have removed what it has ended. */
    s->under_way = !payload->failed && !store_is_removing(l->replica->store) &&
                   s->excess < LINK_SCRUB_EXCESS_ENTRIES;
    s->excess = s->excess < LINK_SCRUB_EXCESS_ENTRIES ? 0 : s->excess - LINK_SCRUB_EXCESS_ENTRIES;
    s->left = STORE_GROUPS;
    s->budget = LINK_SCRUB_ENTRIES;
}
