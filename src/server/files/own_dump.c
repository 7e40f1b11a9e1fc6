/* Replaces the node's dump, and keeps any other. */
#include "kv/server/own_dump.h"

#include "file_disk_internal.h"
#include "kv/server/arrivals.h"
#include "kv/server/given_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sys/stat.h>
#include <unistd.h>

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
    return read_checksum(directory, OWN_DUMP_NOTE, &noted) &&
           read_checksum(directory, name, &found) && noted == found;
}

int own_dump_create(struct own_dump *d, const char *directory)
{
    *d = (struct own_dump){.directory = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
    if (d->directory < 0)
        return -errno;
    unlinkat(d->directory, OWN_DUMP_UNFINISHED, 0);
    int fd = openat(d->directory, OWN_DUMP_UNFINISHED, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                    DIRECTORY_FILE_MODE);
    if (fd < 0)
        return -errno;
    d->file = fdopen(fd, "wb");
    if (d->file == NULL)
        close(fd);
    return d->file == NULL ? -ENOMEM : 0;
}

/* The new file gets the permissions of the old one, so that the backup job can still read it. */
static int make_way(struct own_dump *d, const char *name)
{
    struct stat status;
    if (fstatat(d->directory, name, &status, 0) != 0)
        return errno == ENOENT ? 0 : -errno;
    if (S_ISDIR(status.st_mode))
        return -EISDIR;
    fchmod(fileno(d->file), (status.st_mode & 0666) | S_IRUSR);
    return own_dump_is(d->directory, name) ? 0 : given_file_keep(d->directory, name, true, d->kept);
}

/* After a crash before the note, the next save only keeps one dump too many. */
static int write_note(int directory, uint64_t checksum)
{
    int fd = openat(directory, OWN_DUMP_NOTE, O_WRONLY | O_CREAT | O_CLOEXEC, DIRECTORY_FILE_MODE);
    if (fd < 0)
        return -errno;
    int error =
        write(fd, &checksum, sizeof checksum) < 0 ? -errno : directory_outcome(fdatasync(fd));
    close(fd);
    return error;
}

int own_dump_publish(struct own_dump *d, const char *name)
{
    uint64_t checksum;
    if (fflush(d->file) != 0)
        return -errno;
    arrivals_mark_saved(fileno(d->file));
    if (fdatasync(fileno(d->file)) != 0)
        return -errno;
    int error =
        read_checksum(d->directory, OWN_DUMP_UNFINISHED, &checksum) ? make_way(d, name) : -EIO;
    if (error == 0)
        error = arrivals_note_save(d->directory, OWN_DUMP_UNFINISHED, false);
    if (error == 0)
        error = directory_outcome(renameat(d->directory, OWN_DUMP_UNFINISHED, d->directory, name));
    if (error == 0)
        error = write_note(d->directory, checksum);
    if (error == 0)
        error = arrivals_note_save(d->directory, name, true);
    if (error != 0)
        return error;
    error = directory_outcome(fsync(d->directory));
    return directory_is_unsupported(error) ? 0 : error;
}

void own_dump_close(struct own_dump *d)
{
    if (d->file != NULL) {
        fclose(d->file);
        unlinkat(d->directory, OWN_DUMP_UNFINISHED, 0);
    }
    if (d->directory >= 0)
        close(d->directory);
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
