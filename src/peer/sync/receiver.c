/* The receiver's side of the live stream: merges records, and follows the sender's position. */
#include "sync.h"

#include "../members/rdb_once.h"
#include "fragments.h"
#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/data/rdb_origin.h"
#include "kv/leader/voting.h"

#include <errno.h>

const struct link *link_stream_of(const struct mesh *mesh, uint64_t origin)
{
    list_for_each (item, &mesh->links) {
        const struct link *l = container_of(item, struct link, all);
        if (l->role == LINK_RECEIVER && l->state == LINK_LIVE && l->origin == origin &&
            !l->gap_open)
            return l;
    }
    return NULL;
}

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
    buffer_close(&l->unfinished);
    link_open_gap(l);
    /* A delta that was requested, but has not begun, will close this gap, too. One that has begun
     * will not: its vector is older than the gap. */
    if (l->mesh->delta_source == l && !l->delta_in.begun && !l->delta_in.scrub)
        return;
    l->state = LINK_HOLD;
}

static void note_seen(struct link *l, const struct record *rec)
{
    uint64_t origin = rec->tombstone ? LIST_ORIGIN_EXPIRED : rec->origin;
    struct list_entry e = {record_identity(rec), origin, rec->stamp, record_since(rec)};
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

/* A scrub brings single records. If a stream is about to bring one with the rest of its request, the scrub leaves it
 * out, and does not compare its partition. */
static bool is_left_to_stream(struct link *l, const struct record *rec)
{
    struct delta_in *d = &l->delta_in;
    if (!d->scrub || vector_covers(&l->replica->vector, rec->origin, rec->stamp) ||
        link_stream_of(l->mesh, rec->origin) == NULL)
        return false;
    uint32_t end = rec->flush ? STORE_PARTITIONS : store_partition_in(rec->database, rec->key) + 1;
    d->skipped_end = end > d->skipped_end ? end : d->skipped_end;
    return true;
}

static int merge_record(struct link *l, struct moment now, struct record *rec, bool of_delta)
{
    if (of_delta && eviction_is_on(&l->replica->config))
        l->replica->eviction.arriving = record_hash(rec->database, rec->key);
    if (of_delta && is_left_to_stream(l, rec))
        return 0;
    struct election *e = &l->mesh->election;
    if (rec->stamp < e->began && !vector_covers(&l->replica->vector, rec->origin, rec->stamp)) {
        e->basis_grows = true; /* it may be an unanswered write of an earlier leader */
        if (rec->kind == RECORD_XENTRY)
            late_entries_note(l->mesh, now, rec);
    }
    int error = 0;
    if (rec->kind == RECORD_EXPIRY || rec->first)
        error = replica_life_arrives(l->replica, now, rec, of_delta ? &l->delta_in.vector : NULL);
    rec->first = false; /* this node may have older parts, and peers that do not know the flag */
    if (rec->evicted)
        error = fragments_before_eviction(l, now, rec);
    if (error == 0)
        error = of_delta && l->delta_in.whole          ? replica_repair(l->replica, rec)
                : rdb_is_dump(rec->origin, rec->stamp) ? rdb_once_receive(l->replica, now, rec)
                                                       : replica_receive(l->replica, rec);
    /* Other tombstones are not compared. A queue has millions of them in one partition. */
    if (error == 0 && of_delta && (!rec->tombstone || rec->expires_ms != 0))
        note_seen(l, rec);
    return error;
}

bool link_merge_records(struct link *l, struct moment now, struct bytes from,
                        const struct link_run *run)
{
    struct bytes keys[STORE_PREFETCH_MAX];
    struct outbox *outbox = &l->replica->outbox;
    struct record rec;
    CHECK(run != NULL || l->mesh->delta_source == l); /* a record is of the stream or of a delta */
    /* Damage or a full disk must not end a request in its middle. */
    bool intact = record_all_intact(from);
    int error = outbox->open && from.size > 0 ? outbox_reserve(outbox, from.size) : 0;
    for (size_t ahead = 0; from.size > 0 && error == 0; ahead--) {
        int64_t size = intact ? record_read(&rec, from) : -EBADMSG;
        if (size <= 0 || rec.drop) {
            link_fail(l, "a record arrived damaged");
            return false;
        }
        if (ahead == 0) {
            ahead = record_keys(from, keys, STORE_PREFETCH_MAX);
            store_prefetch(l->replica->store, 0, keys, NULL, ahead);
        }
        if (run != NULL &&
            (rec.origin != l->origin || rec.stamp <= run->after || rec.stamp > run->through)) {
            link_fail(l, "it sent a record that is not of its stream");
            return false;
        }
        if (!link_stamp_fits(l, now, rec.stamp))
            return false;
        error = merge_record(l, now, &rec, run == NULL);
        from = bytes_after(from, (size_t)size);
    }
    if (error != 0)
        link_fail_merge(l, error);
    return error == 0;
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
