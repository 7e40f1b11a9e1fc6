#include "output.h"

#include "container.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <sys/stat.h>
#include <unistd.h>

#define OUTPUT_FILE_MODE   0640
#define OUTPUT_LINKS_MAX   40 /* as in Linux */
#define OUTPUT_PACKERS_MAX 4 /* threads; a node gives up a backup that falls too far behind */

/* The room that a container must have for each such thread. A thread maps up to half of it. Without threads, zstd takes 4 MiB. */
#define OUTPUT_PACKER_ROOM_BYTES (UINT64_C(128) << 20)

/* --- writing ---------------------------------------------------------------------------------- */

static void output_put(struct output *o, const char *data, size_t size)
{
    while (size > 0 && o->error == 0) {
        ssize_t written = write(o->fd, data, size);
        if (written < 0) {
            o->error = errno == EINTR ? 0 : errno;
            continue;
        }
        data += written;
        size -= (size_t)written;
        o->bytes += (uint64_t)written;
    }
}

static void output_pack(struct output *o, const char *data, size_t size, ZSTD_EndDirective end)
{
    char packed[OUTPUT_BUFFER_BYTES];
    ZSTD_inBuffer in = {.src = data, .size = size};
    for (size_t left = 1; o->error == 0 && (end == ZSTD_e_end ? left > 0 : in.pos < in.size);) {
        ZSTD_outBuffer out = {.dst = packed, .size = sizeof packed};
        left = ZSTD_compressStream2(o->zstd, &out, &in, end);
        o->error = ZSTD_isError(left) ? ENOMEM : 0;
        output_put(o, packed, out.pos);
    }
}

static ssize_t output_write(void *output, const char *data, size_t size)
{
    struct output *o = output;
    if (o->zstd != nullptr)
        output_pack(o, data, size, ZSTD_e_continue);
    else
        output_put(o, data, size);
    errno = o->error;
    return o->error == 0 ? (ssize_t)size : 0;
}

int output_complain(const struct output *o)
{
    if (o->is_stdout && o->error == EPIPE)
        return STATUS_NO_READER;
    return tool_fail(o->tool, STATUS_FAILED, "cannot write %s: %s",
                     o->is_stdout ? "to stdout" : o->path, strerror(o->error));
}

/* --- the beginning ---------------------------------------------------------------------------- */

static const char *output_directory(const struct output *o, char out[PATH_MAX])
{
    return dirname(strcpy(out, o->path));
}

/* A link stays, and its target gets the data. That need not exist yet. Returns an errno, or 0. */
static int output_follow_links(struct output *o)
{
    char target[PATH_MAX], directory[PATH_MAX];
    for (int i = 0; i < OUTPUT_LINKS_MAX; i++) {
        ssize_t size = readlink(o->path, target, sizeof target - 1);
        if (size < 0)
            return 0;
        target[size] = '\0';
        const char *base = target[0] == '/' ? "" : output_directory(o, directory);
        if (snprintf(o->path, sizeof o->path, "%s%s%s", base, base[0] == '\0' ? "" : "/", target) >=
            (int)sizeof o->path)
            return ENAMETOOLONG;
    }
    return ELOOP;
}

/* A file without a name goes even after SIGKILL, but not every file system has such files. Returns an errno, or 0. */
static int output_create(struct output *o)
{
    char directory[PATH_MAX];
    snprintf(o->part, sizeof o->part, "%s.part.%" PRIx32, o->path, (uint32_t)uv_hrtime());
    tool_unfinished(o->tool, o->part);
    if (access("/proc/self/fd", F_OK) == 0)
        o->fd = open(output_directory(o, directory), O_TMPFILE | O_WRONLY | O_CLOEXEC,
                     OUTPUT_FILE_MODE);
    if (o->fd >= 0)
        return 0;
    o->fd = open(o->part, O_CREAT | O_EXCL | O_WRONLY | O_CLOEXEC, OUTPUT_FILE_MODE);
    o->has_part = o->fd >= 0;
    return o->has_part ? 0 : errno;
}

static int output_count_packers(void)
{
    uint64_t processors = (uint64_t)sysconf(_SC_NPROCESSORS_ONLN);
    uint64_t count = container_room_bytes() / OUTPUT_PACKER_ROOM_BYTES;
    count = count < processors ? count : processors;
    return count < OUTPUT_PACKERS_MAX ? (int)count : OUTPUT_PACKERS_MAX;
}

/* Returns an errno, or 0. */
static int output_begin_packing(struct output *o)
{
    const char *suffix = strrchr(o->path, '.');
    if (suffix == nullptr || strcmp(suffix, ".zst") != 0)
        return 0;
    if ((o->zstd = ZSTD_createCCtx()) == nullptr)
        return ENOMEM;
    ZSTD_CCtx_setParameter(o->zstd, ZSTD_c_checksumFlag, 1);
    ZSTD_CCtx_setParameter(o->zstd, ZSTD_c_nbWorkers, output_count_packers());
    return 0;
}

static int output_open_file(struct output *o)
{
    struct stat old;
    bool exists = stat(o->path, &old) == 0;
    if (exists && S_ISDIR(old.st_mode))
        return tool_misused(o->tool, "%s is a directory; expected the name of a file", o->path);
    if (exists && !S_ISREG(old.st_mode))
        return tool_misused(
            o->tool, "%s is no plain file; - as the name is stdout, which goes anywhere", o->path);
    o->error = exists && o->mode == OUTPUT_IS_NEW ? EEXIST : output_follow_links(o);
    o->error = o->error != 0 ? o->error : output_create(o);
    o->error = o->error != 0 ? o->error : output_begin_packing(o);
    return o->error != 0 ? output_complain(o) : 0;
}

int output_open(struct output *o, struct tool *t, const char *path, enum output_mode mode)
{
    *o = (struct output){.tool = t, .mode = mode, .is_stdout = strcmp(path, "-") == 0};
    o->fd = o->is_stdout ? STDOUT_FILENO : -1;
    if (snprintf(o->path, sizeof o->path, "%s", path) >= (int)sizeof o->path || path[0] == '\0') {
        o->error = path[0] == '\0' ? ENOENT : ENAMETOOLONG;
        return output_complain(o);
    }
    int status = o->is_stdout ? 0 : output_open_file(o);
    if (status != 0)
        return status;
    o->file = fopencookie(o, "w", (cookie_io_functions_t){.write = output_write});
    if (o->file == nullptr)
        return tool_fail(t, STATUS_FAILED, "out of memory");
    (void)setvbuf(o->file, o->buffer, _IOFBF, sizeof o->buffer);
    return 0;
}

/* --- the end ---------------------------------------------------------------------------------- */

int output_sync(struct output *o)
{
    if (o->file != nullptr) {
        fclose(o->file); /* output_write() notes its errors */
        o->file = nullptr;
        if (o->zstd != nullptr)
            output_pack(o, nullptr, 0, ZSTD_e_end);
        if (o->error == 0 && !o->is_stdout && fsync(o->fd) != 0)
            o->error = errno;
    }
    return o->error != 0 ? output_complain(o) : 0;
}

static bool output_name_part(struct output *o)
{
    char self[32];
    snprintf(self, sizeof self, "/proc/self/fd/%d", o->fd);
    o->has_part = o->has_part || linkat(AT_FDCWD, self, AT_FDCWD, o->part, AT_SYMLINK_FOLLOW) == 0;
    return o->has_part;
}

/* Some file systems lack RENAME_NOREPLACE, and others hard links. */
static bool output_rename_part(const struct output *o)
{
    if (o->mode == OUTPUT_REPLACES)
        return rename(o->part, o->path) == 0;
    return renameat2(AT_FDCWD, o->part, AT_FDCWD, o->path, RENAME_NOREPLACE) == 0 ||
           (errno != EEXIST && link(o->part, o->path) == 0);
}

/* Returns 0 or an errno. A directory that this user may only write to cannot be synced, nor can those of some file systems.
 * That is no reason to fail. */
static int output_sync_directory(const struct output *o)
{
    char directory[PATH_MAX];
    int fd = open(output_directory(o, directory), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return 0;
    int error = fsync(fd) != 0 ? errno : 0;
    close(fd);
    return error == EIO || error == ENOSPC || error == EDQUOT ? error : 0;
}

int output_finish(struct output *o)
{
    int status = output_sync(o);
    if (status != 0 || o->is_stdout)
        return status;
    o->error = output_name_part(o) && output_rename_part(o) ? output_sync_directory(o) : errno;
    if (o->error != 0)
        return output_complain(o);
    tool_say("%s: %" PRIu64 " bytes", o->path, o->bytes);
    return 0;
}

void output_close(struct output *o)
{
    if (o->tool == nullptr)
        return;
    if (o->file != nullptr) {
        o->error = ECANCELED; /* so that nothing more is written */
        fclose(o->file);
    }
    ZSTD_freeCCtx(o->zstd);
    if (!o->is_stdout && o->fd >= 0)
        close(o->fd);
    if (o->has_part)
        unlink(o->part);
    tool_unfinished(o->tool, "");
    o->tool = nullptr;
}
