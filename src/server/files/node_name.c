/* Chooses the name of a node, and keeps that of a container in its volume. */
#include "node_name.h"

#include "file_disk_internal.h"
#include "kv/base/hash.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Of the host name in the name of a node, so that a port fits after it. */
#define HOST_BYTES_MAX (OPTIONS_NAME_BYTES_MAX - 6)

#define FIRST_HOST_FILE    ".first-host"
#define FIRST_HOST_BYTES   80
#define CONTAINER_ID_BYTES 12

static bool begins_with_container_id(const char *text)
{
    return strspn(text, "0123456789abcdef") == CONTAINER_ID_BYTES;
}

static bool first_host_format(int fd, const char *host, char line[FIRST_HOST_BYTES])
{
    struct statx status = {};
    if (statx(fd, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &status) != 0)
        return false;
    if ((status.stx_mask & STATX_BTIME) == 0)
        status.stx_btime = (struct statx_timestamp){};
    snprintf(line, FIRST_HOST_BYTES, "%.*s %llu %lld.%09u\n", CONTAINER_ID_BYTES, host,
             (unsigned long long)status.stx_ino, (long long)status.stx_btime.tv_sec,
             status.stx_btime.tv_nsec);
    return true;
}

/* Returns false, with `host` unchanged, if the file is missing, damaged or a copy. */
static bool first_host_read(const char *path, char *host)
{
    char found[FIRST_HOST_BYTES] = "", expected[FIRST_HOST_BYTES];
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return false;
    const bool fits = read(fd, found, sizeof found - 1) > 0 && begins_with_container_id(found) &&
                      first_host_format(fd, found, expected) && strcmp(found, expected) == 0;
    close(fd);
    if (fits)
        memcpy(host, found, CONTAINER_ID_BYTES);
    return fits;
}

/* Returns 0 or an errno. */
static int first_host_write(const char *path, const char *host)
{
    char line[FIRST_HOST_BYTES];
    unlink(path);
    const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, DIRECTORY_FILE_MODE);
    if (fd < 0)
        return errno;
    const bool written =
        first_host_format(fd, host, line) && write(fd, line, strlen(line)) > 0 && fsync(fd) == 0;
    const int error = written ? 0 : errno;
    close(fd);
    return error;
}

/* A node in memory only does not lock its directory, which its peers might share. */
static bool has_own_volume(const struct options *o)
{
    return (o->in_redis_image || getenv("SIMPLE_KV_IMAGE") != nullptr) &&
           (o->data_dir[0] != '\0' || (o->has_one_port && o->backup_dir[0] != '\0'));
}

static void take_first_host(const struct loop *l, char *host)
{
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/" FIRST_HOST_FILE, options_dump_dir(l->options));
    if (l->options->name[0] != '\0' || !begins_with_container_id(host) ||
        host[CONTAINER_ID_BYTES] != '\0') {
        unlink(path); /* the operator has chosen a name, so the cluster forgets the first one */
        return;
    }
    const int error = first_host_read(path, host) ? 0 : first_host_write(path, host);
    if (error != 0)
        log_write(&l->log, LOG_LEVEL_WARN,
                  "cannot write %s: %s; in a new container, this node will have another name, "
                  "unless you set --name",
                  path, strerror(error));
}

void node_name_choose(const struct loop *l, uint16_t port, char name[OPTIONS_TEXT_MAX])
{
    char host[HOST_NAME_MAX + 1] = "localhost";
    gethostname(host, sizeof host - 1);
    if (has_own_volume(l->options))
        take_first_host(l, host);
    /* The hash keeps a host name that is cut apart from others that begin in the same way. */
    if (strlen(host) > HOST_BYTES_MAX)
        snprintf(host + HOST_BYTES_MAX - 9, 10, "-%08x", (unsigned)hash_checksum(bytes_text(host)));
    if (l->options->name[0] != '\0')
        snprintf(name, OPTIONS_TEXT_MAX, "%s", l->options->name);
    else
        snprintf(name, OPTIONS_TEXT_MAX, "%.*s:%u", HOST_BYTES_MAX, host, (unsigned)port);
}
