/* Notes the states of a node. */
#include "pasts.h"

#include "checker.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica_log.h"
#include "kv/data/shift.h"

#include <errno.h>

struct past_record {
    uint64_t hash, expires_ms;
};

struct past *pasts_of(const struct sim_node *n, size_t *count)
{
    const struct buffer *b = &n->history.pasts;
    *count = buffer_size(b) / sizeof(struct past);
    return (struct past *)(void *)b->data;
}

static void put_stamp(struct buffer *stamps, uint64_t stamp)
{
    buffer_append(stamps, bytes_of(&stamp, sizeof stamp));
}

static size_t count_stamps(const struct sim_node *n)
{
    return buffer_size(&n->history.stamps) / sizeof(uint64_t);
}

void pasts_read(struct replica *r, const struct vector *unshifted, struct past *p,
                struct buffer *records, struct buffer *stamps)
{
    struct store_cursor c;
    struct record rec;
    p->is_covered = p->is_settled = true;
    for (uint8_t database = 0; database < PAST_DATABASES; database++)
        p->flushed[database] = store_flushed(r->store, database);
    for (size_t i = 0; cluster_records_at(r->store, i, &rec); i++)
        p->is_settled = p->is_settled && vector_covers(&r->vector, rec.origin, rec.stamp);
    for (uint32_t i = 0; i < STORE_PARTITIONS; i++) {
        uint32_t work = 0;
        if (store_partition_stamp_max(r->store, i) == 0)
            continue;
        store_pass_begin(&c, r->store, STORE_RECORDS, i, i + 1);
        while (store_pass_next(&c, &work, UINT32_MAX, &rec)) {
            p->written = stamp_greater(p->written, rec.stamp);
            if (stamps != NULL)
                put_stamp(stamps, rec.stamp);
            if (!vector_covers(&r->vector, rec.origin, rec.stamp)) {
                p->is_settled = false;
                p->is_covered = p->is_covered && vector_covers(unshifted, rec.origin, rec.stamp);
            }
            if (rec.tombstone)
                continue;
            uint64_t content = hash_mix(record_identity(&rec), hash_key(rec.value));
            struct past_record x = {hash_mix(content, hash_mix(rec.stamp, rec.expires_ms)),
                                    rec.expires_ms};
            buffer_append(records, bytes_of(&x, sizeof x));
        }
    }
}

static uint64_t pasts_sum(const struct buffer *records, uint64_t expired_ms)
{
    const struct past_record *x = (const void *)records->data;
    uint64_t sum = 0;
    for (size_t i = 0; i < buffer_size(records) / sizeof *x; i++)
        sum += x[i].expires_ms == 0 || x[i].expires_ms > expired_ms ? x[i].hash : 0;
    return sum;
}

bool pasts_match(const struct past *p, const struct buffer *records)
{
    return p->sum == pasts_sum(records, p->expired_ms) ||
           (p->walked_ms != 0 && p->walked_sum == pasts_sum(records, p->walked_ms));
}

/* The store has open requests, or half of a script. So the checker takes what a start would load: invariant 24. */
static void read_from_disk(struct sim *s, struct sim_node *n, struct past *p,
                           struct buffer *records)
{
    struct memory_disk *d = &n->disk.memory;
    struct memory_dials dials = d->dials;
    struct storage_config config = n->disk.config;
    struct disk disk = d->disk;
    config.read_only = true;
    d->dials = (struct memory_dials){0};
    struct replica other = {0};
    CHECK(replica_init(&other, &n->config, &s->plain, sim_now(s, n)) == 0);
    struct storage *storage = storage_new(&other, &d->disk, &config);
    CHECK(storage != NULL);
    while (storage_recover(storage, sim_now(s, n)) > 0) {
    }
    pasts_read(&other, &n->history.unshifted, p, records, &n->history.stamps);
    storage_free(storage);
    replica_close(&other);
    d->disk = disk;
    d->dials = dials;
}

/* The batch can have a record that the store has replaced already. */
static void note_seen_stamps(struct sim_node *n)
{
    const struct replica *r = &n->node->replica;
    struct buffer *stamps = &n->history.stamps;
    struct bytes batch = buffer_bytes(&r->outbox.batch);
    struct segment_entry e;
    int64_t size;
    for (; (size = segment_entry_decode(&e, batch)) > 0 && e.kind == ENTRY_RECORD;
         batch = bytes_after(batch, (size_t)size)) {
        if (e.record.origin != REPLICA_NOTE_ORIGIN)
            put_stamp(stamps, e.record.stamp);
    }
    for (uint32_t i = 0; i < r->vector.count; i++)
        put_stamp(stamps, r->vector.entries[i].stamp);
    for (uint32_t i = 0; i < r->dropped.count; i++)
        put_stamp(stamps, r->dropped.entries[i].stamp);
    put_stamp(stamps, r->clock.stamps.last);
}

static void note_state(struct sim *s, struct sim_node *n, struct past p)
{
    struct replica *r = &n->node->replica;
    struct vector *merged = &n->history.merged;
    struct buffer records;
    buffer_init(&records, &s->plain);
    p.stamps_at = count_stamps(n);
    if (replica_is_paused(r) || r->log.is_open)
        read_from_disk(s, n, &p, &records);
    else
        pasts_read(r, &n->history.unshifted, &p, &records, &n->history.stamps);
    p.stored_end = count_stamps(n);
    note_seen_stamps(n);
    p.stamps_end = count_stamps(n);
    for (uint32_t i = 0; i < r->outbox.appended.count; i++) {
        const struct vector_entry *e = &r->outbox.appended.entries[i];
        CHECK(e->origin == REPLICA_NOTE_ORIGIN || vector_advance(merged, e->origin, e->stamp) == 0);
    }
    p.wall_ms = sim_now(s, n).wall_ms + r->clock.skew_ms;
    p.expired_ms = checker_latest_ms(s);
    p.sum = pasts_sum(&records, p.expired_ms);
    p.seen = stamp_greater(r->clock.stamps.last, p.written);
    for (uint32_t i = 0; i < r->vector.count; i++)
        p.seen = stamp_greater(p.seen, r->vector.entries[i].stamp);
    CHECK(vector_copy(&n->history.vector, &r->vector) == 0);
    p.is_settled = p.is_settled && !r->refilling && vector_covers_vector(&r->vector, merged);
    p.is_ahead = r->clock.due.by != 0;
    p.is_owed = true;
    if (stamp_wall_ms(p.seen) > sim_now(s, n).wall_ms + n->history.skew_ms)
        n->history.skew_ms = stamp_wall_ms(p.seen) - sim_now(s, n).wall_ms;
    buffer_append(&n->history.pasts, bytes_of(&p, sizeof p));
    buffer_close(&records);
}

/* The journal no longer has the batches from this position on. */
static void undo_from(struct sim_node *n, uint64_t position)
{
    size_t count;
    struct past *p = pasts_of(n, &count);
    for (; count > 0 && (!p[count - 1].is_owed || p[count - 1].position >= position); count--)
        p[count - 1].is_owed = false;
}

/* Returns a position within what was written last. */
static uint64_t last_position(const struct storage_segment *current)
{
    return stamp_greater(current->start + current->bytes, 1) - 1;
}

/* A shift lowers the vector below records that keep their stamps. Only the files before it show that these were covered. In
 * a later snapshot, they look like the beginning of a catch-up, so they wait for the vector again. */
static void note_uncovered_by_shift(struct sim_node *n)
{
    struct replica *r = &n->node->replica;
    struct store_cursor c;
    struct record rec;
    uint32_t work = 0;
    store_pass_begin(&c, r->store, STORE_RECORDS, 0, STORE_PARTITIONS);
    while (store_pass_next(&c, &work, UINT32_MAX, &rec)) {
        if (!vector_covers(&r->vector, rec.origin, rec.stamp) &&
            vector_covers(&n->history.unshifted, rec.origin, rec.stamp))
            CHECK(vector_advance(&n->history.merged, rec.origin, rec.stamp) == 0);
    }
}

/* The first mark of a snapshot can have a newer vector than the journal. */
static void note_snapshot(struct sim_node *n)
{
    size_t count;
    note_state(n->history.sim, n,
               (struct past){.position = last_position(&n->disk.storage->current)});
    struct past *all = pasts_of(n, &count);
    if (!all[count - 1].is_settled && n->history.unshifted.count > 0)
        note_uncovered_by_shift(n);
    all[count - 1].is_settled = false;
    /* The header has this time, and the clock may have gone back since. */
    all[count - 1].wall_ms =
        stamp_greater(all[count - 1].wall_ms, n->disk.storage->snapshot.begun.wall_ms);
}

/* Keys expire without a batch. So the walk of a snapshot can lack one that the last state still had. */
static void note_end_of_walk(struct sim_node *n)
{
    struct replica *r = &n->node->replica;
    struct past unused = {0};
    struct buffer records;
    size_t count;
    struct past *all = pasts_of(n, &count);
    while (count > 0 && !all[count - 1].is_owed)
        count--;
    if (count == 0 || r->outbox.records > 0) /* their batch follows at once */
        return;
    buffer_init(&records, &n->history.sim->plain);
    pasts_read(r, &n->history.unshifted, &unused, &records, NULL);
    all[count - 1].walked_ms = checker_latest_ms(n->history.sim);
    all[count - 1].walked_sum = pasts_sum(&records, all[count - 1].walked_ms);
    buffer_close(&records);
}

static bool is_end_mark(struct bytes bytes)
{
    struct segment_entry e;
    return segment_entry_decode(&e, bytes) > 0 && e.kind == ENTRY_MARK && mark_ends(e.mark.type);
}

static bool has_room_without_history(const struct sim_node *n)
{
    const struct memory_disk *d = &n->disk.memory;
    return memory_disk_used(d) - memory_disk_history_bytes(d) < d->dials.capacity_bytes;
}

/* A batch without writes of clients or peers may leave the files before a flush where they are. */
static void note_room(struct sim_node *n, bool is_journal_full)
{
    const struct storage *storage = n->disk.storage;
    bool may_spare = !outbox_has_writes(storage->outbox) &&
                     (n->history.flushed_ms != 0 || storage->history.pinned_bytes != 0);
    n->history.lacked_room |= is_journal_full;
    n->history.is_crowded_out = is_journal_full && !may_spare && has_room_without_history(n);
}

/* Stands in for the disk's write(). A batch can take several calls, and a failed one is written again. */
static int64_t write_and_note(struct disk *disk, struct disk_file *file, uint64_t offset,
                              struct bytes bytes)
{
    struct sim_node *n = container_of(disk, struct sim_node, disk.memory.disk);
    const struct storage_segment *current = &n->disk.storage->current;
    const struct dump_file *snapshot = &n->disk.storage->snapshot.dump;
    if (n->node != NULL)
        pasts_shifted(n->history.sim, n); /* the tick with the shift can go on to write */
    int64_t written = n->history.write(disk, file, offset, bytes);
    uint64_t position = current->start + current->bytes;
    if (file == current->file || file == n->disk.storage->next)
        note_room(n, written == -ENOSPC);
    if (file == snapshot->file && offset == 0)
        note_snapshot(n);
    if (file == snapshot->file && snapshot->dump.ended)
        note_end_of_walk(n);
    if (file != current->file)
        return written;
    undo_from(n, position);
    if (offset == current->bytes)
        n->history.writes_end = is_end_mark(bytes);
    /* A mark ends with zeros, which the segment has already. So a short write can complete a batch. */
    if (written > 0 && bytes_are_zero(bytes_after(bytes, (size_t)written)) &&
        !n->history.writes_end)
        note_state(n->history.sim, n, (struct past){.position = position});
    return written;
}

void pasts_open(struct sim *s, struct sim_node *n)
{
    buffer_init(&n->history.pasts, &s->plain);
    buffer_init(&n->history.stamps, &s->plain);
    vector_init(&n->history.merged, &s->plain);
    vector_init(&n->history.vector, &s->plain);
    vector_init(&n->history.unshifted, &s->plain);
    n->history.sim = s;
    n->history.write = n->disk.memory.disk.write;
    n->disk.memory.disk.write = write_and_note;
}

void pasts_close(struct sim_node *n)
{
    buffer_close(&n->history.pasts);
    buffer_close(&n->history.stamps);
    vector_close(&n->history.merged);
    vector_close(&n->history.vector);
    vector_close(&n->history.unshifted);
}

void pasts_started(struct sim *s, struct sim_node *n)
{
    const struct storage_segment *current = &n->disk.storage->current;
    undo_from(n, current->start + (current->file == NULL ? current->bytes : 0));
    note_state(s, n, (struct past){.position = last_position(current)});
}

void pasts_shifted(struct sim *s, struct sim_node *n)
{
    const struct stamp_shift *shift = &n->node->replica.clock.done;
    if (shift->by == 0 || shift->origin == n->history.shift_origin)
        return;
    n->history.shift_origin = shift->origin;
    for (uint32_t i = 0; i < n->history.vector.count; i++) {
        const struct vector_entry *e = &n->history.vector.entries[i];
        uint64_t stamp = e->stamp < shift->after ? e->stamp : shift->after;
        CHECK(stamp == 0 || vector_advance(&n->history.unshifted, e->origin, stamp) == 0);
    }
    /* Only a record that keeps its stamp, and was not covered, still waits for the vector. */
    struct vector before;
    vector_init(&before, &s->plain);
    CHECK(vector_copy(&before, &n->history.merged) == 0);
    shift_vector(&n->history.merged, shift);
    for (uint32_t i = 0; i < before.count; i++) {
        const struct vector_entry *e = &before.entries[i];
        if (e->stamp <= shift->after && !vector_covers(&n->history.vector, e->origin, e->stamp))
            CHECK(vector_advance(&n->history.merged, e->origin, e->stamp) == 0);
    }
    vector_close(&before);
    note_state(
        s, n, (struct past){.position = last_position(&n->disk.storage->current), .shift = *shift});
}

void pasts_void(struct sim_node *n)
{
    undo_from(n, 0);
}
