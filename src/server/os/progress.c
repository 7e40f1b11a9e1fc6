/* The thread that logs how far a file has been read. */
#include "kv/server/progress.h"

#include "kv/base/check.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#define PROGRESS_PERIOD_NS 1000000000u
#define PROGRESS_MIB       (1024.0 * 1024.0)

static void describe_locked(const struct progress *p, char text[PROGRESS_TEXT_BYTES])
{
    struct stat status;
    off_t at = p->fd < 0 ? -1 : lseek(p->fd, 0, SEEK_CUR);
    if (at < 0 || fstat(p->fd, &status) != 0)
        snprintf(text, PROGRESS_TEXT_BYTES, "%s", p->step);
    else if (at >= status.st_size)
        snprintf(text, PROGRESS_TEXT_BYTES, "%s: %.1f MiB", p->step, (double)at / PROGRESS_MIB);
    else
        snprintf(text, PROGRESS_TEXT_BYTES, "%s: %u %% of %.1f MiB", p->step,
                 (unsigned)(100 * at / status.st_size), (double)status.st_size / PROGRESS_MIB);
}

void progress_describe(struct progress *p, char text[PROGRESS_TEXT_BYTES])
{
    uv_mutex_lock(&p->lock);
    describe_locked(p, text);
    uv_mutex_unlock(&p->lock);
}

static void progress_run(void *argument)
{
    struct progress *p = argument;
    char text[PROGRESS_TEXT_BYTES];
    uv_mutex_lock(&p->lock);
    while (p->step != nullptr) {
        if (uv_cond_timedwait(&p->ended, &p->lock, PROGRESS_PERIOD_NS) == 0 || p->step == nullptr)
            continue;
        describe_locked(p, text);
        log_write(p->log, LOG_LEVEL_INFO, "%s", text);
    }
    uv_mutex_unlock(&p->lock);
}

static void replace_step(struct progress *p, const char *step, int fd)
{
    uv_mutex_lock(&p->lock);
    int old = p->fd;
    p->step = step;
    p->fd = fd;
    uv_mutex_unlock(&p->lock);
    if (old >= 0)
        close(old);
}

void progress_step(struct progress *p, const char *step, FILE *file)
{
    int fd = fcntl(fileno(file), F_DUPFD_CLOEXEC, 0);
    if (p->has_begun) {
        replace_step(p, step, fd);
        return;
    }
    CHECK(uv_mutex_init(&p->lock) == 0 && uv_cond_init(&p->ended) == 0);
    p->has_begun = true;
    p->step = step;
    p->fd = fd;
    p->has_thread = uv_thread_create(&p->thread, progress_run, p) == 0;
    p->on_begin(p);
}

void progress_close(struct progress *p)
{
    if (!p->has_begun)
        return;
    replace_step(p, nullptr, -1);
    uv_cond_signal(&p->ended);
    if (p->has_thread)
        uv_thread_join(&p->thread);
    uv_cond_destroy(&p->ended);
    uv_mutex_destroy(&p->lock);
}
