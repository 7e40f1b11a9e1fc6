/* Looks through the data directory before the storage does. */
#include "finding.h"

#include "initial_dump.h"

#include "kv/data/replica_log.h"
#include "kv/disk/other_files.h"
#include "kv/disk/storage.h"
#include "kv/formats/segment_file.h"
#include "kv/rdb/read_file.h"
#include "kv/server/own_dump.h"
#include "kv/server/replace_data.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* --- one file ------------------------------------------------------------------------------ */

mode_t finding_type_of(const struct file_disk *d, const char *name)
{
    struct stat status;
    return fstatat(d->directory, name, &status, AT_SYMLINK_NOFOLLOW) == 0 ? status.st_mode & S_IFMT
                                                                          : 0;
}

FILE *finding_open_file(const struct file_disk *d, const char *name, int *error)
{
    struct stat status;
    int fd = openat(d->directory, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    bool regular = fd >= 0 && fstat(fd, &status) == 0 && S_ISREG(status.st_mode);
    *error = fd < 0 ? -errno : 0;
    FILE *file = regular ? fdopen(fd, "rb") : nullptr;
    if (file == nullptr && fd >= 0)
        close(fd);
    return file;
}

static bool has_dropped(const struct mark *m, struct allocator *allocator)
{
    struct vector vector, dropped;
    vector_init(&vector, allocator);
    vector_init(&dropped, allocator);
    bool result = mark_vectors(m, &vector, &dropped) != 0 || dropped.count > 0;
    vector_close(&vector);
    vector_close(&dropped);
    return result;
}

/* True if a segment or snapshot says that the node has never had a key. */
static bool file_is_blank(const struct file_disk *d, const char *name)
{
    struct segment_file f;
    struct segment_entry e;
    int more;
    FILE *file = finding_open_file(d, name, &more);
    if (file == nullptr)
        return false;
    more = segment_file_open(&f, file, d->allocator);
    if (more == 0)
        more = segment_file_header(&f);
    if (more == -EBADMSG && bytes_are_zero(buffer_bytes(&f.in))) {
        /* It was created ahead, if nothing but zeros follows. */
        f.reader = (struct segment_reader){
            .header.kind = SEGMENT_JOURNAL, .offset = SEGMENT_HEADER_BYTES, .zeros = true};
        more = 0;
    }
    bool blank = more == 0;
    while (blank && (more = segment_file_next(&f, &e)) > 0)
        blank = e.kind == ENTRY_RECORD
                    ? replica_record_is_blank(&e.record)
                    : e.kind == ENTRY_ZEROS || !has_dropped(&e.mark, d->allocator);
    segment_file_close(&f);
    fclose(file);
    return blank && more == 0;
}

bool finding_is_blank(const struct finding *f)
{
    const char *names = (const char *)buffer_bytes(&f->data).data;
    for (size_t at = 0; at < buffer_size(&f->data); at += FINDING_NAME_BYTES) {
        if (!file_is_blank(f->disk, names + at))
            return false;
    }
    return true;
}

/* --- the directory ------------------------------------------------------------------------- */

/* After segment_file_header(). */
static bool is_of_redis(const struct segment_file *f)
{
    return rdb_is_file(buffer_bytes(&f->in));
}

/* True for a backup, a dump.rdb, or a packed file that is damaged: unpacking it then says so. */
static bool is_backup(struct segment_file *f)
{
    int error = segment_file_header(f);
    if (is_of_redis(f))
        return true;
    return error == 0 ? f->reader.header.kind != SEGMENT_JOURNAL : f->plain.damage != nullptr;
}

static bool has_component(const char *path, const char *name)
{
    for (size_t size; *path != 0; path += size + (path[size] != 0)) {
        size = strcspn(path, "/");
        if (size == strlen(name) && memcmp(path, name, size) == 0)
            return true;
    }
    return false;
}

/* True for a mount or a link on the way to --backup-dir. The start must not enter it, because its file server may hang. */
static bool leads_to_backups(const struct finding *f, DIR *listing, const char *name)
{
    const int flags = AT_STATX_DONT_SYNC | AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT;
    struct statx status;
    return name[0] != '.' && has_component(f->options->backup_dir, name) &&
           statx(dirfd(listing), name, flags, STATX_TYPE, &status) == 0 &&
           (S_ISLNK(status.stx_mode) || (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0);
}

/* Opens a directory in the data directory, or "." for itself. NULL: errno says why. */
static DIR *open_listing(const struct file_disk *d, const char *name)
{
    int fd = openat(d->directory, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *listing = fd < 0 ? nullptr : fdopendir(fd);
    int error = errno;
    if (listing == nullptr && fd >= 0)
        close(fd);
    errno = error;
    return listing;
}

/* True for a directory with a file whose name is wanted. */
static bool holds(const struct file_disk *d, const char *name, bool (*is_wanted)(const char *))
{
    bool found = false;
    DIR *listing = open_listing(d, name);
    struct dirent *entry;
    while (listing != nullptr && !found && (entry = readdir(listing)) != nullptr)
        found = is_wanted(entry->d_name);
    if (listing != nullptr)
        closedir(listing);
    return found;
}

static void note_if_backup(struct finding *f, const char *path)
{
    struct segment_file segment;
    int error;
    FILE *file = finding_open_file(f->disk, path, &error);
    if (file == nullptr)
        return;
    if (segment_file_open(&segment, file, f->disk->allocator) == 0 && is_backup(&segment))
        snprintf(f->misplaced, sizeof f->misplaced, "%s", path);
    segment_file_close(&segment);
    fclose(file);
}

/* Looks for a backup in a directory. */
static void look_into(struct finding *f, const char *name)
{
    DIR *listing = open_listing(f->disk, name);
    struct dirent *entry;
    while (listing != nullptr && f->misplaced[0] == 0 && (entry = readdir(listing)) != nullptr) {
        char path[sizeof f->misplaced];
        snprintf(path, sizeof path, "%s/%s", name, entry->d_name);
        if (!leads_to_backups(f, listing, entry->d_name))
            note_if_backup(f, path);
    }
    if (listing != nullptr)
        closedir(listing);
}

static void finding_look_at(struct finding *f, const char *name)
{
    struct segment_file segment;
    int error;
    mode_t type = finding_type_of(f->disk, name);
    FILE *file = finding_open_file(f->disk, name, &error);
    if (file == nullptr) {
        if (error != 0 && !other_file_is_harmless(name) && (type == S_IFREG || type == S_IFLNK)) {
            snprintf(f->unreadable, sizeof f->unreadable, "%s", name);
            f->error = error;
        } else if (holds(f->disk, name, storage_is_data_name)) {
            snprintf(f->directory, sizeof f->directory, "%s", name);
        } else {
            look_into(f, name);
        }
        return;
    }
    bool backup = segment_file_open(&segment, file, f->disk->allocator) == 0 && is_backup(&segment);
    if (backup && storage_may_be_backup(name) && !initial_dump_is_unfinished(name)) {
        f->backups++;
        snprintf(f->backup, sizeof f->backup, "%s", name);
        f->of_redis = is_of_redis(&segment);
        f->dumps += f->of_redis;
        f->has_named_dump |= f->of_redis && strcmp(name, f->options->dump_name) == 0;
        f->packed = segment.plain.zstd != nullptr;
        f->plain = type == S_IFREG && !f->packed && segment.taken == SEGMENT_HEADER_BYTES &&
                   strlen(name) < DISK_NAME_BYTES;
    } else if (backup && storage_is_kept_name(name)) {
        /* The node has kept it, so it needs no warning at each start. */
    } else if (backup || other_file_may_have_keys(name, buffer_bytes(&segment.in))) {
        char padded[FINDING_NAME_BYTES] = "";
        snprintf(padded, sizeof padded, "%s", name);
        buffer_append(&f->others, bytes_of(padded, sizeof padded));
    }
    segment_file_close(&segment);
    fclose(file);
}

static bool is_of_aof(const struct finding *f, const char *name)
{
    return (initial_dump_is_aof_name(name) && !initial_dump_is_unfinished(name)) ||
           holds(f->disk, name, initial_dump_is_aof_name);
}

/* A save has logged these files, so they need no warning at each start. */
static bool is_kept_aof(const struct finding *f, const char *name)
{
    return storage_is_kept_name(name) &&
           (strncmp(name, f->aof.file, strlen(f->aof.file)) == 0 || is_of_aof(f, name));
}

/* The node's own dump is never newer than its journal, even if that has no keys. */
static bool is_outdated(const struct finding *f, const char *name)
{
    return strcmp(name, f->options->dump_name) == 0 && own_dump_is(f->disk->directory, name) &&
           holds(f->disk, ".", storage_is_data_name);
}

/* In a container, `rewind` saves the present data in the data directory, because that is its working directory. */
static bool is_saved_by_rewind(const char *name)
{
    return fnmatch("before-rewind-[0-9]*.backup", name, 0) == 0;
}

/* Beside keys, such a file needs no warning at each start. Without keys, it is a backup like any other. */
static void look_at_saved(struct finding *f, DIR *directory)
{
    rewinddir(directory);
    for (const struct dirent *entry; (entry = readdir(directory)) != nullptr;) {
        if (!is_saved_by_rewind(entry->d_name))
            continue;
        if (!finding_is_blank(f))
            return;
        finding_look_at(f, entry->d_name);
    }
}

int finding_look_through(struct finding *f)
{
    DIR *directory = open_listing(f->disk, ".");
    struct dirent *entry;
    char kept[FINDING_NAME_BYTES] = "";
    if (directory == nullptr)
        return -errno;
    while (errno = 0, (entry = readdir(directory)) != nullptr) {
        char name[FINDING_NAME_BYTES] = "";
        snprintf(name, sizeof name, "%s", entry->d_name);
        if (storage_is_data_name(name))
            buffer_append(&f->data, bytes_of(name, sizeof name));
        else if (strcmp(name, f->aof.name) == 0 || is_outdated(f, name) ||
                 is_saved_by_rewind(name) || strcmp(name, REPLACE_DATA_LAST) == 0 ||
                 leads_to_backups(f, directory, name))
            continue;
        else if (is_kept_aof(f, name))
            memcpy(kept, name, sizeof kept);
        else if (!storage_is_own_name(name) && is_of_aof(f, name))
            snprintf(f->other_aof, sizeof f->other_aof, "%s", name);
        else if (!storage_is_own_name(name))
            finding_look_at(f, name);
        else if (name[0] == '.' && strcmp(name, INITIAL_BACKUP_NAME) != 0 &&
                 strcmp(name, OWN_DUMP_UNFINISHED) != 0)
            note_if_backup(f, name);
    }
    int error = -errno;
    look_at_saved(f, directory);
    if (f->aof.name[0] == 0 && f->other_aof[0] == 0 && f->backups == 0 &&
        buffer_size(&f->data) == 0)
        memcpy(f->other_aof, kept, sizeof kept); /* do not start empty beside the only keys */
    error = buffer_failed(&f->data) || buffer_failed(&f->others) ? -ENOMEM : error;
    closedir(directory);
    if (f->has_named_dump && f->backups == f->dumps) { /* Redis ignores the others, too */
        f->backups = f->dumps = 1;
        snprintf(f->backup, sizeof f->backup, "%s", f->options->dump_name);
    }
    return error;
}
