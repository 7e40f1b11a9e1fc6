/* Replaces the node's dump, and keeps any other. */
#include "kv/server/own_dump.h"

#include "file_disk_internal.h"
#include "notes.h"

#include "kv/server/arrivals.h"
#include "kv/server/given_file.h"
#include "kv/server/own_aof.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sys/file.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

/* A try fails only if the save of another node takes the name first. */
#define NAME_TRIES 100u

#define COPY_STEP_BYTES (64u << 20)

static bool read_checksum(int directory, const char *name, uint64_t *checksum)
{
    int fd = openat(directory, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return false;
    bool is_read = lseek(fd, -(off_t)sizeof *checksum, SEEK_END) >= 0 &&
                   read(fd, checksum, sizeof *checksum) == sizeof *checksum;
    close(fd);
    return is_read && *checksum != 0; /* 0 comes from "rdbchecksum no" */
}

bool own_dump_is(int directory, const char *name)
{
    uint64_t noted, found;
    return notes_read(directory, OWN_DUMP_NOTE, &noted, sizeof noted) &&
           read_checksum(directory, name, &found) && noted == found;
}

/* --- the unfinished file ------------------------------------------------------------------- */

static bool has_unfinished_name(int directory, int fd)
{
    struct stat file, named;
    return fstat(fd, &file) == 0 &&
           fstatat(directory, OWN_DUMP_UNFINISHED, &named, AT_SYMLINK_NOFOLLOW) == 0 &&
           file.st_ino == named.st_ino;
}

/* Removes the file once no save writes it. how: for flock(). Returns false if the name is still in the way. */
static bool remove_unfinished(int directory, int how)
{
    int fd = openat(directory, OWN_DUMP_UNFINISHED, O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT)
        return true;
    bool is_in_use = fd >= 0 && flock(fd, how) != 0 && errno == EWOULDBLOCK;
    bool is_gone =
        !is_in_use && ((fd >= 0 && !has_unfinished_name(directory, fd)) ||
                       unlinkat(directory, OWN_DUMP_UNFINISHED, 0) == 0 || errno == ENOENT);
    if (fd >= 0)
        close(fd);
    return is_gone;
}

/* Returns a descriptor or an error. */
static int create_named(struct own_dump *d)
{
    for (unsigned i = 0; i < NAME_TRIES; i++) {
        int fd = openat(d->directory, OWN_DUMP_UNFINISHED, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC,
                        DIRECTORY_FILE_MODE);
        if (fd < 0 && errno != EEXIST)
            return -errno;
        if (fd < 0 && !remove_unfinished(d->directory, LOCK_EX))
            break;
        if (fd < 0)
            continue;
        (void)flock(fd, LOCK_EX); /* not every file system has locks */
        d->is_named = has_unfinished_name(d->directory, fd);
        if (d->is_named)
            return fd;
        close(fd); /* another node has removed the file before it was locked */
    }
    return -EEXIST;
}

static int sync_dump(struct own_dump *d)
{
    if (fflush(d->file) != 0)
        return -errno;
    arrivals_mark_saved(fileno(d->file));
    return directory_outcome(fdatasync(fileno(d->file)));
}

/* A security policy can allow files without a name, but forbid links. */
static int copy_to_named(struct own_dump *d)
{
    int fd = create_named(d);
    if (fd < 0)
        return fd;
    off_t offset = 0;
    ssize_t size;
    while ((size = sendfile(fd, fileno(d->file), &offset, COPY_STEP_BYTES)) > 0)
        ;
    int error = size < 0 || dup3(fd, fileno(d->file), O_CLOEXEC) < 0 ? -errno : 0;
    close(fd);
    return error != 0 ? error : sync_dump(d);
}

/* A link cannot replace a file, so the dump has this name for a moment. */
static int name_unfinished(struct own_dump *d)
{
    char path[32];
    snprintf(path, sizeof path, "/proc/self/fd/%d", fileno(d->file));
    (void)flock(fileno(d->file), LOCK_EX);
    for (unsigned i = 0; !d->is_named && i < NAME_TRIES; i++) {
        d->is_named =
            linkat(AT_FDCWD, path, d->directory, OWN_DUMP_UNFINISHED, AT_SYMLINK_FOLLOW) == 0;
        if (!d->is_named && errno != EEXIST)
            return copy_to_named(d);
        if (!d->is_named && !remove_unfinished(d->directory, LOCK_EX))
            break;
    }
    return d->is_named ? 0 : -EEXIST;
}

int own_dump_create(struct own_dump *d, const char *directory)
{
    *d = (struct own_dump){.directory = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
    if (d->directory < 0)
        return -errno;
    (void)remove_unfinished(d->directory, LOCK_EX | LOCK_NB); /* the new file needs its space */
    int fd = openat(d->directory, ".", O_RDWR | O_TMPFILE | O_CLOEXEC, DIRECTORY_FILE_MODE);
    if (fd < 0)
        fd = create_named(d);
    if (fd < 0)
        return fd;
    d->file = fdopen(fd, "wb");
    if (d->file == nullptr)
        close(fd);
    return d->file == nullptr ? -ENOMEM : 0;
}

/* --- its name and its notes ---------------------------------------------------------------- */

/* The new file gets the permissions of the old one, so that the backup job can still read it. */
static int make_way(struct own_dump *d, const char *name)
{
    struct stat status;
    if (fstatat(d->directory, name, &status, 0) != 0)
        return errno == ENOENT ? 0 : -errno;
    if (S_ISDIR(status.st_mode))
        return -EISDIR;
    fchmod(fileno(d->file), (status.st_mode & 0666) | S_IRUSR);
    return own_dump_is(d->directory, name) ? 0 : given_file_keep_once(d->directory, name, d->kept);
}

void own_dump_adopt(int directory, const char *name)
{
    uint64_t checksum;
    if (read_checksum(directory, name, &checksum))
        (void)notes_write(directory, OWN_DUMP_NOTE, &checksum, sizeof checksum);
}

static int note_published(int directory, const char *name, uint64_t checksum)
{
    int error = notes_write(directory, OWN_DUMP_NOTE, &checksum, sizeof checksum);
    return error != 0 ? error : arrivals_note_save(directory, name, true);
}

/* Without the notes, the next save would keep the node's own dump. */
static void note_killed_save(int directory, const char *name)
{
    uint64_t checksum;
    if (arrivals_is_save_unfinished(directory, name) && read_checksum(directory, name, &checksum))
        (void)note_published(directory, name, checksum);
}

int own_dump_publish(struct own_dump *d, const char *name)
{
    uint64_t checksum;
    int error = sync_dump(d);
    if (error == 0)
        error = name_unfinished(d);
    if (error != 0)
        return error;
    /* The count of links must be durable before the old dump goes. */
    error = directory_outcome(fsync(fileno(d->file)));
    if (error != 0 && !directory_is_unsupported(error))
        return error;
    note_killed_save(d->directory, name);
    error = read_checksum(d->directory, OWN_DUMP_UNFINISHED, &checksum) ? make_way(d, name) : -EIO;
    if (error == 0)
        error = arrivals_note_save(d->directory, OWN_DUMP_UNFINISHED, false);
    if (error == 0)
        error = directory_outcome(renameat(d->directory, OWN_DUMP_UNFINISHED, d->directory, name));
    if (error != 0)
        return error;
    d->is_named = false;
    error = note_published(d->directory, name, checksum);
    if (error != 0)
        return error;
    error = directory_outcome(fsync(d->directory));
    return directory_is_unsupported(error) ? 0 : error;
}

void own_dump_close(struct own_dump *d)
{
    if (d->is_named)
        unlinkat(d->directory, OWN_DUMP_UNFINISHED, 0);
    if (d->file != nullptr)
        fclose(d->file);
    if (d->directory >= 0)
        close(d->directory);
}

void own_dump_tidy(const char *directory, const char *name, bool is_alone)
{
    int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return;
    if (is_alone) /* a killed converter keeps its lock until its sync has ended */
        unlinkat(fd, OWN_DUMP_UNFINISHED, 0);
    else
        (void)remove_unfinished(fd, LOCK_EX | LOCK_NB);
    if (is_alone)
        unlinkat(fd, OWN_AOF_UNFINISHED, 0);
    note_killed_save(fd, name);
    close(fd);
}

/* --- a node in memory only ----------------------------------------------------------------- */

static const char *own_dump_path(char path[PATH_MAX], const char *directory, const char *name)
{
    snprintf(path, PATH_MAX, "%s/%s", directory, name);
    return path;
}

int own_dump_note_peers(const char *directory, bool had_peers)
{
    int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    int result = had_peers ? openat(fd, OWN_DUMP_HAD_PEERS, O_RDONLY | O_CREAT | O_CLOEXEC,
                                    DIRECTORY_FILE_MODE)
                           : unlinkat(fd, OWN_DUMP_HAD_PEERS, 0);
    int error = result < 0 ? -errno : directory_outcome(fsync(fd));
    if (had_peers && result >= 0)
        close(result);
    close(fd);
    return directory_is_unsupported(error) ? 0 : error;
}

bool own_dump_had_peers(const char *directory)
{
    char path[PATH_MAX];
    return access(own_dump_path(path, directory, OWN_DUMP_HAD_PEERS), F_OK) == 0;
}

/* If the directory allows no change, it allows no save either. */
void own_dump_disown(const char *directory)
{
    char path[PATH_MAX];
    unlink(own_dump_path(path, directory, OWN_DUMP_NOTE));
}
