/* Prepares the data directory for this run's journal.
 *
 * The restored data does not depend on this. So if the disk accepts no writes, the node starts
 * anyway, refuses client writes, and tries again until these steps have succeeded:
 *
 *     0. Claim the directory, so that no other process can change it.
 *     1. Remove unfinished snapshots. They may take the space that is missing.
 *     2. Cut off a torn tail. Otherwise, the marks of this run would say that it was synced, and
 *        the next start would mistake it for damage.
 *     3. Remove the segments after it, and unused ones. New segments need their numbers.
 *     4. Create the first segment of this run, and write its header.
 *
 * Nothing is appended to a segment of an earlier run. So if the node exits before step 4, the
 * next start restores the same data. */
#include "storage_internal.h"

#include "kv/base/check.h"
#include "kv/data/replica.h"
#include "kv/disk/journal_gap.h"

#include <errno.h>
#include <stdio.h>

/* Notes what has failed, for messages. Returns `error`. */
static int failed(struct storage *s, int error, const char *doing, const char *name)
{
    struct recovery *r = &s->recovery;
    if (error != 0) {
        r->failed_doing = doing;
        snprintf(r->failed_name, sizeof r->failed_name, "%s", name);
    }
    return error;
}

static int remove_file(struct storage *s, const char *name)
{
    return failed(s, s->disk->remove_now(s->disk, name), "removing", name);
}

/* --- 0: claiming the directory ------------------------------------------------------------- */

/* If another process has taken the directory, it may have changed what this node has read. */
static int resume_claim(struct storage *s)
{
    int error = s->disk->claim(s->disk);
    if (error == -EBUSY) {
        s->fatal = true;
        snprintf(s->reason, sizeof s->reason,
                 "disk: writable again, but another process uses the data directory now; this node "
                 "exits");
    }
    return failed(s, error, "locking", "it for writing");
}

/* --- 1: unfinished snapshots --------------------------------------------------------------- */

/* Unfinished snapshots are not needed: all segments that they were to cover still exist. */
static int remove_unfinished(struct storage *s)
{
    struct buffer names;
    buffer_init(&names, s->allocator);
    int error = s->disk->list(s->disk, &names);
    if (error == 0 && buffer_failed(&names))
        error = -ENOMEM;
    error = failed(s, error, "listing", "it");
    for (size_t at = 0; error == 0 && at < buffer_size(&names); at += DISK_NAME_BYTES) {
        const char *name = (const char *)buffer_bytes(&names).data + at;
        error = recovery_is_unfinished(name) ? remove_file(s, name) : 0;
    }
    buffer_close(&names);
    return error;
}

/* --- 2 and 3: what a crash has left -------------------------------------------------------- */

static int cut_file(struct storage *s, struct storage_file *f, uint64_t size)
{
    struct disk_file *file;
    uint64_t before;
    int error = s->disk->open(s->disk, f->name, &file, &before);
    if (error == 0) {
        error = s->disk->truncate(s->disk, file, size);
        int sync_error = error == 0 ? s->disk->sync_now(s->disk, file) : 0;
        s->disk->close(s->disk, file);
        if (sync_error != 0) {
            storage_fail_for_good(s, sync_error);
            error = sync_error;
        }
    }
    if (error == 0) {
        f->bytes = size;
        f->damaged = false;
    }
    return failed(s, error, "cutting the torn tail of", f->name);
}

/* A segment with a sound header stays, even if its first entry is torn: a snapshot may call that header synced. */
bool recovery_is_surplus(const struct storage *s, uint32_t index)
{
    const struct recovery *r = &s->recovery;
    const struct storage_file *f = recovery_file(s, index);
    CHECK(f != nullptr && !r->tidied); /* later, s->files has other indexes */
    bool behind = r->torn && f->kind == STORAGE_JOURNAL &&
                  (index > r->damaged_index ||
                   (index == r->damaged_index && r->damaged_offset < SEGMENT_HEADER_BYTES));
    return f->unused || behind;
}

/* The segments after a gap have synced writes, which an operator may still want. */
static int remove_segment(struct storage *s, const struct storage_file *f)
{
    char aside[DISK_NAME_BYTES];
    if (f->unused || !journal_gap_is_found(&s->recovery))
        return remove_file(s, f->name);
    snprintf(aside, sizeof aside, "%.100s.damaged", f->name);
    return failed(s, s->disk->rename_now(s->disk, f->name, aside), "renaming", f->name);
}

/* Removes the newest first, so that a crash never leaves a gap in the journal. */
static int remove_surplus(struct storage *s)
{
    size_t count;
    struct storage_file *files = storage_files(s, &count);
    for (size_t i = count; i > 0; i--) {
        int error =
            recovery_is_surplus(s, (uint32_t)(i - 1)) ? remove_segment(s, &files[i - 1]) : 0;
        if (error != 0)
            return error;
    }
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        if (!recovery_is_surplus(s, (uint32_t)i))
            files[kept++] = files[i];
    }
    buffer_truncate(&s->files, kept * sizeof *files);
    return 0;
}

int recovery_repair(struct storage *s)
{
    struct recovery *r = &s->recovery;
    struct storage_file *f = r->torn ? recovery_file(s, r->damaged_index) : nullptr;
    int error = 0;
    if (f != nullptr && r->damaged_offset >= SEGMENT_HEADER_BYTES)
        error = cut_file(s, f, r->damaged_offset);
    return error != 0 ? error : remove_surplus(s);
}

/* Runs until it succeeds, but not again, because it changes the indexes in s->files. */
static int tidy(struct storage *s)
{
    struct recovery *r = &s->recovery;
    if (r->tidied)
        return 0;
    int error = resume_claim(s);
    if (error == 0)
        error = remove_unfinished(s);
    if (error == 0)
        error = recovery_repair(s);
    r->tidied = error == 0;
    return error;
}

/* --- 4: the first segment ------------------------------------------------------------------ */

/* If an earlier creation has failed, it may have left a file with this name. */
static int begin_creation(struct storage *s)
{
    char name[DISK_NAME_BYTES];
    uint64_t number = s->current.number + 1;
    storage_file_name(STORAGE_JOURNAL, number, name);
    int error = s->creation_error == -EEXIST && s->recovery.waits ? remove_file(s, name) : 0;
    if (error != 0)
        return error;
    s->recovery.creating = true;
    storage_create_segment(s, number);
    return -EINPROGRESS;
}

int storage_resume(struct storage *s, struct moment now)
{
    struct recovery *r = &s->recovery;
    CHECK(s->current.file == nullptr);
    if (s->creation.busy)
        return -EINPROGRESS;
    if (r->creating && s->next == nullptr) {
        r->creating = false;
        return failed(s, s->creation_error, "creating", s->creation.name);
    }
    int error = tidy(s);
    if (error == 0 && s->next == nullptr)
        return begin_creation(s);
    if (error == 0)
        error = failed(s, storage_rotate(s), "writing", s->creation.name);
    if (error != 0)
        return error;
    if (s->snapshot.number != 0)
        s->snapshot.cleaning = true;
    s->mark_mono_ms = s->sync_mono_ms = now.mono_ms;
    storage_history_resume(s, now);
    return 0;
}

/* --- the start ----------------------------------------------------------------------------- */

/* True for errors of the disk, which may go away. The node then starts without writing. */
static bool may_pass(int error)
{
    return error == -ENOSPC || error == -EDQUOT || error == -EFBIG || error == -EROFS ||
           error == -EIO;
}

int recovery_begin_writing(struct storage *s, struct moment now)
{
    struct recovery *r = &s->recovery;
    int error = storage_resume(s, now);
    if (error == -EINPROGRESS)
        return 1;
    if (s->fatal)
        return error;
    if (error != 0 && !may_pass(error))
        return recovery_give_up(s, error, r->failed_doing, r->failed_name);
    if (error != 0) {
        notice_add(
            &s->replica->notices, NOTICE_WARN,
            "disk: the data was read, but the disk takes no writes (%s %.100s: %s); client writes "
            "are refused; free some space, or repair the disk; the node tries again every second",
            r->failed_doing, r->failed_name, s->disk->error_text(s->disk, error));
        storage_set_error(s, error, now);
        r->waits = true;
    }
    s->replica->loading = false;
    r->stage = RECOVERY_DONE;
    return 0;
}
