/* The file is text. An empty line ends it, and a malformed row is skipped:
 *
 *   running | stopped
 *   TOPIC IS_FAULT WALL_MS REPEATS FIRST_WALL_MS TEXT      for each row, the oldest first
 *
 * It is overwritten in place, because a full disk has no room for a copy. */
#include "timeline_file.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

/* No version takes a hidden file for a backup. */
#define TIMELINE_FILE_NAME      ".events"
#define TIMELINE_FILE_MODE      0640
#define TIMELINE_FILE_FINISH_MS 500U
#define TIMELINE_FILE_LATEST_MS (UINT64_C(1) << 47)

static bool take_row_number(char **at, uint64_t most, uint64_t *number)
{
    const char *begin = *at;
    *number = strtoull(begin, at, 10);
    return *at != begin && *(*at)++ == ' ' && *number <= most;
}

static void read_timeline_row(struct timeline *t, char *line, struct moment started)
{
    struct timeline_row row = {};
    uint64_t topic = 0;
    uint64_t is_fault = 0;
    if (!take_row_number(&line, TIMELINE_TOPICS - 1, &topic) ||
        !take_row_number(&line, 1, &is_fault) ||
        !take_row_number(&line, TIMELINE_FILE_LATEST_MS, &row.event.wall_ms) ||
        !take_row_number(&line, INT64_MAX, &row.repeats) ||
        !take_row_number(&line, TIMELINE_FILE_LATEST_MS, &row.first_wall_ms))
        return;
    row.event.topic = (enum timeline_topic)topic;
    row.event.is_fault = is_fault != 0;
    snprintf(row.text, sizeof row.text, "%.*s", (int)sizeof row.text - 1, line);
    timeline_inherit(t, started, &row);
}

static bool read_timeline(struct timeline_file *f, struct timeline *t, struct moment started)
{
    if (read(f->fd, f->text, sizeof f->text - 1) <= 0)
        return false;
    char *line = f->text;
    for (char *end = strchr(line, '\n'); end != nullptr && end != line; end = strchr(line, '\n')) {
        *end = '\0';
        read_timeline_row(t, line, started);
        line = end + 1;
    }
    return strcmp(f->text, "running") == 0;
}

static void write_timelines(void *file)
{
    struct timeline_file *f = file;
    for (;;) {
        uv_sem_wait(&f->wake);
        if (!atomic_load(&f->is_writing))
            continue;
        const struct iovec all = {f->text, f->size};
        const ssize_t written = pwritev(f->fd, &all, 1, 0);
        (void)written; /* the next event writes all rows again */
        atomic_store(&f->is_writing, false);
    }
}

bool timeline_file_open(struct timeline_file *f, const char *directory, struct timeline *t,
                        struct moment started)
{
    char path[PATH_MAX + sizeof TIMELINE_FILE_NAME];
    uv_thread_t thread = {};
    snprintf(path, sizeof path, "%s/" TIMELINE_FILE_NAME, directory);
    f->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, TIMELINE_FILE_MODE);
    if (f->fd < 0)
        return false;
    const bool has_crashed = read_timeline(f, t, started);
    f->is_open =
        uv_sem_init(&f->wake, 0) == 0 && uv_thread_create(&thread, write_timelines, f) == 0;
    if (!f->is_open)
        close(f->fd);
    return has_crashed;
}

bool timeline_file_update(struct timeline_file *f, const struct timeline *t, bool is_stopped)
{
    if (atomic_load(&f->is_writing))
        return false;
    if (!f->is_open || (f->changes == t->changes && f->is_stopped == is_stopped))
        return true;
    f->changes = t->changes;
    f->is_stopped = is_stopped;
    f->size = (size_t)snprintf(f->text, sizeof f->text, "%s\n", is_stopped ? "stopped" : "running");
    for (const struct timeline_row *row = t->rows; row < t->rows + t->count; row++)
        f->size += (size_t)snprintf(f->text + f->size, sizeof f->text - f->size,
                                    "%d %d %" PRIu64 " %" PRIu64 " %" PRIu64 " %s\n",
                                    (int)row->event.topic, row->event.is_fault, row->event.wall_ms,
                                    row->repeats, row->first_wall_ms, row->text);
    f->text[f->size++] = '\n';
    atomic_store(&f->is_writing, true);
    uv_sem_post(&f->wake);
    return false;
}

void timeline_file_finish(struct timeline_file *f, const struct timeline *t)
{
    for (unsigned ms = 0; ms < TIMELINE_FILE_FINISH_MS && !timeline_file_update(f, t, true); ms++)
        uv_sleep(1);
}
