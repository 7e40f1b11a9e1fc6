/* The receiver's side of the live stream: merges records, and follows the sender's position. */
#include "link_internal.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

#include <errno.h>

void link_open_gap(struct link *l)
{
    CHECK(l->role == LINK_RECEIVER && l->state == LINK_LIVE);
    l->gap_open = true;
    l->pending_after = l->pending_through = 0;
}

void link_on_gap(struct link *l, struct moment now, struct frame_reader *payload)
{
    (void)now;
    l->floor = frame_read_u64(payload);
    link_open_gap(l);
    /* A delta that was requested, but has not begun, will close this gap, too. One that has begun
     * will not: its vector is older than the gap. */
    if (l->mesh->delta_source == l && !l->delta_in.begun && !l->delta_in.scrub)
        return;
    l->state = LINK_HOLD;
}

static void note_seen(struct link *l, const struct record *rec)
{
    struct list_entry e = {record_identity(rec), rec->origin, rec->stamp, record_since(rec)};
    if (buffer_size(&l->delta_in.seen) < LINK_LIST_ENTRIES_MAX * sizeof e)
        buffer_append(&l->delta_in.seen, bytes_of((const uint8_t *)&e, sizeof e));
    else
        link_fail(l, "it sent more than %u records of one partition", LINK_LIST_ENTRIES_MAX);
}

void link_fail_merge(struct link *l, int error)
{
    if (error == -ENOSPC)
        link_fail(l, "the disk of %s takes no writes, and too many of its records wait for it",
                  l->replica->config.name);
    else
        link_fail(l, "out of memory while merging its records");
}

bool link_merge_records(struct link *l, struct moment now, struct bytes from,
                        const struct link_run *run)
{
    struct bytes keys[STORE_PREFETCH_MAX];
    struct record rec;
    bool repair = run == NULL && l->delta_in.whole;
    CHECK(run != NULL || l->mesh->delta_source == l); /* a record is of the stream or of a delta */
    size_t ahead = 0;
    while (from.size > 0) {
        if (ahead == 0) {
            ahead = record_keys(from, keys, STORE_PREFETCH_MAX);
            store_prefetch(l->replica->store, 0, keys, NULL, ahead);
        }
        ahead -= ahead > 0;
        int64_t size = record_decode(&rec, from);
        if (size <= 0 || rec.drop) {
            link_fail(l, "a record arrived damaged");
            return false;
        }
        if (run != NULL &&
            (rec.origin != l->origin || rec.stamp <= run->after || rec.stamp > run->through)) {
            link_fail(l, "it sent a record that is not of its stream");
            return false;
        }
        if (!link_stamp_fits(l, now, rec.stamp))
            return false;
        int error = rec.kind == RECORD_EXPIRY ? replica_expiry_arrives(l->replica, now, &rec) : 0;
        if (error == 0)
            error = repair ? replica_repair(l->replica, &rec) : replica_receive(l->replica, &rec);
        if (error != 0) {
            link_fail_merge(l, error);
            return false;
        }
        /* Other tombstones are not compared. A queue has millions of them in one partition. */
        if (run == NULL && (!rec.tombstone || rec.expires_ms != 0))
            note_seen(l, &rec);
        from = bytes_of(from.data + size, from.size - (size_t)size);
    }
    return true;
}

void link_on_records(struct link *l, struct moment now, struct frame_reader *payload)
{
    struct link_run run = {.after = frame_read_u64(payload), .through = 0};
    run.through = frame_read_u64(payload);
    if (run.through < run.after || run.through > STAMP_MAX)
        payload->failed = true;
    if (payload->failed || !link_stamp_fits(l, now, run.through) ||
        !link_merge_records(l, now, payload->rest, &run))
        return;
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

void link_on_ack_wanted(struct link *l, struct moment now, struct frame_reader *payload)
{
    (void)payload;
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

void link_on_digest(struct link *l, struct moment now, struct frame_reader *payload)
{
    struct link_scrub *s = &l->scrub;
    (void)now;
    for (uint32_t g = 0; g < STORE_GROUPS; g++)
        s->told[g] = frame_read_u64(payload);
    /* After a flush or a late DEL, digests differ until all nodes have removed what it has ended. */
    s->under_way = !payload->failed && !store_is_removing(l->replica->store) &&
                   s->excess < LINK_SCRUB_EXCESS_ENTRIES;
    s->excess = s->excess < LINK_SCRUB_EXCESS_ENTRIES ? 0 : s->excess - LINK_SCRUB_EXCESS_ENTRIES;
    s->left = STORE_GROUPS;
    s->budget = LINK_SCRUB_ENTRIES;
}
