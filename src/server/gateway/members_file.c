/* Reads and writes --gateway-members-file. A thread does that, so no client waits for the disk. */
#include "shell.h"

#include "../files/notes.h"
#include "kv/base/check.h"
#include "kv/server/gateway.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#define MEMBERS_FILE_RETRY_MS 5000u

/* The shards should get their ports from the file, not anew from a leader's map. But a sick disk must not stop the gateway. */
#define MEMBERS_FILE_PATIENCE_MS 1000u

static void members_file_read(uv_work_t *work)
{
    struct members_file *f = container_of(work, struct members_file, work);
    const int fd = open(f->path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    const ssize_t size = fd < 0 ? -1 : read(fd, f->content, sizeof f->content);
    f->error = size < 0 ? -errno : 0;
    f->size = size < 0 ? 0 : (size_t)size;
    if (fd >= 0)
        close(fd);
}

bool gateway_has_learnt(const struct options *o, const struct options_address *a)
{
    struct members_file *f = calloc(1, sizeof *f);
    if (f == nullptr)
        return false;
    f->path = o->gateway.members_file;
    members_file_read(&f->work);
    const bool is_listed =
        gateway_shards_memory_lists(bytes_of(f->content, f->size), a->host, a->port);
    free(f);
    return is_listed;
}

/* A power cut during the first write can leave zeros. */
static bool members_file_is_foreign(const struct members_file *f)
{
    struct frame_reader start = {.rest = bytes_of(f->content, f->size)};
    return f->size > 0 && f->content[0] != 0 && frame_read_u64(&start) != GATEWAY_MEMORY_MAGIC;
}

static void members_file_on_read(uv_work_t *work, int)
{
    struct shell *s = container_of(work, struct shell, members.work);
    struct members_file *f = &s->members;
    f->is_busy = false;
    f->awaited_mono_ms = 0;
    if (f->error != 0 && f->error != -ENOENT)
        log_write(&s->loop.log, LOG_LEVEL_WARN,
                  "cannot read %s (--gateway-members-file): %s; using only --gateway", f->path,
                  uv_strerror(f->error));
    if (members_file_is_foreign(f)) {
        log_write(&s->loop.log, LOG_LEVEL_WARN,
                  "%s is no file of a gateway, and stays as it is; delete it, or choose another "
                  "--gateway-members-file, and restart",
                  f->path);
        s->shards.list->core->config.keeps_members = false;
        f->path = nullptr;
        return;
    }
    if (f->size > 0 &&
        !gateway_shards_recall(&s->shards, loop_now(&s->loop), bytes_of(f->content, f->size)))
        log_write(&s->loop.log, LOG_LEVEL_INFO,
                  "ignoring %s: --gateway or --gateway-user has changed, or it is damaged",
                  f->path);
}

void members_file_open(struct shell *s, struct moment now)
{
    struct members_file *f = &s->members;
    if (!s->shards.list->core->config.keeps_members)
        return;
    f->path = s->loop.options->gateway.members_file;
    f->is_busy = uv_queue_work(&s->loop.uv, &f->work, members_file_read, members_file_on_read) == 0;
    f->awaited_mono_ms = now.mono_ms + MEMBERS_FILE_PATIENCE_MS;
}

static void members_file_write(uv_work_t *work)
{
    struct members_file *f = container_of(work, struct members_file, work);
    f->error = notes_write(AT_FDCWD, f->path, f->content, f->size);
}

static void members_file_on_written(uv_work_t *work, int)
{
    struct shell *s = container_of(work, struct shell, members.work);
    struct members_file *f = &s->members;
    f->is_busy = false;
    if (f->error != 0 && f->retry_mono_ms == 0)
        log_write(&s->loop.log, LOG_LEVEL_WARN,
                  "cannot write %s (--gateway-members-file): %s. After a restart, the gateway may "
                  "know only the addresses in --gateway",
                  f->path, uv_strerror(f->error));
    f->retry_mono_ms = f->error == 0 ? 0 : uv_now(&s->loop.uv) + MEMBERS_FILE_RETRY_MS;
}

void members_file_tick(struct shell *s, struct moment now)
{
    struct members_file *f = &s->members;
    if (f->path == nullptr || f->is_busy || now.mono_ms < f->retry_mono_ms)
        return;
    const struct bytes memory = gateway_shards_memory(&s->shards);
    if (memory.size == 0 || (f->error == 0 && bytes_equal(memory, bytes_of(f->content, f->size))))
        return;
    CHECK(memory.size <= sizeof f->content);
    memcpy(f->content, memory.data, memory.size);
    f->size = memory.size;
    f->is_busy =
        uv_queue_work(&s->loop.uv, &f->work, members_file_write, members_file_on_written) == 0;
}
