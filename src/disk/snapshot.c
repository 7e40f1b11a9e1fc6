/* Writes snapshots while the node accepts writes, and removes the files that they cover.
 *
 * Each snapshot begins with a new segment. Everything in older segments is in the store when the
 * walk begins, so the snapshot covers them. They are removed after the snapshot was synced and
 * renamed, the oldest first. So at any time, the rest can contain a delete without its record, but
 * never a record without its delete. */
#include "storage_internal.h"

#include "kv/base/check.h"
#include "kv/data/replica_log.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

void storage_snapshot_init(struct storage *s)
{
    dump_file_init(&s->snapshot.dump, s->disk, s->allocator);
}

void storage_snapshot_close(struct storage *s)
{
    dump_file_close(&s->snapshot.dump);
}

bool storage_snapshot_has_failed(const struct storage *s)
{
    return s->snapshot.retry_mono_ms != 0 || (s->snapshot.wanted && s->creation_mono_ms != 0);
}

int storage_snapshot(struct storage *s)
{
    struct storage_snapshot *p = &s->snapshot;
    bool failed_before = storage_snapshot_has_failed(s); /* if so, do not wait for the next try */
    if (p->dump.stage != DUMP_FILE_NONE || (p->wanted && !failed_before))
        return -EALREADY;
    p->wanted = true;
    p->retry_mono_ms = s->creation_mono_ms = 0;
    return 0;
}

/* If files were lost, clients cannot write before a snapshot succeeds. So the next try comes soon,
 * and only the first failure is logged. */
static void snapshot_abandon(struct storage *s, int error, struct moment now)
{
    struct storage_snapshot *p = &s->snapshot;
    bool lost = s->lost.stage != STORAGE_WHOLE;
    if (!lost || p->retry_mono_ms == 0)
        notice_add(&s->replica->notices, NOTICE_WARN, "disk: the snapshot failed: %s; %s",
                   s->disk->error_text(s->disk, error),
                   s->stopping ? "this was the last try"
                   : lost      ? "client writes are refused; trying again every second"
                               : "the journal goes on, the next try is in a minute");
    p->retry_mono_ms = now.mono_ms + (lost ? STORAGE_RETRY_MS : STORAGE_SNAPSHOT_RETRY_MS);
    p->wanted = !s->stopping;
    s->snapshots_failed++;
    dump_file_abandon(&p->dump);
}

/* --- writing a snapshot -------------------------------------------------------------------- */

static void snapshot_create(struct storage *s)
{
    struct storage_snapshot *p = &s->snapshot;
    struct segment_header header = {.kind = SEGMENT_SNAPSHOT,
                                    .number = p->number,
                                    .position = p->position,
                                    .created_ms = p->begun.wall_ms,
                                    .origin = s->replica->origin};
    char name[DISK_NAME_BYTES], temporary_name[DISK_NAME_BYTES];
    storage_file_name(STORAGE_SNAPSHOT, p->number, name);
    snprintf(temporary_name, sizeof temporary_name, "%.100s.tmp", name);
    p->commands = s->replica->counters.commands;
    p->journal_end = storage_end_of(&s->current);
    dump_file_create(&p->dump, s->replica, &header, name, temporary_name);
}

/* No snapshot while refilling: the node may have keys that were deleted elsewhere, and the next
 * start would trust the snapshot. */
static void snapshot_begin(struct storage *s, struct moment now)
{
    struct storage_snapshot *p = &s->snapshot;
    if (s->replica->refilling && s->stopping)
        p->wanted = false;
    if (!p->wanted || s->replica->refilling || now.mono_ms < p->retry_mono_ms ||
        s->write_error != 0 || storage_write(s, now) != 0)
        return;
    /* If the previous segment is not synced yet, the current one has just begun, and the snapshot
     * begins with it. Under high load, there may be no better moment. If files were lost, the current
     * segment is the first one that is there again. */
    bool begun = s->ended.file != nullptr || s->lost.stage == STORAGE_REWRITING;
    int error = begun ? 0 : storage_rotate(s);
    if (error == -EBUSY) {
        /* Wait for the next segment. A node that is stopping does not create one. */
        p->wanted = !s->stopping || s->next != nullptr || s->creation.busy;
        return;
    }
    CHECK(error != 0 || (s->current.file != nullptr && s->outbox->records == 0));
    if (error == 0)
        error = replica_note_log_again(s->replica);
    if (error != 0) {
        p->retry_mono_ms = now.mono_ms + STORAGE_SNAPSHOT_RETRY_MS;
        p->wanted = !s->stopping;
        return;
    }
    p->wanted = false;
    p->number = s->current.number;
    p->position = s->current.start;
    p->begun = now;
    p->begun_records = s->replica->changed_records;
    p->begun_lapses = storage_lapses(s);
    snapshot_create(s);
}

/* The walk has found halves of requests, and only the journal has the rest. So the journal must be synced before the
 * snapshot counts. */
static void await_journal(struct storage *s, struct moment now)
{
    int error = storage_write(s, now);
    if (error != 0)
        snapshot_abandon(s, error, now);
    else
        s->snapshot.journal_needed = storage_end_of(&s->current);
    storage_history_walked(s, now);
}

/* A start does not read covered segments, so it could not add them to the history. */
static bool history_lacks_covered(const struct storage *s)
{
    struct storage_file last = {.kind = STORAGE_JOURNAL, .number = s->snapshot.number - 1};
    storage_file_name(last.kind, last.number, last.name);
    return storage_history_awaits(s, &last);
}

static void publish_when_synced(struct storage *s, struct moment now)
{
    if (s->synced < s->snapshot.journal_needed) {
        storage_begin_sync(s, now);
        return;
    }
    if (history_lacks_covered(s) || storage_history_awaits_base(s))
        return;
    int objection = storage_history_objection(s, now);
    if (objection < 0)
        snapshot_abandon(s, objection, now);
    else if (objection != STORAGE_HISTORY_WAITS)
        dump_file_publish(&s->snapshot.dump);
}

/* Returns the approximate bytes for this step. */
static uint64_t step_bytes(struct storage *s, struct moment now)
{
    struct storage_snapshot *p = &s->snapshot;
    uint64_t commands = s->replica->counters.commands, end = storage_end_of(&s->current);
    uint64_t wanted = (end - p->journal_end) * STORAGE_SNAPSHOT_JOURNAL_TIMES;
    if (commands != p->commands || end != p->journal_end)
        p->served_mono_ms = now.mono_ms;
    p->commands = commands;
    p->journal_end = end;
    if (s->config.snapshot_step_bytes != 0)
        return s->config.snapshot_step_bytes;
    if (now.mono_ms - p->served_mono_ms >= STORAGE_SNAPSHOT_IDLE_MS)
        return STORAGE_SNAPSHOT_STEP_BYTES;
    if (wanted < STORAGE_SNAPSHOT_SERVING_BYTES)
        return STORAGE_SNAPSHOT_SERVING_BYTES;
    return wanted < STORAGE_SNAPSHOT_STEP_BYTES_MAX ? wanted : STORAGE_SNAPSHOT_STEP_BYTES_MAX;
}

/* Any slice can be the last. Its end mark tells a rewind from which position the journal has all that the walk has met.
 * await_journal() writes the waiting records next, unless a full segment puts its end before them. */
static int note_journal_needed(struct storage *s, struct moment now)
{
    bool may_rotate = s->outbox->records > 0 && s->current.bytes >= s->current.limit;
    int error = may_rotate ? storage_write(s, now) : 0;
    s->snapshot.dump.dump.journal_needed = storage_end_of(&s->current) + (s->outbox->records > 0);
    return error;
}

static void write_slice(struct storage *s, struct moment now)
{
    struct dump_file *dump = &s->snapshot.dump;
    uint64_t before = dump->bytes;
    if (!replica_take_store(s->replica))
        return;
    /* The first mark tells whether the clock was ahead. If the journal disagreed, no later mark might correct either.
     * After a crash, no mark repeats its vector, and a rewind would miss the end of a catch-up. */
    int error = dump->dump.begun ? 0 : storage_mark_before_snapshot(s, now);
    if (error == 0)
        error = note_journal_needed(s, now);
    if (error == 0)
        error = dump_file_write(dump, step_bytes(s, now));
    s->bytes_written += dump->bytes - before;
    if (error != 0)
        snapshot_abandon(s, error, now);
    else if (dump->stage == DUMP_FILE_WRITTEN)
        await_journal(s, now);
    if (dump->stage == DUMP_FILE_WRITTEN)
        publish_when_synced(s, now);
}

static void snapshot_published(struct storage *s, struct moment now)
{
    struct storage_snapshot *p = &s->snapshot;
    CHECK(s->synced >= p->journal_needed); /* the snapshot relies on it: see await_journal() */
    s->snapshots++;
    p->retry_mono_ms = 0;
    p->last_saved_ms = p->begun.wall_ms;
    p->saved_records = p->begun_records;
    p->saved_lapses = p->begun_lapses;
    p->last_bytes = p->dump.bytes;
    p->last_ms = now.mono_ms - p->begun.mono_ms;
    if (!storage_add_file(s, STORAGE_SNAPSHOT, p->number, p->dump.bytes))
        notice_add(&s->replica->notices, NOTICE_WARN,
                   "out of memory: the next start removes old files");
    notice_add(&s->replica->notices, NOTICE_INFO,
               "disk: snapshot of %" PRIu64 " records, %" PRIu64 " bytes, in %" PRIu64 " ms",
               p->dump.dump.records, p->dump.bytes, p->last_ms);
    p->cleaning = true;
    storage_history_published(s, now);
    if (s->lost.stage == STORAGE_REWRITING) {
        s->lost.stage = STORAGE_WHOLE;
        p->wanted = false; /* a stop has requested it, too */
        /* Replies may wait for a sync of what was lost. The next write of the journal ends this
         * error, and its sync makes everything durable. */
        storage_set_error(s, s->stopping ? 0 : -ESTALE, now);
    }
}

/* --- removing covered files ---------------------------------------------------------------- */

/* Returns the next file to remove, or NULL: segments before snapshots, and older files first. */
static struct storage_file *next_covered(const struct storage *s)
{
    size_t count;
    struct storage_file *files = storage_files(s, &count), *found = nullptr;
    for (size_t i = 0; i < count; i++) {
        struct storage_file *f = &files[i];
        if (f->number >= s->snapshot.number)
            continue;
        if (found == nullptr || (f->kind == STORAGE_JOURNAL && found->kind == STORAGE_SNAPSHOT) ||
            (f->kind == found->kind && f->number < found->number))
            found = f;
    }
    return found;
}

/* The previous segment must not be removed before its sync has ended. */
static bool may_clean(const struct storage *s)
{
    const struct storage_file *f = next_covered(s);
    bool synced = f == nullptr || f->kind != STORAGE_JOURNAL || s->ended.file == nullptr ||
                  f->number != s->ended.number;
    return !s->removal.busy && synced && (f == nullptr || !storage_history_awaits(s, f));
}

static void snapshot_clean(struct storage *s)
{
    char aside[DISK_NAME_BYTES];
    struct storage_file *f = next_covered(s);
    if (!may_clean(s))
        return;
    if (f == nullptr) {
        s->snapshot.cleaning = false;
        return;
    }
    CHECK(f->kind == STORAGE_SNAPSHOT || f->number < s->current.number); /* it is not in use */
    if (f->damaged) {
        snprintf(aside, sizeof aside, "%.100s.damaged", f->name);
        disk_begin(s->disk, &s->removal, DISK_RENAME, f->name, aside);
    } else {
        disk_begin(s->disk, &s->removal, DISK_REMOVE, f->name, nullptr);
    }
    /* Forget the file even if this fails: the next start tries again. */
    size_t count;
    struct storage_file *files = storage_files(s, &count);
    size_t after = count - (size_t)(f - files) - 1;
    memmove(f, f + 1, after * sizeof *f);
    buffer_truncate(&s->files, (count - 1) * sizeof *f);
}

static void snapshot_removed(struct storage *s, int status)
{
    if (status != 0)
        notice_add(&s->replica->notices, NOTICE_WARN,
                   "disk: cannot remove %s: %s; the next start tries again", s->removal.name,
                   s->disk->error_text(s->disk, status));
}

/* --- called by storage.c ------------------------------------------------------------------- */

bool storage_snapshot_done(struct storage *s, struct disk_request *r, int status, struct moment now)
{
    struct storage_snapshot *p = &s->snapshot;
    if (r == &s->removal) {
        snapshot_removed(s, status);
        return true;
    }
    if (r != &p->dump.request)
        return false;
    bool publishing = p->dump.stage == DUMP_FILE_PUBLISHING;
    int error = dump_file_done(&p->dump, status);
    if (error != 0)
        snapshot_abandon(s, error, now);
    else if (publishing)
        snapshot_published(s, now);
    return true;
}

static bool snapshot_is_due(struct storage *s, struct moment now)
{
    struct storage_snapshot *p = &s->snapshot;
    uint64_t journal = storage_journal_bytes(s);
    /* Snapshots count, too, because the next one needs space in addition to all files. */
    uint64_t all = journal + storage_snapshot_bytes(s);
    uint64_t live = store_live_bytes(s->replica->store);
    return p->dump.stage == DUMP_FILE_NONE && !p->cleaning && !p->wanted && !s->stopping &&
           s->error == 0 && now.mono_ms >= p->retry_mono_ms && journal > s->config.snapshot_bytes &&
           all > live / 100 * s->config.snapshot_percent && !storage_history_defers_snapshot(s);
}

/* The entry of a large request often makes a snapshot due. Before its commit, the snapshot would write the entry to the journal
 * again, and roll the request back. */
void storage_snapshot_tick(struct storage *s, struct moment now)
{
    struct storage_snapshot *p = &s->snapshot;
    uint64_t due_ms = p->due_mono_ms != 0 ? p->due_mono_ms : now.mono_ms;
    p->looked = storage_end_of(&s->current);
    p->due_mono_ms = 0;
    if (!snapshot_is_due(s, now))
        return;
    if (now.mono_ms - due_ms < replica_patience_ms(s->replica))
        p->due_mono_ms = due_ms;
    else
        p->wanted = true;
}

/* The walk waits for a paused request. A node that stops does not. */
static void snapshot_wait(struct storage *s)
{
    struct storage_snapshot *p = &s->snapshot;
    p->wanted = p->wanted && !s->stopping;
    if (s->stopping && p->dump.stage == DUMP_FILE_WRITING)
        dump_file_abandon(&p->dump);
}

void storage_snapshot_step(struct storage *s, struct moment now)
{
    struct storage_snapshot *p = &s->snapshot;
    if (replica_is_paused(s->replica) && p->dump.stage != DUMP_FILE_WRITTEN && !p->cleaning) {
        snapshot_wait(s);
    } else if (p->dump.stage == DUMP_FILE_WRITING) {
        write_slice(s, now);
    } else if (p->dump.stage == DUMP_FILE_WRITTEN) {
        publish_when_synced(s, now);
    } else if (p->cleaning) {
        snapshot_clean(s);
    } else if (p->dump.stage == DUMP_FILE_NONE) {
        /* Only a tick begins to wait for a large request: here, `now` can be from before it. */
        if (storage_end_of(&s->current) - p->looked >= STORAGE_SNAPSHOT_LOOK_BYTES &&
            replica_patience_ms(s->replica) == 0)
            storage_snapshot_tick(s, now);
        snapshot_begin(s, now);
    }
}

bool storage_snapshot_is_busy(const struct storage *s)
{
    return s->snapshot.dump.stage == DUMP_FILE_WRITING || (s->snapshot.cleaning && may_clean(s));
}
