/* Writes one backup into the backup folder, and removes old ones. All calls block. */
#include "kv/server/backup_folder.h"

#include "file_disk_internal.h"

#include "kv/disk/dump_file.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define FOLDER_PREFIX_BYTES 96
#define FOLDER_TIME_FORMAT  "%Y%m%dT%H%M%SZ"
#define FOLDER_PIECE_BYTES  (128u << 10)

struct folder {
    struct backup_order order;
    struct allocator allocator;
    struct file_disk disk;
    char prefix[FOLDER_PREFIX_BYTES]; /* of the names of this node's backups */
    char name[DISK_NAME_BYTES]; /* of the new backup */
    struct buffer names; /* of the earlier ones, DISK_NAME_BYTES each, oldest first */
    uint64_t bytes; /* of the new backup */
    struct backup_report report; /* the next one */
};

/* --- the node ------------------------------------------------------------------------------ */

/* Without its node, the process must change nothing more: the next run may use the folder already. */
static void folder_report(struct folder *f, enum backup_news news)
{
    f->report.news = news;
    if (send(STDOUT_FILENO, &f->report, sizeof f->report, MSG_NOSIGNAL) < 0)
        _exit(1);
    f->report.text[0] = 0;
}

static bool folder_ask(struct folder *f, enum backup_news question)
{
    bool answer = false;
    folder_report(f, question);
    if (recv(STDOUT_FILENO, &answer, sizeof answer, 0) <= 0)
        _exit(1);
    return answer;
}

static bool folder_make_room(void *folder)
{
    return folder_ask(folder, BACKUP_FULL);
}

/* --- names --------------------------------------------------------------------------------- */

/* Special characters in the node's name become '-'. */
static void folder_put_prefix(struct folder *f)
{
    snprintf(f->prefix, sizeof f->prefix, "simple-kv-%.64s-", f->order.node);
    for (char *c = f->prefix; *c != 0; c++) {
        bool plain = (*c >= '0' && *c <= '9') || (*c >= 'a' && *c <= 'z') ||
                     (*c >= 'A' && *c <= 'Z') || *c == '.' || *c == '_';
        *c = plain ? *c : '-';
    }
}

static void folder_put_name(const struct folder *f, uint64_t wall_ms, bool is_part,
                            char name[DISK_NAME_BYTES])
{
    char text[sizeof "YYYYMMDDTHHMMSSZ"] = "";
    time_t seconds = (time_t)(wall_ms / 1000);
    struct tm utc;
    if (gmtime_r(&seconds, &utc) != nullptr)
        strftime(text, sizeof text, FOLDER_TIME_FORMAT, &utc);
    snprintf(name, DISK_NAME_BYTES, "%.95s%.16s.backup%s", f->prefix, text, is_part ? ".part" : "");
}

/* Returns the Unix ms at which this backup began, or 0 if it is not one of this node. is_part: look for an unfinished one. */
static uint64_t folder_time_of(const struct folder *f, const char *name, bool is_part)
{
    char expected[DISK_NAME_BYTES];
    struct tm utc = {};
    size_t size = strlen(f->prefix);
    if (strncmp(name, f->prefix, size) != 0 ||
        strptime(name + size, FOLDER_TIME_FORMAT, &utc) == nullptr)
        return 0;
    uint64_t wall_ms = (uint64_t)timegm(&utc) * 1000;
    folder_put_name(f, wall_ms, is_part, expected);
    return strcmp(name, expected) == 0 ? wall_ms : 0;
}

/* A backup from the future comes first, or it would stay for good: a clock that was ahead has named it. */
static int folder_compare_names(const void *a, const void *b, void *present)
{
    int order = (strcmp(b, present) > 0) - (strcmp(a, present) > 0);
    return order != 0 ? order : strcmp(a, b);
}

static size_t folder_count(const struct folder *f)
{
    return buffer_size(&f->names) / DISK_NAME_BYTES;
}

static const char *folder_name_at(const struct folder *f, size_t index)
{
    return (const char *)buffer_bytes(&f->names).data + index * DISK_NAME_BYTES;
}

/* Returns 0 if there is no such file. */
static uint64_t folder_size_of(const struct folder *f, const char *name)
{
    struct stat status;
    return fstatat(f->disk.directory, name, &status, 0) == 0 ? (uint64_t)status.st_size : 0;
}

/* --- opening ------------------------------------------------------------------------------- */

static int folder_open_disk(struct folder *f)
{
    return file_disk_open(&f->disk, f->order.path, FILE_DISK_SHARED, &f->allocator, nullptr,
                          f->report.text);
}

static int folder_open(struct folder *f)
{
    const struct backup_order *o = &f->order;
    struct stat status;
    bool is_same =
        stat(o->path, &status) == 0 && status.st_dev == o->device && status.st_ino == o->inode;
    int error = folder_open_disk(f);
    if (error == -ENOENT && o->inode != 0) {
        /* This creates its parents again, unless their file system is no longer mounted. */
        f->disk.device = o->device;
        (void)directory_claim(&f->disk);
        file_disk_close(&f->disk);
        error = folder_open_disk(f);
    }
    if (error != 0)
        return error;
    if (o->inode != 0)
        snprintf(f->report.text, sizeof f->report.text,
                 "the backup directory \"%.200s\" was removed or replaced while this node runs; "
                 "writing backups to the one that is there now",
                 o->path);
    if (!is_same && f->report.text[0] != 0)
        folder_report(f, BACKUP_WARNING);
    f->report = (struct backup_report){.device = f->disk.device, .inode = f->disk.inode};
    f->disk.disk.make_room = folder_make_room;
    f->disk.disk.owner = f;
    return 0;
}

/* Notes this node's backups, and removes its unfinished ones. */
static int folder_list(struct folder *f)
{
    struct disk *d = &f->disk.disk;
    struct buffer all;
    buffer_init(&all, &f->allocator);
    int error = d->list(d, &all);
    for (size_t at = 0; error == 0 && at < buffer_size(&all); at += DISK_NAME_BYTES) {
        const char *name = (const char *)buffer_bytes(&all).data + at;
        uint64_t wall_ms = folder_time_of(f, name, false);
        if (folder_time_of(f, name, true) != 0)
            error = d->remove_now(d, name);
        else if (wall_ms != 0 && strcmp(name, f->name) != 0) /* the new one replaces that one */
            buffer_append(&f->names, bytes_of(name, DISK_NAME_BYTES));
        f->report.last_ms = wall_ms > f->report.last_ms ? wall_ms : f->report.last_ms;
    }
    if (error == 0 && (buffer_failed(&all) || buffer_failed(&f->names)))
        error = -ENOMEM;
    buffer_close(&all);
    if (folder_count(f) > 1)
        qsort_r(f->names.data + f->names.start, folder_count(f), DISK_NAME_BYTES,
                folder_compare_names, f->name);
    return error;
}

/* --- the new backup ------------------------------------------------------------------------ */

/* Syncs now and then, because the node takes a long silence for a hung folder. Returns -ECANCELED if the node has given up. */
static int folder_copy_input(struct folder *f, struct disk_file *file)
{
    struct disk *d = &f->disk.disk;
    uint8_t piece[FOLDER_PIECE_BYTES];
    uint64_t synced = 0;
    for (ssize_t size; (size = read(STDIN_FILENO, piece, sizeof piece)) != 0;) {
        int error =
            size < 0 ? -errno : disk_write_all(d, file, f->bytes, bytes_of(piece, (size_t)size));
        if (error != 0)
            return error;
        f->bytes += (uint64_t)size;
        if (f->bytes - synced >= DUMP_FILE_SYNC_BYTES) {
            synced = f->bytes;
            error = d->sync_now(d, file);
        }
        if (error != 0)
            return error;
    }
    return folder_ask(f, BACKUP_WRITTEN) ? d->sync_now(d, file) : -ECANCELED;
}

static int folder_write(struct folder *f)
{
    struct disk *d = &f->disk.disk;
    struct disk_file *file = nullptr;
    char part[DISK_NAME_BYTES];
    uint64_t size;
    folder_put_name(f, f->order.wall_ms, true, part);
    int error = d->create_now(d, part);
    while (disk_made_room(d, error))
        error = d->create_now(d, part);
    if (error == 0)
        error = d->open(d, part, &file, &size);
    if (error == 0) {
        error = folder_copy_input(f, file);
        d->close(d, file);
    }
    if (error == 0)
        error = d->rename_now(d, part, f->name);
    if (error != 0)
        (void)d->remove_now(d, part); /* otherwise the next process removes it */
    return error;
}

/* --- the earlier backups ------------------------------------------------------------------- */

static void folder_note_outcome(struct folder *f, int error, const char *verb, const char *name)
{
    if (error != 0)
        snprintf(f->report.text, sizeof f->report.text, "cannot %s the old backup %.127s: %s", verb,
                 name, strerror(-error));
    folder_report(f, error != 0 ? BACKUP_WARNING : BACKUP_PROGRESS);
}

static bool folder_is_loss(uint64_t before_bytes, uint64_t after_bytes)
{
    return after_bytes < before_bytes / 10;
}

/* Takes the last backup out of the rotation if the new one is much smaller. */
static void folder_keep_last(struct folder *f)
{
    char kept[DISK_NAME_BYTES];
    if (folder_count(f) == 0)
        return;
    const char *last = folder_name_at(f, folder_count(f) - 1);
    uint64_t last_bytes = folder_size_of(f, last);
    if (!folder_is_loss(last_bytes, f->bytes))
        return;
    snprintf(kept, sizeof kept, "kept-%.*s.backup", (int)strlen(f->prefix) - 1, f->prefix);
    bool is_second_loss = folder_is_loss(folder_size_of(f, kept), last_bytes);
    int error = is_second_loss ? 0 : f->disk.disk.rename_now(&f->disk.disk, last, kept);
    snprintf(f->report.text, sizeof f->report.text,
             "the periodic backup has shrunk from %" PRIu64 " to %" PRIu64
             " bytes. If data was lost, restore %.127s",
             last_bytes, f->bytes, is_second_loss || error != 0 ? last : kept);
    folder_report(f, BACKUP_WARNING);
    folder_note_outcome(f, error, "rename", last);
    if (!is_second_loss)
        buffer_truncate(&f->names, buffer_size(&f->names) - DISK_NAME_BYTES);
}

static void folder_remove_oldest(struct folder *f)
{
    for (size_t i = 0; i + f->order.keep <= folder_count(f); i++) {
        const char *name = folder_name_at(f, i);
        folder_note_outcome(f, f->disk.disk.remove_now(&f->disk.disk, name), "remove", name);
    }
}

/* --- the process --------------------------------------------------------------------------- */

static int folder_follow_order(struct folder *f)
{
    folder_put_prefix(f);
    folder_put_name(f, f->order.wall_ms, false, f->name);
    int error = folder_open(f);
    if (error == 0)
        error = folder_list(f);
    if (error != 0)
        return error;
    folder_report(f, BACKUP_OPENED);
    if (f->order.wall_ms == 0)
        return 0;
    error = folder_write(f);
    if (error != 0)
        return error;
    folder_keep_last(f);
    snprintf(f->report.text, sizeof f->report.text, "%s", f->name);
    folder_report(f, BACKUP_PUBLISHED);
    folder_remove_oldest(f);
    return 0;
}

int backup_folder_run(void)
{
    struct folder f = {.allocator = allocator_of_c_library()};
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    /* A terminal or systemd sends these to all processes. The node decides when this one ends. */
    signal(SIGINT, SIG_IGN);
    signal(SIGTERM, SIG_IGN);
    signal(SIGHUP, SIG_IGN);
    if (recv(STDOUT_FILENO, &f.order, sizeof f.order, 0) != sizeof f.order)
        return 2;
    buffer_init(&f.names, &f.allocator);
    f.report.error = folder_follow_order(&f);
    buffer_close(&f.names);
    folder_report(&f, f.report.error == 0 ? BACKUP_DONE : BACKUP_FAILED);
    return f.report.error != 0;
}
