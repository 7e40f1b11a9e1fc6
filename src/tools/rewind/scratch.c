#include "scratch.h"

#include <errno.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

struct room scratch_room_in(const char *directory)
{
    struct stat own;
    struct statvfs disk;
    if (stat(directory, &own) != 0 || statvfs(directory, &disk) != 0 || disk.f_blocks == 0)
        return (struct room){.free_bytes = UINT64_MAX};
    return (struct room){.disk_bytes = (uint64_t)disk.f_blocks * disk.f_frsize,
                         .device = own.st_dev,
                         .free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize};
}

static ssize_t write_scratch(void *scratch, const char *data, size_t size)
{
    struct scratch *s = scratch;
    if (s->error == 0 && fwrite(data, 1, size, s->file) != size)
        s->error = errno;
    errno = s->error;
    s->bytes += s->error == 0 ? size : 0;
    return s->error == 0 ? (ssize_t)size : 0;
}

int scratch_begin(struct scratch *s, const struct tool *t, const char *what)
{
    scratch_close(s);
    *s = (struct scratch){.what = what, .file = tool_temporary_file()};
    if (s->file != nullptr)
        s->writer = fopencookie(s, "w", (cookie_io_functions_t){.write = write_scratch});
    return s->writer != nullptr ? 0 : tool_cannot_copy(t, what, errno, "");
}

int scratch_end(struct scratch *s, const struct tool *t, int status)
{
    fclose(s->writer); /* write_scratch() notes its errors */
    s->writer = nullptr;
    if (s->error == 0 && fseeko(s->file, 0, SEEK_SET) != 0)
        s->error = errno;
    if (s->error == 0)
        return status;
    return tool_cannot_copy(t, s->what, s->error, "");
}

void scratch_close(struct scratch *s)
{
    if (s->writer != nullptr)
        fclose(s->writer);
    if (s->file != nullptr)
        fclose(s->file);
    s->writer = s->file = nullptr;
}

int scratch_copy(FILE *file, FILE *out, const struct tool *t)
{
    char block[1u << 16];
    bool can_read = fseeko(file, 0, SEEK_SET) == 0;
    while (can_read && !feof(file) && !ferror(out)) {
        size_t size = fread(block, 1, sizeof block, file);
        can_read = !ferror(file);
        fwrite(block, 1, size, out);
    }
    return can_read
               ? 0
               : tool_fail(t, STATUS_FAILED, "cannot read a temporary file: %s", strerror(errno));
}
