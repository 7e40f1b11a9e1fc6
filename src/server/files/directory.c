/* Opens and locks the directory of a file disk.
 *
 * Somebody can remove, rename or replace the directory while the node runs. Its descriptor then
 * still works, but the next start would not find what is written there. So directory_look() compares
 * the descriptor with the path, and directory_claim() opens what is there now. */
#include "file_disk_internal.h"

#include "../os/container.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define DIRECTORY_MODE 0750

int directory_outcome(int result)
{
    return result == 0 ? 0 : -errno;
}

bool directory_is_unsupported(int error)
{
    return error == -EINVAL || error == -EOPNOTSUPP || error == -ENOSYS;
}

int directory_sync(const struct file_disk *d)
{
    return d->unsyncable ? 0 : directory_outcome(fsync(d->directory));
}

int directory_sync_folder(int folder)
{
    int error = directory_outcome(fsync(folder));
    return directory_is_unsupported(error) ? 0 : error;
}

DIR *directory_list_folder(int directory, const char *name)
{
    int fd = openat(directory, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *files = fd < 0 ? nullptr : fdopendir(fd);
    if (files == nullptr && fd >= 0)
        close(fd);
    return files;
}

void directory_remove_folder(int directory, const char *name)
{
    struct stat status;
    bool is_folder =
        fstatat(directory, name, &status, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(status.st_mode);
    DIR *files = is_folder ? directory_list_folder(directory, name) : nullptr;
    if (files == nullptr)
        return;
    for (const struct dirent *file; (file = readdir(files)) != nullptr;)
        unlinkat(dirfd(files), file->d_name, 0);
    closedir(files);
    unlinkat(directory, name, AT_REMOVEDIR);
}

/* --- locks --------------------------------------------------------------------------------- */

static int lock_file(int fd, short type)
{
    struct flock lock = {.l_type = type, .l_whence = SEEK_SET};
    return directory_outcome(fcntl(fd, F_OFD_SETLK, &lock));
}

static bool has_no_locks(int error)
{
    return directory_is_unsupported(error) || error == -ENOLCK;
}

/* Replaces the read lock with a write lock. The two belong to different open files and exclude each
 * other, so the read lock must go first. If another process takes the lock in between: -EBUSY. */
static int lock_for_writing(struct file_disk *d)
{
    int fd = openat(d->directory, FILE_DISK_LOCK, O_RDWR | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    int error = lock_file(d->lock, F_UNLCK);
    if (error == 0)
        error = lock_file(fd, F_WRLCK);
    if (error != 0) {
        close(fd);
        bool taken = error == -EAGAIN || error == -EACCES || lock_file(d->lock, F_RDLCK) != 0;
        return taken ? -EBUSY : error;
    }
    close(d->lock);
    d->lock = fd;
    d->unclaimed = false;
    return 0;
}

/* Tests the lock without taking it, so that a node can still start. If the lock file cannot be
 * read, in_use stays false. */
static void look_at_lock(struct file_disk *d)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    d->lock = openat(d->directory, FILE_DISK_LOCK, O_RDONLY | O_CLOEXEC);
    d->in_use = d->lock >= 0 && fcntl(d->lock, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

/* On a file that is open for reading, fcntl() can only take a read lock. It excludes processes that
 * write; flock() also excludes other nodes that only read. */
static int lock_for_reading(int fd)
{
    int error = lock_file(fd, F_RDLCK);
    if (error == 0 && flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK)
        error = -EAGAIN;
    return error;
}

/* --- open ---------------------------------------------------------------------------------- */

#define ADVICE_BYTES 200

/* The images of Redis and Valkey give their volume to a user of their own. */
static void advise_owner(uid_t owner, char advice[ADVICE_BYTES])
{
    const unsigned own = geteuid();
    const bool in_container = runs_in_container();
    if (in_container && owner != 0 && owner != own)
        snprintf(advice, ADVICE_BYTES,
                 "; it belongs to uid %u, and simple-kv runs as uid %u: add the line "
                 "user: \"%u\" to the service (docker run: --user %u)",
                 (unsigned)owner, own, (unsigned)owner, (unsigned)owner);
    else
        snprintf(advice, ADVICE_BYTES, "; it must belong to the user that runs simple-kv, uid %u%s",
                 own, in_container ? ": run chown -R on the host" : "");
}

/* Writes into `reason` what is wrong with the directory and how to fix it. Returns `error`. */
static int directory_refuse(const struct file_disk *d, int error, const char *doing,
                            char reason[FILE_DISK_REASON_BYTES])
{
    const char *advice = "";
    char permission[ADVICE_BYTES];
    struct stat status;
    if (error == -EACCES || error == -EPERM) {
        advise_owner(stat(d->path, &status) == 0 ? status.st_uid : 0, permission);
        advice = permission;
    } else if (error == -ENOENT) {
        advice = "; the directory that it is to be in has to exist";
    } else if (error == -ENOTDIR) {
        advice = "; expected a directory, or nothing yet";
    } else if (error == -EROFS) {
        advice = "; expected one that can be written";
    } else if (error == -ENOSPC || error == -EDQUOT) {
        advice = "; the file system is full: make room on it";
    }
    snprintf(reason, FILE_DISK_REASON_BYTES, "%s directory \"%.200s\": cannot %s: %s%s",
             d->mode == FILE_DISK_SHARED ? "backup" : "data", d->path, doing, strerror(-error),
             advice);
    return error;
}

static int sync_parent(int directory)
{
    int parent = openat(directory, "..", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (parent < 0)
        return -errno;
    int error = directory_outcome(fsync(parent));
    close(parent);
    return directory_is_unsupported(error) ? 0 : error;
}

/* Uses this directory from now on. directory: taken, also on error. Returns 0 or an error. */
static int use_directory(struct file_disk *d, int directory)
{
    struct stat status;
    if (fstat(directory, &status) != 0) {
        int error = -errno;
        close(directory);
        return error;
    }
    if (d->directory >= 0)
        close(d->directory);
    d->directory = directory;
    d->device = status.st_dev;
    d->inode = status.st_ino;
    return 0;
}

static int open_path(struct file_disk *d, char reason[FILE_DISK_REASON_BYTES])
{
    bool creates = d->mode == FILE_DISK_OWN || d->mode == FILE_DISK_SHARED;
    bool created = creates && mkdir(d->path, DIRECTORY_MODE) == 0;
    if (creates && !created && errno != EEXIST)
        return directory_refuse(d, -errno, "create it", reason);
    int directory = open(d->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int error = directory < 0 ? -errno : use_directory(d, directory);
    if (error != 0)
        return directory_refuse(d, error, "open it", reason);
    error = created ? sync_parent(d->directory) : 0;
    return error == 0 ? 0 : directory_refuse(d, error, "sync the directory that it is in", reason);
}

/* Some images let every user write to their volume, but not read its files. This is checked before the lock file is
 * created: after the advice, the node runs as another user, which could not write this file. */
static int check_files_of_redis(const struct file_disk *d, char reason[FILE_DISK_REASON_BYTES])
{
    static const char *const NAMES[] = {"dump.rdb", "appendonlydir", "appendonly.aof"};
    char advice[ADVICE_BYTES];
    struct stat status;
    if (d->mode != FILE_DISK_OWN || faccessat(d->directory, FILE_DISK_LOCK, F_OK, 0) == 0)
        return 0;
    for (size_t i = 0; i < sizeof NAMES / sizeof NAMES[0]; i++) {
        if (fstatat(d->directory, NAMES[i], &status, 0) != 0 ||
            faccessat(d->directory, NAMES[i], R_OK, AT_EACCESS) == 0 || errno != EACCES)
            continue;
        advise_owner(status.st_uid, advice);
        snprintf(reason, FILE_DISK_REASON_BYTES, "data directory \"%.200s\": cannot read %s: %s%s",
                 d->path, NAMES[i], strerror(EACCES), advice);
        return -EACCES;
    }
    return 0;
}

bool file_disk_is_denied(const char *path, char reason[FILE_DISK_REASON_BYTES])
{
    struct file_disk d = {.path = path, .mode = FILE_DISK_LOOK, .directory = -1};
    int error = open_path(&d, reason);
    if (error != 0)
        return error == -EACCES;
    d.mode = FILE_DISK_OWN;
    error = check_files_of_redis(&d, reason);
    const bool has_lock = faccessat(d.directory, FILE_DISK_LOCK, F_OK, 0) == 0;
    if (error == 0 &&
        faccessat(d.directory, has_lock ? FILE_DISK_LOCK : ".", W_OK, AT_EACCESS) != 0)
        error = directory_refuse(&d, -errno, "write its file \"" FILE_DISK_LOCK "\"", reason);
    close(d.directory);
    return error == -EACCES;
}

/* The kernel releases the lock when this process ends, even if it crashes. */
static int take_lock(struct file_disk *d, char reason[FILE_DISK_REASON_BYTES])
{
    d->lock =
        openat(d->directory, FILE_DISK_LOCK, O_RDWR | O_CREAT | O_CLOEXEC, DIRECTORY_FILE_MODE);
    int error = d->lock < 0 ? -errno : 0;
    if (error == -EROFS && d->mode == FILE_DISK_OWN) {
        d->lock = openat(d->directory, FILE_DISK_LOCK, O_RDONLY | O_CLOEXEC);
        d->unclaimed = d->lock >= 0;
    }
    if (d->lock < 0)
        return directory_refuse(d, error, "write its file \"" FILE_DISK_LOCK "\"", reason);
    error = d->unclaimed ? lock_for_reading(d->lock) : lock_file(d->lock, F_WRLCK);
    d->unlockable = has_no_locks(error);
    if (error == 0 || d->unlockable)
        return 0;
    if (error != -EAGAIN && error != -EACCES)
        return directory_refuse(d, error, "lock its file \"" FILE_DISK_LOCK "\"", reason);
    snprintf(reason, FILE_DISK_REASON_BYTES,
             "data directory \"%.200s\": in use by another process; each node needs one of its own "
             "(--data-dir)",
             d->path);
    return -EBUSY;
}

/* Some shared folders, such as VirtualBox's, lack operations that protect the data. The node works
 * there, but the operator should know. */
static void directory_warn(const struct file_disk *d, char reason[FILE_DISK_REASON_BYTES])
{
    reason[0] = 0;
    if (!d->unsyncable && !d->unlockable)
        return;
    snprintf(reason, FILE_DISK_REASON_BYTES, "%s directory \"%.200s\": its file system%s%s%s",
             d->mode == FILE_DISK_SHARED ? "backup" : "data", d->path,
             d->unsyncable ? " cannot sync directories, so a power cut can lose new files" : "",
             d->unsyncable && d->unlockable ? ", and it" : "",
             d->unlockable ? " has no locks, so make sure that no other process uses the directory"
                           : "");
}

static void directory_note_absolute(struct file_disk *d)
{
    char here[FILE_DISK_PATH_BYTES];
    if (d->path[0] == '/' || getcwd(here, sizeof here) == nullptr)
        return;
    int size = snprintf(d->absolute, sizeof d->absolute, "%s/%s", here, d->path);
    if (size >= (int)sizeof d->absolute)
        d->absolute[0] = 0;
}

int directory_open(struct file_disk *d, char reason[FILE_DISK_REASON_BYTES])
{
    int error = open_path(d, reason);
    if (error == 0)
        error = check_files_of_redis(d, reason);
    if (error != 0)
        return error;
    if (d->mode == FILE_DISK_LOOK)
        look_at_lock(d);
    else if (d->mode != FILE_DISK_SHARED)
        error = take_lock(d, reason);
    if (error != 0)
        return error;
    d->unsyncable = d->mode != FILE_DISK_LOOK &&
                    directory_is_unsupported(directory_outcome(fsync(d->directory)));
    directory_warn(d, reason);
    directory_note_absolute(d);
    return 0;
}

/* --- a directory that was removed or replaced ---------------------------------------------- */

/* Returns 0 if the path still leads to the open directory, -ENOENT if it does not, or an error. */
static int compare_path(const struct file_disk *d)
{
    struct stat found;
    if (stat(d->path, &found) != 0)
        return -errno;
    return found.st_dev == d->device && found.st_ino == d->inode ? 0 : -ENOENT;
}

/* The same for the lock file. -EEXIST: there is another one. */
static int compare_lock(const struct file_disk *d)
{
    struct stat opened, found;
    if (fstatat(d->directory, FILE_DISK_LOCK, &found, AT_SYMLINK_NOFOLLOW) != 0 ||
        fstat(d->lock, &opened) != 0)
        return -errno;
    return found.st_dev == opened.st_dev && found.st_ino == opened.st_ino ? 0 : -EEXIST;
}

/* Creates and locks the lock file in `directory`. Returns a descriptor or an error. */
static int lock_again(const struct file_disk *d, int directory)
{
    int fd = openat(directory, FILE_DISK_LOCK, O_RDWR | O_CREAT | O_CLOEXEC, DIRECTORY_FILE_MODE);
    if (fd < 0)
        return -errno;
    int error = d->unlockable ? 0 : lock_file(fd, F_WRLCK);
    if (error == 0)
        return fd;
    close(fd);
    return error == -EAGAIN || error == -EACCES ? -ENOTEMPTY : error;
}

/* Creates the lock file again. */
static int relock(struct file_disk *d)
{
    int lock = lock_again(d, d->directory);
    if (lock < 0)
        return lock;
    close(d->lock);
    d->lock = lock;
    return 0;
}

/* Returns 0 if the file is as expected, -ENOENT if it is not, or an error. */
static int compare_file(const struct file_disk *d, const struct disk_expected *e)
{
    struct stat status;
    uint64_t sample = 0;
    if (fstatat(d->directory, e->name, &status, AT_SYMLINK_NOFOLLOW) != 0)
        return -errno;
    if (!S_ISREG(status.st_mode))
        return -ENOENT;
    if (e->sample != 0) {
        int fd = openat(d->directory, e->name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
        ssize_t got = fd < 0 ? -1 : pread(fd, &sample, sizeof sample, (off_t)e->sample_offset);
        int error = got < 0 ? -errno : 0;
        if (fd >= 0)
            close(fd);
        if (error != 0)
            return error;
    }
    return disk_is_expected(e, (uint64_t)status.st_size, sample) ? 0 : -ENOENT;
}

int directory_look(struct file_disk *d, struct disk_request *r)
{
    struct disk_expected e;
    r->name[0] = 0;
    int error = compare_path(d);
    for (size_t at = 0; error == 0 && at < r->expected.size; at += sizeof e) {
        memcpy(&e, r->expected.data + at, sizeof e);
        error = compare_file(d, &e);
        if (error != 0)
            memcpy(r->name, e.name, sizeof r->name);
    }
    if (error != 0 || d->lock < 0)
        return error;
    error = compare_lock(d);
    if (error == -ENOENT && relock(d) == 0)
        snprintf(r->name, sizeof r->name, "%s", FILE_DISK_LOCK);
    return error == -EEXIST ? -ENOENT : error;
}

/* True if the directory contains files, or cannot be read. Hidden files and the lock do not count. */
static bool has_files(int directory)
{
    struct dirent *entry;
    struct stat status;
    bool found = false;
    int fd = openat(directory, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *listing = fd < 0 ? nullptr : fdopendir(fd);
    if (listing == nullptr) {
        if (fd >= 0)
            close(fd);
        return true;
    }
    while (!found && (entry = readdir(listing)) != nullptr)
        found = entry->d_type != DT_DIR && entry->d_name[0] != '.' &&
                strcmp(entry->d_name, FILE_DISK_LOCK) != 0 &&
                fstatat(directory, entry->d_name, &status, AT_SYMLINK_NOFOLLOW) == 0 &&
                !S_ISDIR(status.st_mode);
    closedir(listing);
    return found;
}

/* Creates a directory whose parent exists, so that a power cut does not lose it. */
static int directory_create_synced(const char *path)
{
    if (mkdir(path, DIRECTORY_MODE) != 0)
        return -errno;
    int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0)
        return -errno;
    int error = sync_parent(directory);
    close(directory);
    return error;
}

/* Creates the directory again, and those above it that are missing, unless the file system that it
 * was on is no longer mounted: the node would fill another one. Only the backup directory may move
 * to another file system, if its parent is there. */
static int create_again(const struct file_disk *d, const char *path)
{
    char copy[FILE_DISK_PATH_BYTES];
    struct stat found;
    snprintf(copy, sizeof copy, "%s", path);
    const char *parent = dirname(copy);
    int error = directory_outcome(stat(parent, &found));
    if (error == -ENOENT)
        error = create_again(d, parent);
    else if (error == 0 && found.st_dev != d->device &&
             (d->mode != FILE_DISK_SHARED || path != d->path))
        error = -ENODEV;
    return error == 0 ? directory_create_synced(path) : error;
}

/* Returns a descriptor or an error. */
static int open_again(const struct file_disk *d)
{
    struct stat found;
    int error = stat(d->path, &found) == 0 ? 0 : -errno;
    if (error == -ENOENT)
        error = create_again(d, d->path);
    if (error != 0)
        return error;
    int directory = open(d->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0)
        return -errno;
    if (d->mode == FILE_DISK_SHARED)
        return directory;
    error = fstat(directory, &found) != 0 ? -errno
            : found.st_dev != d->device   ? -ENODEV
            : has_files(directory)        ? -ENOTEMPTY
                                          : sync_parent(directory);
    if (error == 0)
        return directory;
    close(directory);
    return error;
}

/* Nothing can be created in a working directory that was deleted. If it was only moved, the next start
 * is probably in the new place, so a relative path stays relative. */
static void directory_leave_deleted(struct file_disk *d)
{
    char here[FILE_DISK_PATH_BYTES];
    if (d->absolute[0] != 0 && getcwd(here, sizeof here) == nullptr && errno == ENOENT)
        d->path = d->absolute;
}

static int follow_path(struct file_disk *d)
{
    directory_leave_deleted(d);
    int directory = open_again(d);
    if (directory < 0)
        return directory;
    if (d->mode == FILE_DISK_SHARED)
        return use_directory(d, directory);
    int lock = lock_again(d, directory);
    if (lock < 0) {
        close(directory);
        return lock;
    }
    close(d->lock);
    d->lock = lock;
    return use_directory(d, directory);
}

int directory_claim(struct file_disk *d)
{
    if (d->unclaimed)
        return lock_for_writing(d);
    int error = compare_path(d);
    if (error == -ENOENT)
        return follow_path(d);
    if (error == 0 && d->lock >= 0)
        error = compare_lock(d);
    if (error == -EEXIST) /* it is that of another process, or came with files of another node */
        return -ENOTEMPTY;
    return error == -ENOENT ? relock(d) : error;
}
