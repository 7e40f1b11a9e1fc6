/* Notices that somebody has deleted, moved or changed files of the data directory, and writes all
 * data again.
 *
 * The open files still work then, so no write fails. But the next start would not find the data. So
 * the storage looks at its files regularly. If some are missing, or do not have their content, it
 * refuses client writes, and closes its files as soon as no request uses them. Then storage_resume()
 * prepares the directory, as after a start on a disk that accepted no writes, and a snapshot saves
 * all data. */
#include "storage_internal.h"

#include "kv/base/check.h"
#include "kv/data/replica.h"

#include <errno.h>
#include <stdio.h>

#define LOCK_NAME "lock"

static void expect(struct storage *s, const struct disk_expected *e)
{
    buffer_append(&s->lost.expected, bytes_of(e, sizeof *e));
}

/* After the current segment was emptied, the next write makes it as long as before. So the look
 * also expects the segment's first mark, and the one that was the last at the previous look. */
static void expect_file(struct storage *s, const struct storage_file *f,
                        const struct storage_sample *m)
{
    struct disk_expected e = {.bytes = f->bytes, .exact = f->bytes > 0 && !f->padded};
    snprintf(e.name, sizeof e.name, "%s", f->name);
    if (f->kind == STORAGE_JOURNAL && f->number == m->number) {
        e.bytes = f->bytes > 0 ? f->bytes : m->end;
        e.sample = m->bytes;
        e.sample_offset = m->offset;
    }
    expect(s, &e);
}

/* Looks only at files that this or an earlier run has completed, and that must still exist. */
static void begin_look(struct storage *s, struct moment now)
{
    size_t count;
    const struct storage_file *files = storage_files(s, &count);
    s->lost.look_mono_ms = now.mono_ms;
    buffer_truncate(&s->lost.expected, 0);
    for (size_t i = 0; i < count; i++) {
        if (files[i].number <= s->lost.number)
            continue;
        expect_file(s, &files[i], &s->lost.first);
        expect_file(s, &files[i], &s->lost.looked);
        expect_file(s, &files[i], &s->lost.written);
    }
    s->lost.looked = s->lost.written;
    if (storage_members_are_written(s))
        expect(s, &(struct disk_expected){.name = STORAGE_MEMBERS_NAME, .bytes = 1});
    if (buffer_failed(&s->lost.expected)) {
        s->lost.expected.failed = false; /* the next look may have memory */
        return;
    }
    s->lost.look.expected = buffer_bytes(&s->lost.expected);
    disk_begin(s->disk, &s->lost.look, DISK_LOOK, nullptr, nullptr);
}

/* --- what was found ------------------------------------------------------------------------ */

/* The storage itself may have removed the file since the look began. */
static bool is_expected(const struct storage *s, const char *name)
{
    size_t count;
    const struct storage_file *files = storage_files(s, &count);
    for (size_t i = 0; i < count; i++) {
        if (strcmp(files[i].name, name) == 0)
            return true;
    }
    return name[0] == 0;
}

static void missing(struct storage *s, const char *name, struct moment now)
{
    struct notices *notices = &s->replica->notices;
    bool members = strcmp(name, STORAGE_MEMBERS_NAME) == 0;
    if (members || strcmp(name, LOCK_NAME) == 0) {
        notice_add(notices, NOTICE_WARN,
                   "disk: the file %s was deleted or emptied in the data directory; the node "
                   "writes it again",
                   name);
        if (members)
            storage_members_write_again(s);
        return;
    }
    if (!is_expected(s, name))
        return;
    notice_add(
        notices, NOTICE_WARN,
        "disk: %s%s was deleted, moved or %s while this node runs; client writes are refused "
        "until all data is written again",
        name[0] == 0 ? "the data directory" : "the file ", name,
        name[0] == 0 ? "replaced" : "changed");
    CHECK(s->lost.stage != STORAGE_LOST); /* storage_lost_tick() does not look then */
    s->lost.stage = STORAGE_LOST;
    storage_set_error(s, 0, now);
}

bool storage_lost_done(struct storage *s, struct disk_request *r, int status, struct moment now)
{
    if (r != &s->lost.look)
        return false;
    if (status == -ENOENT)
        missing(s, r->name, now);
    else if (status != 0 && status != s->lost.look_error)
        notice_add(&s->replica->notices, NOTICE_WARN,
                   "disk: cannot check if the files of the data directory are still there: %s",
                   s->disk->error_text(s->disk, status));
    s->lost.look_error = status == -ENOENT ? 0 : status;
    if (s->lost.look_again)
        storage_lost_stop(s, now);
    return true;
}

void storage_lost_stop(struct storage *s, struct moment now)
{
    s->lost.look_again = s->lost.look.busy;
    if (s->config.look_ms != 0 && !s->lost.look.busy && s->current.file != nullptr &&
        s->lost.stage != STORAGE_LOST)
        begin_look(s, now);
}

/* --- writing all data again ---------------------------------------------------------------- */

bool storage_lost_step(struct storage *s, struct moment now)
{
    struct recovery *r = &s->recovery;
    if (s->lost.stage != STORAGE_LOST)
        return s->stopping && s->lost.look.busy;
    if (storage_has_requests(s))
        return true;
    if (s->snapshot.dump.stage != DUMP_FILE_NONE) {
        dump_file_abandon(&s->snapshot.dump);
        return true;
    }
    storage_close_file(s, &s->current.file);
    storage_close_file(s, &s->ended.file);
    storage_close_file(s, &s->next);
    s->lost.number = s->current.number;
    s->lost.stage = STORAGE_REWRITING;
    s->current =
        (struct storage_segment){.number = s->current.number, .start = storage_end_of(&s->current)};
    s->synced = s->current.start;
    s->records_end = 0;
    r->tidied = r->torn = r->creating = false;
    r->waits = true;
    s->creation_error = -EEXIST; /* a segment that was created ahead may be there: remove it */
    s->snapshot.number = 0;
    s->snapshot.cleaning = false;
    s->snapshot.wanted = true;
    s->snapshot.retry_mono_ms = 0;
    storage_members_write_again(s);
    storage_set_error(s, 0, now);
    return true;
}

void storage_lost_tick(struct storage *s, struct moment now)
{
    if (s->config.look_ms != 0 && !s->lost.look.busy && !s->stopping &&
        s->current.file != nullptr && s->lost.stage != STORAGE_LOST &&
        now.mono_ms - s->lost.look_mono_ms >= s->config.look_ms)
        begin_look(s, now);
}
