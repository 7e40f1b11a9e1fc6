/* Lists the files of the data directory, and keeps their names and sizes. */
#include "storage_internal.h"

#include "kv/base/check.h"
#include "kv/data/acl_record.h"
#include "kv/data/replica.h"
#include "kv/data/restore_entry.h"
#include "kv/disk/other_files.h"
#include "kv/disk/set_aside.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

void storage_file_name(enum storage_file_kind kind, uint64_t number, char *name)
{
    snprintf(name, DISK_NAME_BYTES, "%s-%016" PRIx64,
             kind == STORAGE_SNAPSHOT ? "snapshot" : "journal", number);
}

struct storage_file *storage_files(const struct storage *s, size_t *count)
{
    *count = buffer_size(&s->files) / sizeof(struct storage_file);
    return (struct storage_file *)(void *)(uintptr_t)buffer_bytes(&s->files).data;
}

bool storage_add_file(struct storage *s, enum storage_file_kind kind, uint64_t number,
                      uint64_t bytes)
{
    struct storage_file f = {.kind = kind, .number = number, .bytes = bytes};
    storage_file_name(kind, number, f.name);
    buffer_append(&s->files, bytes_of(&f, sizeof f));
    bool added = !buffer_failed(&s->files);
    s->files.failed = false; /* the list is intact, and the next file may fit */
    return added;
}

void storage_close_file(struct storage *s, struct disk_file **f)
{
    if (*f != nullptr)
        s->disk->close(s->disk, *f);
    *f = nullptr;
}

int storage_write_all(struct storage *s, struct disk_file *f, uint64_t offset, struct bytes bytes)
{
    int error = disk_write_all(s->disk, f, offset, bytes);
    s->bytes_written += error == 0 ? bytes.size : 0;
    return error;
}

bool storage_has_requests(const struct storage *s)
{
    return s->sync.busy || s->creation.busy || s->removal.busy || s->snapshot.dump.request.busy ||
           s->members.request.busy || s->lost.look.busy || s->history.request.busy;
}

uint64_t storage_journal_bytes(const struct storage *s)
{
    size_t count;
    const struct storage_file *files = storage_files(s, &count);
    uint64_t bytes = s->current.bytes;
    for (size_t i = 0; i < count; i++)
        bytes += files[i].kind == STORAGE_JOURNAL ? files[i].bytes : 0;
    return bytes;
}

uint64_t storage_snapshot_bytes(const struct storage *s)
{
    size_t count;
    const struct storage_file *files = storage_files(s, &count);
    uint64_t bytes = 0;
    for (size_t i = 0; i < count; i++)
        bytes += files[i].kind == STORAGE_SNAPSHOT ? files[i].bytes : 0;
    return bytes;
}

struct storage_file *recovery_file(const struct storage *s, uint32_t index)
{
    size_t count;
    struct storage_file *files = storage_files(s, &count);
    return index < count ? &files[index] : nullptr;
}

int recovery_give_up(struct storage *s, int error, const char *doing, const char *name)
{
    CHECK(error < 0); /* otherwise, the recovery would go on */
    snprintf(s->reason, sizeof s->reason, "cannot start from the data directory: %s %.100s: %s",
             doing, name, s->disk->error_text(s->disk, error));
    return error;
}

int recovery_refuse_version(struct storage *s, const char *name)
{
    snprintf(s->reason, sizeof s->reason,
             "cannot start from the data directory: %.100s was written by another version of "
             "simple-kv, whose format this one does not know",
             name);
    return -EPROTONOSUPPORT;
}

int recovery_out_of_memory(struct storage *s)
{
    return recovery_give_up(s, -ENOMEM, "reading", "it");
}

/* --- a start ------------------------------------------------------------------------------- */

/* The name must be the prefix and 16 hexadecimal digits. */
static bool parse_name(const char *name, const char *prefix, uint64_t *number)
{
    size_t size = strlen(prefix);
    if (strncmp(name, prefix, size) != 0 || strlen(name) != size + 16)
        return false;
    *number = 0;
    for (const char *c = name + size; *c != 0; c++) {
        int digit = *c >= '0' && *c <= '9' ? *c - '0' : *c >= 'a' && *c <= 'f' ? *c - 'a' + 10 : -1;
        if (digit < 0)
            return false;
        *number = *number << 4 | (uint64_t)digit;
    }
    return true;
}

static bool ends_with(const char *name, const char *end)
{
    size_t size = strlen(name), end_size = strlen(end);
    return size >= end_size && strcmp(name + size - end_size, end) == 0;
}

bool set_aside_is_name(const char *name, const char *ending)
{
    return strncmp(name, SET_ASIDE_PREFIX, strlen(SET_ASIDE_PREFIX)) == 0 &&
           ends_with(name, ending);
}

bool recovery_is_unfinished(const char *name)
{
    if (set_aside_is_name(name, SET_ASIDE_UNFINISHED))
        return true;
    return (strncmp(name, "snapshot-", 9) == 0 || strncmp(name, "members", 7) == 0) &&
           ends_with(name, ".tmp");
}

static int compare_files(const void *a, const void *b)
{
    const struct storage_file *x = a, *y = b;
    if (x->kind != y->kind)
        return x->kind == STORAGE_SNAPSHOT ? -1 : 1;
    return (x->number > y->number) - (x->number < y->number);
}

bool storage_is_data_name(const char *name)
{
    uint64_t number;
    return parse_name(name, "journal-", &number) || parse_name(name, "snapshot-", &number);
}

bool storage_is_own_name(const char *name)
{
    return storage_is_data_name(name) || recovery_is_unfinished(name) || name[0] == '.' ||
           strcmp(name, "lock") == 0 || strcmp(name, STORAGE_MEMBERS_NAME) == 0 ||
           strcmp(name, STORAGE_UNWRITTEN_NAME) == 0 || ends_with(name, ".damaged") ||
           set_aside_is_name(name, SET_ASIDE_PENDING) || set_aside_is_name(name, SET_ASIDE_DONE);
}

bool storage_is_kept_name(const char *name)
{
    if (!ends_with(name, ".kept"))
        return false;
    const char *end = strrchr(name, '.'), *number = end;
    while (number > name && number[-1] >= '0' && number[-1] <= '9')
        number--;
    return number > name && number < end && number[-1] == '.';
}

bool storage_may_be_backup(const char *name)
{
    static const char *const endings[] = {".part", ".partial", ".filepart", ".tmp", "~"};
    for (size_t i = 0; i < sizeof endings / sizeof endings[0]; i++) {
        if (ends_with(name, endings[i]))
            return false;
    }
    return !storage_is_own_name(name) && !storage_is_kept_name(name);
}

static int take_name(struct storage *s, const char *name)
{
    uint64_t number;
    bool journal = parse_name(name, "journal-", &number);
    if (strcmp(name, STORAGE_UNWRITTEN_NAME) == 0 && !s->config.read_only)
        s->replica->members_unwritten = true;
    if (!journal && !parse_name(name, "snapshot-", &number))
        return 0;
    return storage_add_file(s, journal ? STORAGE_JOURNAL : STORAGE_SNAPSHOT, number, 0)
               ? 0
               : recovery_out_of_memory(s);
}

/* --- a backup to start from ---------------------------------------------------------------- */

/* Files in a directory without data. Names are borrowed; NULL = none. */
struct given {
    uint32_t others, backups; /* others: those that may have keys in another form */
    const char *other, *backup, *kept; /* the last one */
    struct segment_header header; /* of this backup */
    const char *unreadable;
    int error; /* of the unreadable file */
};

/* Reads up to OTHER_FILE_BEGINNING_BYTES. Returns their number, or an error. */
static int64_t files_read_beginning(struct storage *s, const char *name, uint8_t *at)
{
    struct disk_file *f;
    uint64_t file_bytes;
    size_t size = 0;
    int64_t got = s->disk->open(s->disk, name, &f, &file_bytes);
    if (got != 0)
        return got;
    while (size < OTHER_FILE_BEGINNING_BYTES &&
           (got = s->disk->read(s->disk, f, size, at + size, OTHER_FILE_BEGINNING_BYTES - size)) >
               0)
        size += (size_t)got;
    s->disk->close(s->disk, f);
    return got < 0 ? got : (int64_t)size;
}

static int files_look_at(struct storage *s, const char *name, struct given *g)
{
    struct segment_header h;
    uint8_t at[OTHER_FILE_BEGINNING_BYTES];
    if (storage_is_own_name(name))
        return 0;
    if (storage_is_kept_name(name)) {
        g->kept = name;
        return 0;
    }
    int64_t size = files_read_beginning(s, name, at);
    if (size < 0 && !other_file_is_harmless(name)) {
        g->unreadable = name;
        g->error = (int)size;
    }
    if (size < 0)
        return 0;
    struct bytes beginning = bytes_of(at, (size_t)size);
    int outcome = storage_may_be_backup(name) ? segment_header_decode(&h, beginning) : 0;
    if (outcome == -EPROTONOSUPPORT)
        return recovery_refuse_version(s, name);
    if (outcome > 0 && h.kind != SEGMENT_JOURNAL) {
        g->backups++;
        g->backup = name;
        g->header = h;
    } else if (other_file_has_backup_name(name) || other_file_may_have_keys(name, beginning)) {
        g->others++;
        g->other = name;
    }
    return 0;
}

/* Starts from a backup, or another node's snapshot. It keeps its name until it was read, because it
 * may be damaged. */
static int adopt(struct storage *s, const struct given *g)
{
    uint64_t number = g->header.kind == SEGMENT_SNAPSHOT ? g->header.number : 1;
    if (!storage_add_file(s, STORAGE_SNAPSHOT, number, 0))
        return recovery_out_of_memory(s);
    snprintf(recovery_file(s, 0)->name, DISK_NAME_BYTES, "%s", g->backup);
    notice_add(&s->replica->notices, NOTICE_INFO, "disk: starting from the backup %s", g->backup);
    return 0;
}

bool recovery_is_backup(const struct storage_file *f)
{
    return !storage_is_data_name(f->name);
}

/* A converted dump has the name of a snapshot already, but no journal follows it yet. Even without keys, the backup of a
 * cluster with stored users needs the entry: an old node may have users that were deleted later. */
static bool has_restored_data(const struct storage *s, const struct storage_file *f)
{
    return f != nullptr && (recovery_is_backup(f) || s->recovery.header.kind == SEGMENT_BACKUP) &&
           (store_live_count(s->replica->store) > 0 ||
            acl_record_get(s->replica->store).stamp != 0);
}

int recovery_keep_backup(struct storage *s)
{
    struct storage_file *f = recovery_file(s, 0);
    char new_name[DISK_NAME_BYTES];
    uint64_t origin = restore_origin(s->recovery.begun.wall_ms);
    if (has_restored_data(s, f) && vector_advance(&s->replica->vector, origin, RESTORE_FRESH) != 0)
        return recovery_out_of_memory(s);
    if (f == nullptr || !recovery_is_backup(f))
        return 0;
    storage_file_name(STORAGE_SNAPSHOT, f->number, new_name);
    int error = s->disk->rename_now(s->disk, f->name, new_name);
    if (error != 0)
        return recovery_give_up(s, error, "renaming", f->name);
    memcpy(f->name, new_name, sizeof new_name);
    return 0;
}

/* Refuses to start empty next to files that may have keys: the operator probably expects their data. */
static int files_refuse(struct storage *s, const struct given *g)
{
    if (g->backups > 1)
        snprintf(s->reason, sizeof s->reason,
                 "cannot start from the data directory: it holds more than one backup, such as "
                 "%.100s; expected only the one to start from",
                 g->backup);
    else
        snprintf(
            s->reason, sizeof s->reason,
            "cannot start from the data directory: it holds no data, but %s%.100s, which is no "
            "backup, or an unfinished or damaged copy of one; expected nothing, or one backup, "
            "plain or packed by zstd. --data-dir or --dir chooses another directory",
            g->others > 1 ? "more than one other file, such as " : "", g->other);
    return -EINVAL;
}

/* People keep other files beside a backup, such as its checksum. They do no harm. */
static int find_backup(struct storage *s, const struct buffer *names)
{
    struct given g = {};
    int error = 0;
    for (size_t at = 0; error == 0 && at < buffer_size(names); at += DISK_NAME_BYTES)
        error = files_look_at(s, (const char *)buffer_bytes(names).data + at, &g);
    if (g.kept != nullptr && g.backups == 0)
        notice_add(&s->replica->notices, NOTICE_WARN,
                   "disk: %s is not loaded, because a later save has replaced it, or a node has "
                   "started from it before; if you need its keys, use simple-kv restore",
                   g.kept);
    if (error != 0 || (g.backups == 0 && g.others == 0 && g.error == 0))
        return error;
    if (g.backups == 1)
        return adopt(s, &g);
    return g.backups == 0 && g.error != 0 ? recovery_give_up(s, g.error, "opening", g.unreadable)
                                          : files_refuse(s, &g);
}

/* --- data that was set aside --------------------------------------------------------------- */

static const char *find_pending(const struct buffer *names)
{
    for (size_t at = 0; at < buffer_size(names); at += DISK_NAME_BYTES) {
        const char *name = (const char *)buffer_bytes(names).data + at;
        if (set_aside_is_name(name, SET_ASIDE_PENDING))
            return name;
    }
    return nullptr;
}

/* The rename comes last, so that the next start goes on after a crash. */
static int remove_replaced_data(struct storage *s, const struct buffer *names, const char *pending)
{
    char done[DISK_NAME_BYTES];
    int error = s->disk->claim(s->disk);
    for (size_t at = 0; error == 0 && at < buffer_size(names); at += DISK_NAME_BYTES) {
        const char *name = (const char *)buffer_bytes(names).data + at;
        if (storage_is_data_name(name) || strcmp(name, STORAGE_MEMBERS_NAME) == 0)
            error = s->disk->remove_now(s->disk, name);
    }
    snprintf(done, sizeof done, "%.*s" SET_ASIDE_DONE,
             (int)(strlen(pending) - strlen(SET_ASIDE_PENDING)), pending);
    const bool has_data = strcmp(pending, SET_ASIDE_NOTHING SET_ASIDE_PENDING) != 0;
    if (error == 0)
        error = has_data ? s->disk->rename_now(s->disk, pending, done)
                         : s->disk->remove_now(s->disk, pending);
    if (error != 0)
        return recovery_give_up(s, error, "removing the data that is set aside in", pending);
    if (has_data)
        notice_add(&s->replica->notices, NOTICE_INFO,
                   "disk: the earlier data of this node is set aside in %s; the node starts empty",
                   done);
    return 0;
}

/* --- the list ------------------------------------------------------------------------------ */

static int take_names(struct storage *s, const struct buffer *names)
{
    const char *pending = s->config.read_only ? nullptr : find_pending(names);
    int error = 0;
    if (pending != nullptr)
        return remove_replaced_data(s, names, pending);
    for (size_t at = 0; error == 0 && at < buffer_size(names); at += DISK_NAME_BYTES)
        error = take_name(s, (const char *)buffer_bytes(names).data + at);
    return error == 0 && buffer_size(&s->files) == 0 ? find_backup(s, names) : error;
}

int recovery_list(struct storage *s)
{
    struct buffer names;
    size_t count;
    CHECK(buffer_size(&s->files) == 0);
    buffer_init(&names, s->allocator);
    int error = s->disk->list(s->disk, &names);
    if (error == 0 && buffer_failed(&names))
        error = -ENOMEM;
    error = error != 0 ? recovery_give_up(s, error, "listing", "it") : take_names(s, &names);
    buffer_close(&names);
    struct storage_file *files = storage_files(s, &count);
    if (count > 1)
        qsort(files, count, sizeof *files, compare_files);
    return error;
}
