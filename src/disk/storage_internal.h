/* Functions shared by the files of the storage. */
#ifndef KV_DISK_STORAGE_INTERNAL_H
#define KV_DISK_STORAGE_INTERNAL_H

#include "kv/data/replica.h"
#include "kv/disk/storage.h"

/* A start on a full disk may not have claimed the directory yet. */
static inline bool storage_may_change_files(const struct storage *s)
{
    return s->recovery.stage == RECOVERY_DONE && !s->fatal &&
           (s->recovery.tidied || s->current.file != nullptr);
}

/* files.c */
/* Closes *f and sets it to NULL. *f may be NULL already. */
void storage_close_file(struct storage *s, struct disk_file **f);
/* Like disk_write_all(), but also counts the bytes for INFO. */
[[nodiscard]] int storage_write_all(struct storage *s, struct disk_file *f, uint64_t offset,
                                    struct bytes bytes);
/* True if a request is running. */
bool storage_has_requests(const struct storage *s);
/* Returns all known files, oldest first in each kind. Borrowed until the list changes. */
struct storage_file *storage_files(const struct storage *s, size_t *count);
/* False if out of memory. */
[[nodiscard]] bool storage_add_file(struct storage *s, enum storage_file_kind kind, uint64_t number,
                                    uint64_t bytes);
/* Return an error that prevents the start, and set s->reason. */
int recovery_give_up(struct storage *s, int error, const char *doing, const char *name);
int recovery_out_of_memory(struct storage *s);
int recovery_refuse_version(struct storage *s, const char *name);
/* Returns the file at this index in s->files, or NULL. */
struct storage_file *recovery_file(const struct storage *s, uint32_t index);
/* Fills s->files. Returns 0, or an error that prevents the start. */
[[nodiscard]] int recovery_list(struct storage *s);
/* True if the node starts from this backup, which still has its own name. */
bool recovery_is_backup(const struct storage_file *f);
/* Gives this backup, if there is one, the name of a snapshot, and notes the restore in the vector. Returns 0, or an error
 * that prevents the start. */
[[nodiscard]] int recovery_keep_backup(struct storage *s);
/* True if the name is that of an unfinished snapshot, list of members or file of set_aside.h. */
bool recovery_is_unfinished(const char *name);
/* Notes that a peer which has heard of this origin can repair the damage. Returns 0 or -ENOMEM. */
[[nodiscard]] int recovery_note_witness(struct recovery *r, uint64_t origin);

/* Returns the position after the last byte written. */
static inline uint64_t storage_end_of(const struct storage_segment *segment)
{
    return segment->start + segment->bytes;
}

/* journal.c */
/* Starts creating a segment ahead of its use, unless one is ready or being created. */
void storage_create_segment(struct storage *s, uint64_t number);
/* Creates the next segment ahead if it will be needed soon. */
void storage_create_ahead(struct storage *s, struct moment now);
void storage_segment_created(struct storage *s, int status, struct moment now);
/* Ends the current segment, if there is one, and begins the one created ahead. Returns 0, -EBUSY if
 * the new one does not exist yet or the last one is not synced, or another error. */
[[nodiscard]] int storage_rotate(struct storage *s);
/* Ends the current segment before it is full. Call it in each tick until the next one has begun. */
void storage_end_early(struct storage *s);
/* For outbox.write. */
[[nodiscard]] bool storage_write_loan(void *storage);
/* Starts syncing the journal, unless a sync is running or not needed, or there is no memory. */
void storage_begin_sync(struct storage *s, struct moment now);
void storage_sync_done(struct storage *s, int status, struct moment now);
/* Call after a failed sync. Sets s->fatal and s->reason: the process must exit. */
void storage_fail_for_good(struct storage *s, int status);
/* Notes if the disk accepts writes. error: of the last write; 0 = it succeeded. Client writes are
 * also refused while lost files are being written again. */
void storage_set_error(struct storage *s, int error, struct moment now);
/* Like storage_set_error(), but also logs a change. */
void storage_note_outcome(struct storage *s, int error, struct moment now);
/* True if the last write succeeded, or it is time to try again. */
bool storage_may_try(struct storage *s, struct moment now);
void storage_journal_tick(struct storage *s, struct moment now);
void storage_journal_step(struct storage *s, struct moment now);
/* Writes a mark at once if the last one is wrong about whether the clock was ahead, or lacks the end of a catch-up. Returns 0, or
 * an error if it is still wrong about the clock. */
[[nodiscard]] int storage_mark_before_snapshot(struct storage *s, struct moment now);
/* Writes the last mark of a clean stop as soon as everything else is done. */
void storage_mark_stop(struct storage *s, struct moment now);

/* --- hung_sync.c --- */

/* Sets replica.sync_hangs if the running sync has taken too long. */
void storage_watch_sync(struct storage *s, struct moment now);
/* Call when a sync has succeeded. */
void storage_end_hang(struct storage *s, struct moment now);

/* snapshot.c */
void storage_snapshot_init(struct storage *s);
void storage_snapshot_close(struct storage *s);
void storage_snapshot_tick(struct storage *s, struct moment now);
void storage_snapshot_step(struct storage *s, struct moment now);
/* Counts what has left the store without a write: expired keys and fields, and dropped tombstones. */
static inline uint64_t storage_lapses(const struct storage *s)
{
    const struct counters *c = &s->replica->counters;
    return c->expired + c->expired_fields + c->tombstones_dropped;
}
bool storage_snapshot_is_busy(const struct storage *s);
/* Handles the end of a request. False if it belongs to another part. */
bool storage_snapshot_done(struct storage *s, struct disk_request *r, int status,
                           struct moment now);

/* bypass_file.c */
/* Fills in replica.bypass_keeper. */
void storage_bypass_read(struct storage *s);

/* members_file.c */
void storage_members_tick(struct storage *s, struct moment now);
/* Handles the end of a request. False if it belongs to another part. */
bool storage_members_done(struct storage *s, struct disk_request *r, int status, struct moment now);

/* True if the file names a member. It may have only settings. */
bool storage_members_has_any(const struct storage *s);
/* Makes the next tick write the list again. */
void storage_members_write_again(struct storage *s);

/* lost.c */
void storage_lost_tick(struct storage *s, struct moment now);
/* Returns true if the journal and snapshots must wait: until lost files are closed, or the last look
 * has ended. */
bool storage_lost_step(struct storage *s, struct moment now);
/* Looks once more before a stop: files may be gone since the last look. */
void storage_lost_stop(struct storage *s, struct moment now);
/* Handles the end of a request. False if it belongs to another part. */
bool storage_lost_done(struct storage *s, struct disk_request *r, int status, struct moment now);

/* history.c */
/* Lists the history. Call it at a start, before the first change. From then on, the history gives way on a full disk. */
void storage_history_open(struct storage *s);
void storage_history_close(struct storage *s);
/* Call when the journal begins: at a start, and after files were lost. */
void storage_history_resume(struct storage *s, struct moment now);
/* Call when the walk of a snapshot has ended, and when the snapshot has its name. */
void storage_history_walked(struct storage *s, struct moment now);
void storage_history_published(struct storage *s, struct moment now);
void storage_history_tick(struct storage *s, struct moment now);
void storage_history_step(struct storage *s, struct moment now);
/* True if a due snapshot can wait, because it would free no space: the history would keep the segments that it covers. */
bool storage_history_defers_snapshot(const struct storage *s);
/* True if finished files wait for their links. */
bool storage_history_has_links(const struct storage *s);
/* Call it after a write of the journal. True if data waits for the full disk, and files have gone for it: then try again. */
bool storage_history_yields(struct storage *s, int error);
/* Returns the error of the links if a snapshot would remove the only copy of flushed keys. Otherwise 0.
 * If a later snapshot might not fit, this one must wait instead: until links work again, or the journal needs the room. */
#define STORAGE_HISTORY_WAITS 1
int storage_history_objection(struct storage *s, struct moment now);
/* True if a flush has deleted keys during the current segment, or during the last one before the start. */
bool storage_current_has_flush(const struct storage *s);
/* Returns segment_flush_size() for the same segment; 0 = no flush, or one of unknown size. */
uint32_t storage_current_flush_size(const struct storage *s);
/* For a start, after each file: moves the size of the replayed flushes from the store to `flushed_size`. */
void storage_take_flush_size(struct storage *s);
/* True if this file must not be removed yet. */
bool storage_history_awaits(const struct storage *s, const struct storage_file *f);
/* True if the snapshot of the data directory must not be replaced yet. A full disk may have cost the history its older files. */
bool storage_history_awaits_base(const struct storage *s);
/* Handles the end of a request. False if it belongs to another part. */
bool storage_history_done(struct storage *s, struct disk_request *r, int status, struct moment now);

/* recovery.c */
void storage_recover_init(struct storage *s);
void storage_recover_close(struct storage *s);

/* resume.c */
/* Prepares the directory for this run's journal. Returns 0 when done, -EINPROGRESS if a request is
 * running, or an error (see r->failed_…). Except for 0, call it again later, unless s->fatal. */
[[nodiscard]] int storage_resume(struct storage *s, struct moment now);
/* Runs storage_resume() as a stage of the recovery. Returns > 0 to continue, 0 if the node can
 * serve, with or without writing, or < 0 if it cannot start. */
[[nodiscard]] int recovery_begin_writing(struct storage *s, struct moment now);
/* Cuts off a torn tail, and removes the files after it. Returns errors like storage_resume(). */
[[nodiscard]] int recovery_repair(struct storage *s);
/* True if a start removes the file: it was never used, or is after a torn tail. */
bool recovery_is_surplus(const struct storage *s, uint32_t index);

/* recovery_read.c: stages that read a file. Return > 0, or < 0 if the node cannot start. */
[[nodiscard]] int recovery_read_entries(struct storage *s);
[[nodiscard]] int recovery_read_zeros(struct storage *s);
[[nodiscard]] int recovery_search(struct storage *s);

/* Begins the stage that checks the rest of a segment. */
void recovery_expect_zeros(struct recovery *r);
/* Reads until r->in has at least `wanted` bytes. Returns 1, 0 if the file ends before, or an error
 * that prevents the start. */
[[nodiscard]] int recovery_fetch(struct storage *s, uint64_t wanted);
void recovery_consume(struct recovery *r, size_t size);
void recovery_note_damage(struct storage *s, uint64_t offset, uint64_t position, const char *what);
void recovery_close_file(struct storage *s);

#endif
