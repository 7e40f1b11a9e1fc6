/* A note is overwritten in place, which also works on a full disk. */
#include "notes.h"

#include "file_disk_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

bool notes_read(int directory, const char *name, void *at, size_t size)
{
    int fd = openat(directory, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    bool is_read = fd >= 0 && read(fd, at, size) == (ssize_t)size;
    if (fd >= 0)
        close(fd);
    if (!is_read)
        memset(at, 0, size);
    return is_read;
}

int notes_write(int directory, const char *name, const void *at, size_t size)
{
    int fd = openat(directory, name, O_WRONLY | O_CREAT | O_CLOEXEC, DIRECTORY_FILE_MODE);
    if (fd < 0)
        return -errno;
    int error = write(fd, at, size) < 0 ? -errno : directory_outcome(fdatasync(fd));
    close(fd);
    return error;
}
