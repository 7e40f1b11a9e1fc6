/* Notes the states of a node. */
#include "pasts.h"

#include "checker.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica_log.h"
#include "kv/data/restore_entry.h"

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

/* A copy that leaves its cluster begins with what it has, even in the middle of a catch-up: no peer will bring the rest. */
static uint64_t pasts_forked(const struct vector *v)
{
    uint64_t stamp = 0;
    for (uint32_t i = 0; i < v->count; i++) {
        if (restore_is_entry(&v->entries[i]))
            stamp = stamp_of_wall(v->entries[i].origin & RESTORE_TIME_MASK);
    }
    return stamp;
}

void pasts_read(struct replica *r, struct past *p, struct buffer *records)
{
    struct store_cursor c;
    struct record rec;
    const uint64_t forked = pasts_forked(&r->vector);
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
            if (!vector_covers(&r->vector, rec.origin, rec.stamp)) {
                p->is_settled = false;
                p->is_covered = p->is_covered && rec.stamp <= forked;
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
    d->dials = (struct memory_dials){};
    struct replica other = {};
    CHECK(replica_init(&other, &n->config, &s->plain, sim_now(s, n)) == 0);
    struct storage *storage = storage_new(&other, &d->disk, &config);
    CHECK(storage != nullptr);
    while (storage_recover(storage, sim_now(s, n)) > 0) {
    }
    pasts_read(&other, p, records);
    storage_free(storage);
    replica_close(&other);
    d->disk = disk;
    d->dials = dials;
}

static void note_state(struct sim *s, struct sim_node *n, struct past p)
{
    struct replica *r = &n->node->replica;
    struct vector *merged = &n->history.merged;
    struct buffer records;
    buffer_init(&records, &s->plain);
    if (replica_is_paused(r) || r->log.is_open)
        read_from_disk(s, n, &p, &records);
    else
        pasts_read(r, &p, &records);
    for (uint32_t i = 0; i < r->outbox.appended.count; i++) {
        const struct vector_entry *e = &r->outbox.appended.entries[i];
        CHECK(e->origin == REPLICA_NOTE_ORIGIN || vector_advance(merged, e->origin, e->stamp) == 0);
    }
    p.wall_ms = sim_now(s, n).wall_ms + r->clock.skew_ms;
    p.skew_ms = r->clock.skew_ms;
    p.expired_ms = checker_latest_ms(s);
    p.sum = pasts_sum(&records, p.expired_ms);
    p.seen = stamp_greater(r->clock.stamps.last, p.written);
    for (uint32_t i = 0; i < r->vector.count; i++)
        p.seen = stamp_greater(p.seen, r->vector.entries[i].stamp);
    p.is_settled = p.is_settled && !r->refilling && vector_covers_vector(&r->vector, merged);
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

/* The first mark of a snapshot can have a newer vector than the journal. */
static void note_snapshot(struct sim_node *n)
{
    size_t count;
    note_state(n->history.sim, n,
               (struct past){.position = last_position(&n->disk.storage->current)});
    struct past *all = pasts_of(n, &count);
    all[count - 1].is_settled = false;
    /* The header has this time, and the clock may have gone back since. */
    all[count - 1].wall_ms =
        stamp_greater(all[count - 1].wall_ms, n->disk.storage->snapshot.begun.wall_ms);
}

/* Keys expire without a batch. So the walk of a snapshot can lack one that the last state still had. */
static void note_end_of_walk(struct sim_node *n)
{
    struct replica *r = &n->node->replica;
    struct past unused = {};
    struct buffer records;
    size_t count;
    struct past *all = pasts_of(n, &count);
    while (count > 0 && !all[count - 1].is_owed)
        count--;
    if (count == 0 || r->outbox.records > 0) /* their batch follows at once */
        return;
    buffer_init(&records, &n->history.sim->plain);
    pasts_read(r, &unused, &records);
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
    vector_init(&n->history.merged, &s->plain);
    n->history.sim = s;
    n->history.write = n->disk.memory.disk.write;
    n->disk.memory.disk.write = write_and_note;
}

void pasts_close(struct sim_node *n)
{
    buffer_close(&n->history.pasts);
    vector_close(&n->history.merged);
}

void pasts_started(struct sim *s, struct sim_node *n)
{
    const struct storage_segment *current = &n->disk.storage->current;
    undo_from(n, current->start + (current->file == nullptr ? current->bytes : 0));
    note_state(s, n, (struct past){.position = last_position(current)});
}

void pasts_void(struct sim_node *n)
{
    undo_from(n, 0);
}
