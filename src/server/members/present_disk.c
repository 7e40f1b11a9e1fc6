/* Reads the members file at the start. Afterwards a thread writes it, so no client waits for the disk. */
#include "present.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define PRESENT_RETRY_MS 5000u

static int sync_folder_of(const char *path)
{
    char copy[OPTIONS_TEXT_MAX];
    snprintf(copy, sizeof copy, "%s", path);
    const int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const int error = fd >= 0 && (fsync(fd) == 0 || errno == EINVAL) ? 0 : -errno;
    if (fd >= 0)
        close(fd);
    return error;
}

static int replace_whole_file(const char *path, struct bytes text)
{
    char next[OPTIONS_TEXT_MAX + sizeof ".new"];
    snprintf(next, sizeof next, "%s.new", path);
    const int fd = open(next, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0640);
    if (fd < 0)
        return -errno;
    errno = ENOSPC; /* for a short write */
    const bool is_written = write(fd, text.data, text.size) == (ssize_t)text.size &&
                            fsync(fd) == 0 && rename(next, path) == 0;
    const int error = is_written ? sync_folder_of(path) : -errno;
    close(fd);
    if (!is_written)
        unlink(next);
    return error;
}

static int store_present_file(const struct present_file *f, const char *path)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer text;
    buffer_init(&text, &allocator);
    present_file_put(f, &text);
    const int error =
        buffer_failed(&text) ? -ENOMEM : replace_whole_file(path, buffer_bytes(&text));
    buffer_close(&text);
    return error;
}

static void warn_of_failed_write(struct present *p, int error)
{
    log_write(&p->loop->log, LOG_LEVEL_WARN,
              "cannot write %s (--members-file): %s. Until the node can, run `simple-kv init "
              "--update` after each change of the members",
              p->options.members_file, uv_strerror(error));
}

/* --- the start ------------------------------------------------------------------------------- */

/* Only a write shows that the node could have kept the file up to date. */
void present_disk_read(struct present *p)
{
    const struct options *o = &p->options;
    const char *problem = present_file_load(&p->file, o->members_file);
    const struct present_file *found = problem == nullptr ? &p->file : nullptr;
    const int error = found != nullptr ? store_present_file(found, o->members_file) : 0;
    p->choice = present_choose(found, o, error == 0);
    p->loop->members_file_works = error == 0;
    if (error != 0)
        warn_of_failed_write(p, error);
    else if (!p->choice.may_begin)
        log_write(
            &p->loop->log, LOG_LEVEL_WARN,
            "cannot use %s (--members-file): %s. The node writes it again once it has a leader",
            o->members_file,
            problem != nullptr ? problem : "it is for another name, cluster or address");
    if (!p->choice.is_own)
        present_file_init(&p->file, o);
}

/* --- later writes ---------------------------------------------------------------------------- */

/* The operator may have changed the configuration since the start. New members are later than that change. */
static void note_given_of_now(const struct present *p, struct present_file *f)
{
    char error[OPTIONS_ERROR_BYTES];
    struct stat config;
    int argc = 0;
    if (stat(p->options.config_path, &config) != 0 || !S_ISREG(config.st_mode))
        return;
    while (p->argv[argc] != nullptr)
        argc++;
    struct options *o = malloc(sizeof *o);
    if (o != nullptr && options_parse(o, argc, p->argv, environ, error, sizeof error) == 0)
        f->given = present_given_of(o);
    free(o);
}

/* Emptying needs no disk space, and keeps the node from beginning a cluster with too few members. */
static void write_in_thread(uv_work_t *work)
{
    struct present *p = container_of(work, struct present, write.work);
    struct present_write *w = &p->write;
    if (w->has_new_members)
        note_given_of_now(p, &w->file);
    w->error = store_present_file(&w->file, p->options.members_file);
    if (w->error != 0 && w->has_grown && truncate(p->options.members_file, 0) != 0)
        w->error = -errno;
}

static void present_on_written(uv_work_t *work, int)
{
    struct present *p = container_of(work, struct present, write.work);
    const struct present_write *w = &p->write;
    p->is_busy = false;
    p->loop->members_file_works = w->error == 0;
    if (w->error == 0) {
        p->file.given = w->file.given;
        p->stored_count = w->file.count != 0 ? w->file.count : p->stored_count;
        p->retry_mono_ms = 0;
        return;
    }
    if (p->retry_mono_ms == 0)
        warn_of_failed_write(p, w->error);
    p->is_dirty = true;
    p->has_new_members = p->has_new_members || w->has_new_members;
    p->retry_mono_ms = uv_now(&p->loop->uv) + PRESENT_RETRY_MS;
}

/* Without members, the file would say that the configuration is up to date. So a node that was not sure of that waits. */
void present_disk_tick(struct present *p, struct moment now)
{
    struct present_write *w = &p->write;
    if (!p->is_dirty || p->is_busy || now.mono_ms < p->retry_mono_ms ||
        (p->file.count == 0 && !p->choice.may_begin))
        return;
    w->file = p->file;
    w->has_new_members = p->has_new_members;
    w->has_grown = p->count > p->stored_count;
    p->is_busy = uv_queue_work(&p->loop->uv, &w->work, write_in_thread, present_on_written) == 0;
    if (p->is_busy)
        p->is_dirty = p->has_new_members = false;
}
