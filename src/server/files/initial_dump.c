/* Converts the dump.rdb from which a node starts.
 *
 * Operators give the same file to several nodes, or to one that joins days later. So the records depend only on the
 * file, and are as old as the dump: as with a backup, all nodes get equal records, and later writes win. */
#include "initial_dump.h"

#include "kv/base/hash.h"
#include "kv/server/redis_dump.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#define FILE_MODE  0640
#define READ_BYTES (64u << 10)

static bool has_suffix(const char *name, const char *suffix)
{
    size_t size = strlen(name), wanted = strlen(suffix);
    return size >= wanted && strcmp(name + size - wanted, suffix) == 0;
}

bool initial_dump_is_aof_name(const char *name)
{
    return has_suffix(name, ".aof") || has_suffix(name, ".aof.manifest");
}

bool initial_dump_is_unfinished(const char *name)
{
    return strncmp(name, "temp-", 5) == 0 && has_suffix(name, ".rdb");
}

static void warn_in_log(void *log, const char *line)
{
    log_write(log, LOG_LEVEL_WARN, "%s", line);
}

/* Identifies the contents, and returns to the beginning. Returns 0 or an error. */
static int find_origin(FILE *dump, uint64_t *origin)
{
    uint8_t bytes[READ_BYTES];
    for (size_t got; (got = fread(bytes, 1, sizeof bytes, dump)) > 0;)
        *origin = hash_mix(*origin, hash_key(bytes_of(bytes, got)));
    return ferror(dump) || fseeko(dump, 0, SEEK_SET) != 0 ? -EIO : 0;
}

static int convert_into(struct redis_dump *r, FILE *dump, int fd, struct allocator *allocator)
{
    FILE *out = fdopen(fd, "wb");
    if (out == NULL) {
        close(fd);
        return -ENOMEM;
    }
    int error = find_origin(dump, &r->origin);
    if (error == 0)
        error = redis_dump_convert(r, dump, out, allocator);
    if (error == 0 && fdatasync(fd) != 0)
        error = -errno;
    fclose(out); /* already synced */
    return error;
}

bool initial_dump_convert(struct file_disk *d, FILE *dump, const char *name,
                          const struct options *o, struct log *log)
{
    struct redis_dump r = {.databases = o->databases,
                           .skip_unsupported = o->skip_unsupported,
                           .repeatable = true,
                           .warn = warn_in_log,
                           .context = log};
    log_write(log, LOG_LEVEL_INFO, "starting from the dump %s of Redis; the file stays unchanged",
              name);
    int fd = openat(d->directory, INITIAL_BACKUP_NAME, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC,
                    FILE_MODE);
    int error = fd < 0 ? -errno : convert_into(&r, dump, fd, d->allocator);
    if (error == 0)
        return true;
    log_write(log, LOG_LEVEL_ERROR, "cannot start from %s in the data directory: %s", name,
              r.reason[0] != 0 ? r.reason : strerror(-error));
    unlinkat(d->directory, INITIAL_BACKUP_NAME, 0);
    return false;
}
