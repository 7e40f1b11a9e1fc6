/* Reads one file of the data directory: its entries, its end, and what follows damage. */
#include "format3.h"
#include "storage_internal.h"

#include "kv/base/check.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica_log.h"
#include "kv/data/setup_records.h"
#include "kv/data/shift.h"
#include "kv/disk/journal_gap.h"

#include <errno.h>

#define CUT_SHORT "an entry that is cut short, or missing"

/* Freed with each drop. Otherwise all collections that have ended in the journal would be in memory at once. */
#define FREE_PAGES 256u

/* A larger batch is read twice: to find its mark, and to merge it. A node that had room to write it must have room to start. */
#define BATCH_KEPT_BYTES (2u << 20)

/* --- files --------------------------------------------------------------------------------- */

static void forget_batch(struct recovery *r)
{
    buffer_close(&r->batch);
    r->batch_bytes = r->batch_records = r->marked_offset = 0;
}

void recovery_close_file(struct storage *s)
{
    struct recovery *r = &s->recovery;
    storage_close_file(s, &r->file);
    buffer_close(&r->in);
    forget_batch(r);
    buffer_close(&r->entry);
}

static void next_file(struct storage *s)
{
    recovery_close_file(s);
    s->recovery.index++;
    s->recovery.stage = RECOVERY_OPEN;
}

/* --- damage -------------------------------------------------------------------------------- */

static uint64_t position_at(const struct recovery *r, uint64_t offset)
{
    return r->header.kind == SEGMENT_JOURNAL ? r->header.position + offset : offset;
}

/* After the first damage, this pass merges no more records. In a snapshot, the damage is no torn
 * tail, because a snapshot is synced before it gets its name. */
void recovery_note_damage(struct storage *s, uint64_t offset, uint64_t position, const char *what)
{
    struct recovery *r = &s->recovery;
    struct storage_file *f = recovery_file(s, r->index);
    f->damaged = true;
    if (r->pass == RECOVERY_LOAD) {
        r->damaged = true;
        r->damaged_index = r->index;
        r->damaged_offset = offset;
        r->damaged_position = position;
        r->damaged_batch_bytes = r->batch_bytes;
        forget_batch(r);
        r->damage = what;
        r->pass = RECOVERY_SURVEY;
        if (f->kind == STORAGE_SNAPSHOT)
            r->synced = UINT64_MAX;
    }
}

static void search_on(struct storage *s, const char *what)
{
    struct recovery *r = &s->recovery;
    recovery_note_damage(s, r->offset, position_at(r, r->offset), what);
    if (buffer_size(&r->in) > 0)
        recovery_consume(r, 1);
    r->stage = RECOVERY_SEARCH;
}

/* --- reading ------------------------------------------------------------------------------- */

void recovery_consume(struct recovery *r, size_t size)
{
    buffer_consume(&r->in, size);
    r->offset += size;
}

int recovery_fetch(struct storage *s, uint64_t wanted)
{
    struct recovery *r = &s->recovery;
    CHECK(r->file != nullptr);
    while (buffer_size(&r->in) < wanted) {
        size_t missing = (size_t)(wanted - buffer_size(&r->in));
        size_t size = missing > STORAGE_READ_BYTES ? missing : STORAGE_READ_BYTES;
        uint8_t *at = buffer_reserve(&r->in, size);
        if (at == nullptr)
            return recovery_out_of_memory(s);
        int64_t got = s->disk->read(s->disk, r->file, r->offset + buffer_size(&r->in), at, size);
        if (got < 0)
            return recovery_give_up(s, (int)got, "reading", recovery_file(s, r->index)->name);
        if (got == 0)
            return 0;
        buffer_added(&r->in, (size_t)got);
        r->bytes_read += (uint64_t)got;
    }
    return 1;
}

/* Decodes the entry at the front of r->in, and reads more if necessary. Returns its size, 0 if the
 * file ends before the entry, -EBADMSG, or another error, which prevents the start. */
static int64_t next_entry(struct storage *s, struct segment_entry *e)
{
    struct recovery *r = &s->recovery;
    for (;;) {
        struct bytes in = buffer_bytes(&r->in);
        int64_t size = segment_entry_decode(e, in);
        if (size != 0)
            return size;
        int64_t claims = segment_entry_claims(in);
        uint64_t wanted = claims > 0 ? (uint64_t)claims : RECORD_HEADER_BYTES;
        if (claims == 0 && in.size >= RECORD_HEADER_BYTES)
            return -EBADMSG;
        if (r->offset + wanted > r->file_bytes)
            wanted = r->file_bytes - r->offset; /* the entry is cut off */
        if (wanted <= in.size)
            return 0;
        int got = recovery_fetch(s, wanted);
        if (got < 0)
            return got;
        if (got == 0)
            return 0;
    }
}

/* --- entries ------------------------------------------------------------------------------- */

int recovery_note_witness(struct recovery *r, uint64_t origin)
{
    int error = vector_advance(&r->before_damage, origin, 1); /* any stamp will do */
    return error == -ENOSPC ? 0 : error; /* a full vector has enough of them */
}

/* If the snapshot has the flush already, the replay deletes nothing, and the size stays unknown. */
static void note_replayed_flush(struct storage *s, const struct record *rec)
{
    if (s->flushed_number != s->recovery.header.number)
        s->flushed_size = 1;
    if (rec->stamp <= store_flushed(s->replica->store, rec->database))
        s->flushed_size = 0;
    s->flushed_number = s->recovery.header.number;
}

static int merge_record(void *storage, const struct record *rec)
{
    struct storage *s = storage;
    struct recovery *r = &s->recovery;
    if (rec->origin == REPLICA_NOTE_ORIGIN)
        return replica_restore_note(s->replica, rec, &r->entry, merge_record, s);
    r->records++;
    if (rec->flush && r->header.kind == SEGMENT_JOURNAL)
        note_replayed_flush(s, rec);
    if (record_is_backup_users(rec) && rec->value.size > 0)
        notice_add(&s->replica->notices, NOTICE_WARN,
                   "a start from this backup leaves out its stored users; to get them, run "
                   "simple-kv restore on an empty cluster instead");
    if (record_is_backup_slots(rec) || record_is_backup_setup(rec) || record_is_backup_users(rec))
        return 0;
    if (r->pass == RECOVERY_SALVAGE && rec->origin != r->salvaged_origin) {
        r->salvaged_origin = rec->origin;
        if (recovery_note_witness(r, rec->origin) != 0)
            return -ENOMEM;
    }
    outbox_note(s->outbox, rec->stamp);
    r->version = r->header.version;
    int error = r->version == 3 ? format3_make_way(s, rec) : 0;
    if (error == 0)
        error = replica_restore_record(s->replica, rec);
    if (rec->flush && r->header.kind != SEGMENT_JOURNAL)
        store_keep_flushed_bytes(s->replica->store, rec->database);
    /* A tool may share its memory limit with a node. */
    if ((rec->drop || s->config.read_only) && store_has_removed(s->replica->store))
        store_free_removed(s->replica->store, FREE_PAGES);
    return error;
}

static int merge_batch(struct storage *s)
{
    struct buffer *batch = &s->recovery.batch;
    struct bytes keys[STORE_PREFETCH_MAX];
    struct record rec;
    int error = 0;
    for (size_t ahead = 0; buffer_size(batch) > 0 && error == 0; ahead--) {
        if (ahead == 0) {
            ahead = record_keys(buffer_bytes(batch), keys, STORE_PREFETCH_MAX);
            store_prefetch(s->replica->store, 0, keys, nullptr, ahead);
        }
        int64_t size = record_read(&rec, buffer_bytes(batch));
        error = merge_record(s, &rec);
        buffer_consume(batch, (size_t)size);
    }
    return error;
}

/* The keys of an imported backup are not in the order of the store, so each would wait for a cache miss. Their
 * checksums are not verified yet, which a prefetch does not need. */
static void prefetch_ahead_in_backup(const struct storage *s, uint8_t database)
{
    struct bytes keys[STORE_PREFETCH_MAX], rest = buffer_bytes(&s->recovery.in);
    size_t count = 0;
    while (count < STORE_PREFETCH_MAX && rest.size >= RECORD_HEADER_BYTES &&
           rest.data[RECORD_AT_FLAGS] < RECORD_DROP) {
        int64_t size = segment_entry_claims(rest);
        if (size <= 0 || (uint64_t)size > rest.size)
            break;
        keys[count++] = record_key_at(rest.data);
        rest = bytes_after(rest, (size_t)size);
    }
    store_prefetch(s->replica->store, database, keys, nullptr, count);
}

/* A note of the log has intact records in its value, and their entry may never have been committed. */
static bool may_be_uncommitted(const struct recovery *r, const struct record *rec)
{
    return r->may_be_in_note && r->header.kind == SEGMENT_JOURNAL &&
           rec->origin != REPLICA_NOTE_ORIGIN && oplog_is_term(rec->origin);
}

static int add_to_batch(struct storage *s, const struct record *rec, size_t size)
{
    struct recovery *r = &s->recovery;
    r->batch_bytes += size;
    r->batch_records++;
    if (r->offset < r->marked_offset)
        return merge_record(s, rec);
    if (r->batch_bytes <= BATCH_KEPT_BYTES)
        buffer_append(&r->batch, bytes_of(buffer_bytes(&r->in).data, size));
    return 0;
}

/* Call it at the mark of a batch that was too large to keep. */
static void read_batch_again(struct recovery *r)
{
    uint64_t mark = r->offset;
    r->bytes_read -= r->batch_bytes + buffer_size(&r->in);
    r->offset -= r->batch_bytes;
    r->file_records -= r->batch_records;
    buffer_consume(&r->in, buffer_size(&r->in));
    forget_batch(r);
    r->marked_offset = mark;
}

/* A record of the journal waits for the mark that ends its batch. */
static int recovery_read_take_record(struct storage *s, const struct record *rec, size_t size)
{
    struct recovery *r = &s->recovery;
    int error = 0;
    if (r->header.kind == SEGMENT_BACKUP && r->pass == RECOVERY_LOAD &&
        r->file_records % STORE_PREFETCH_MAX == 0)
        prefetch_ahead_in_backup(s, rec->database);
    r->file_records++;
    if (r->pass == RECOVERY_LOAD && r->header.kind == SEGMENT_JOURNAL)
        error = add_to_batch(s, rec, size);
    else if (r->pass != RECOVERY_SURVEY && !may_be_uncommitted(r, rec))
        error = merge_record(s, rec);
    return error == 0 && !buffer_failed(&r->batch) ? 0 : recovery_out_of_memory(s);
}

static int take_vectors(struct storage *s, const struct mark *m)
{
    struct recovery *r = &s->recovery;
    int error = mark_vectors(m, &r->scratch_vector, &r->scratch_dropped);
    if (error == 0)
        error = vector_merge(&r->dropped_all, &r->scratch_dropped);
    bool trusted = r->pass == RECOVERY_LOAD;
    if (error == 0 && trusted)
        error = vector_merge(&r->vector, &r->scratch_vector);
    if (error == 0 && trusted)
        error = vector_merge(&r->dropped, &r->scratch_dropped);
    for (uint32_t i = 0; error == 0 && i < r->scratch_vector.count; i++) {
        uint64_t stamp = r->scratch_vector.entries[i].stamp;
        r->stamp_max = stamp > r->stamp_max ? stamp : r->stamp_max;
    }
    if (error == 0 && r->unconfirmed_stamp < m->unconfirmed_stamp)
        r->unconfirmed_stamp = m->unconfirmed_stamp;
    return error;
}

/* Continues with the next file. offset: where the entries end. */
static void end_file(struct storage *s, uint64_t offset)
{
    struct recovery *r = &s->recovery;
    struct storage_file *f = recovery_file(s, r->index);
    f->bytes = offset;
    f->padded = r->file_bytes > offset;
    if (f->kind == STORAGE_JOURNAL && r->pass == RECOVERY_LOAD) {
        r->expected = r->header.position + offset;
        /* Frees unused preallocated space, which would otherwise add up with every start. A failure
         * only wastes this space. */
        if (!s->config.read_only && f->padded)
            f->padded = s->disk->truncate(s->disk, r->file, offset) != 0;
    }
    next_file(s);
}

/* Moves the restored stamps, as a node up to 0.7.0 did when it wrote this mark. */
static int shift_restored(struct storage *s, const struct stamp_shift *shift)
{
    struct recovery *r = &s->recovery;
    struct replica *replica = s->replica;
    shift_vector(&r->vector, shift);
    int error = shift_dropped(&r->dropped, shift);
    if (error == 0)
        error = shift_dropped(&r->dropped_all, shift);
    if (error == 0)
        error = store_reserve_shift(replica->store, shift);
    if (error != 0)
        return error;
    store_shift(replica->store, shift);
    r->unconfirmed_stamp = stamp_shifted(shift, r->unconfirmed_stamp);
    r->stamp_max = stamp_shifted(shift, r->stamp_max);
    /* Up to 0.6.0, a shift also moved records of the log. */
    replica->log.newest_record = stamp_shifted(shift, replica->log.newest_record);
    s->outbox->unlisted_stamp = stamp_shifted(shift, s->outbox->unlisted_stamp);
    replica->clock.stamps.last = stamp_shifted(shift, replica->clock.stamps.last);
    return 0;
}

static int recovery_read_take_shift(struct storage *s, const struct mark *m)
{
    struct recovery *r = &s->recovery;
    bool done = m->type == MARK_SHIFT && m->shift.origin != 0;
    if (r->pass == RECOVERY_SURVEY || mark_ends(m->type) || m->type == MARK_CHANGES)
        return 0;
    r->ahead = done || m->skew == MARK_SKEW_FOUND ? (struct stamp_shift){} : m->shift;
    clock_note_mark(&s->replica->clock, &m->shift);
    return done ? shift_restored(s, &m->shift) : 0;
}

static int recovery_read_take_mark(struct storage *s, const struct mark *m, size_t size)
{
    struct recovery *r = &s->recovery;
    bool fits = m->position == position_at(r, r->offset);
    r->may_be_in_note = r->may_be_in_note && !fits;
    /* A snapshot gets its name only when the journal is synced up to the position in its end mark. */
    if (r->header.kind != SEGMENT_BACKUP && fits && r->synced < m->synced &&
        !journal_gap_is_found(r))
        r->synced = m->synced;
    if (r->pass == RECOVERY_LOAD && !fits) {
        search_on(s, "a mark of another place");
        return 0;
    }
    if (r->pass == RECOVERY_LOAD && m->records != r->file_records) {
        search_on(s, "records are missing");
        return 0;
    }
    if (r->batch_bytes > BATCH_KEPT_BYTES && r->offset > r->marked_offset) {
        read_batch_again(r);
        return 0;
    }
    r->batch_bytes = r->batch_records = 0;
    int error = merge_batch(s);
    if (error == 0 && fits)
        error = recovery_read_take_shift(s, m);
    if (error == 0 && fits)
        error = take_vectors(s, m);
    if (error == -EBADMSG) {
        search_on(s, "a malformed mark");
        return 0;
    }
    if (error != 0)
        return recovery_out_of_memory(s);
    recovery_consume(r, size);
    if (mark_ends(m->type) && fits) {
        r->share_run = m->type == MARK_STOP ? r->header.share_run : 0;
        end_file(s, r->offset);
    }
    return 0;
}

/* Called if no entry follows. Only a segment may end without an end mark. */
static int at_end(struct storage *s)
{
    struct recovery *r = &s->recovery;
    if (r->header.kind != SEGMENT_JOURNAL) {
        search_on(s, "the file ends before its end mark");
        return 0;
    }
    if (r->batch_bytes > 0)
        recovery_note_damage(s, r->offset, position_at(r, r->offset),
                             journal_gap_in_entries(s, CUT_SHORT));
    recovery_expect_zeros(r);
    return 0;
}

/* If unused space follows, a tool may have copied the entry while the node was writing it. */
static int at_damaged_entry(struct storage *s)
{
    struct recovery *r = &s->recovery;
    const char *what = "a damaged entry";
    const int64_t size = segment_entry_claims(buffer_bytes(&r->in));
    int got = 0;
    if (s->disk->may_have_gap && size > 0)
        got = recovery_fetch(s, (uint64_t)size + RECORD_HEADER_BYTES);
    if (got < 0)
        return got;
    if (got > 0 && bytes_are_zero(bytes_of(buffer_bytes(&r->in).data + size, RECORD_HEADER_BYTES)))
        what = journal_gap_in_entries(s, what);
    search_on(s, what);
    return 0;
}

int recovery_read_entries(struct storage *s)
{
    struct recovery *r = &s->recovery;
    uint64_t until = r->offset + STORAGE_RECOVER_STEP_BYTES;
    uint64_t records_until = r->file_records + 2 * DUMP_SLICE_ENTRIES;
    while (r->stage == RECOVERY_ENTRIES && r->offset < until && r->file_records < records_until) {
        struct segment_entry e;
        int error = 0;
        int64_t size = next_entry(s, &e);
        if (size == -EBADMSG) {
            error = at_damaged_entry(s);
        } else if (size < 0) {
            return (int)size;
        } else if (size == 0 || e.kind == ENTRY_ZEROS) {
            error = at_end(s);
        } else if (e.kind == ENTRY_MARK) {
            error = recovery_read_take_mark(s, &e.mark, (size_t)size);
        } else {
            error = recovery_read_take_record(s, &e.record, (size_t)size);
            recovery_consume(r, (size_t)size);
        }
        if (error != 0)
            return error;
    }
    return 1;
}

static void something_follows(struct storage *s, uint64_t end)
{
    struct recovery *r = &s->recovery;
    if (r->suspected == nullptr)
        recovery_note_damage(s, end, position_at(r, end), journal_gap_in_entries(s, CUT_SHORT));
    else
        recovery_note_damage(s, 0, r->expected, r->suspected);
    r->suspected = nullptr; /* the segment was used */
    r->stage = RECOVERY_SEARCH;
}

void recovery_expect_zeros(struct recovery *r)
{
    r->entries_end = r->offset;
    r->stage = RECOVERY_ZEROS;
}

/* Only zeros may follow the entries of a segment: unused preallocated space. Anything else means
 * that an entry is missing or cut short. */
int recovery_read_zeros(struct storage *s)
{
    struct recovery *r = &s->recovery;
    struct bytes in = buffer_bytes(&r->in);
    if (!bytes_are_zero(in)) {
        something_follows(s, r->entries_end);
        return 1;
    }
    recovery_consume(r, in.size);
    int got = r->offset < r->file_bytes ? recovery_fetch(s, 1) : 0;
    if (got != 0)
        return got;
    if (r->suspected != nullptr) {
        recovery_file(s, r->index)->unused = true;
        next_file(s);
    } else {
        end_file(s, r->entries_end);
    }
    return 1;
}

/* Tries one offset after another until an intact entry begins there. */
int recovery_search(struct storage *s)
{
    struct recovery *r = &s->recovery;
    for (uint32_t tried = 0; tried < STORAGE_RECOVER_STEP_BYTES / 16; tried++) {
        struct segment_entry e;
        if (r->offset >= r->file_bytes) {
            recovery_file(s, r->index)->bytes = r->file_bytes;
            next_file(s);
            return 1;
        }
        int got = recovery_fetch(s, 1);
        if (got < 0)
            return got;
        if (got == 0) {
            r->file_bytes = r->offset; /* it was truncated meanwhile */
            continue;
        }
        int64_t size = next_entry(s, &e);
        if (size < 0 && size != -EBADMSG)
            return (int)size;
        /* A mark counts only at its own position, because a value can contain the same bytes. */
        bool entry =
            size > 0 && (e.kind == ENTRY_RECORD ||
                         (e.kind == ENTRY_MARK && e.mark.position == position_at(r, r->offset)));
        if (entry) {
            r->may_be_in_note = true;
            r->stage = RECOVERY_ENTRIES;
            return 1;
        }
        recovery_consume(r, 1);
    }
    return 1;
}
