/* Starts, watches and ends the process of a converter. */
#include "kv/server/converter.h"
#include "spawn_self.h"

#include "kv/base/check.h"
#include "kv/client/job.h"
#include "kv/server/process.h"

#include <errno.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#define REAP_MS 10u

struct converter {
    struct host *host;
    struct session *session; /* of SYNC; NULL for a save */
    bool *waits; /* of a save */
    enum converter_files files; /* of a save */
    pid_t pid;
    int fd;
    uv_poll_t poll;
    uv_timer_t reaper; /* after converter_close() */
};

/* --- the end ------------------------------------------------------------------------------- */

static void converter_free(uv_handle_t *reaper)
{
    struct converter *c = container_of((uv_timer_t *)reaper, struct converter, reaper);
    c->host->converters--;
    allocator_free(&c->host->loop->allocator, c);
}

/* Does not wait: the process can take long to give up its files. */
static void converter_reap(uv_timer_t *reaper)
{
    const struct converter *c = container_of(reaper, struct converter, reaper);
    if (waitpid(c->pid, nullptr, WNOHANG) != 0)
        uv_close((uv_handle_t *)reaper, converter_free);
}

static void converter_on_closed(uv_handle_t *poll)
{
    struct converter *c = container_of((uv_poll_t *)poll, struct converter, poll);
    close(c->fd);
    uv_timer_init(&c->host->loop->uv, &c->reaper);
    uv_timer_start(&c->reaper, converter_reap, 0, REAP_MS);
}

static void converter_close(void *converter)
{
    struct converter *c = converter;
    kill(c->pid, SIGKILL);
    uv_close((uv_handle_t *)&c->poll, converter_on_closed);
}

/* --- the start ----------------------------------------------------------------------------- */

/* fd becomes the input and the output of the process. Returns 0 or an errno. */
static int converter_spawn(struct converter *c, int fd)
{
    char name[] = CONVERTER_PROGRAM_NAME, directory[OPTIONS_TEXT_MAX], dump[OPTIONS_TEXT_MAX];
    char files[] = {(char)c->files, '\0'}, folder[OPTIONS_TEXT_MAX], single[OPTIONS_TEXT_MAX];
    char compresses[] = {c->host->loop->node->replica.config.compresses_dumps ? 'y' : 'n', '\0'};
    snprintf(folder, sizeof folder, "%s", c->host->loop->options->append_dir);
    snprintf(single, sizeof single, "%s", c->host->loop->options->append_name);
    snprintf(dump, sizeof dump, "%s", c->host->loop->options->dump_name);
    snprintf(directory, sizeof directory, "%s",
             c->session == nullptr ? options_dump_dir(c->host->loop->options)
                                   : c->host->loop->options->data_dir);
    return spawn_self(&c->pid, fd, fd,
                      (char *[]){name, compresses, directory,
                                 c->session == nullptr ? dump : nullptr, files, folder, single,
                                 nullptr});
}

/* Returns 0 or an errno. After an error, nothing is open. */
static int converter_start(struct converter *c)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0)
        return errno;
    c->fd = pair[0];
    int error = converter_spawn(c, pair[1]);
    close(pair[1]);
    if (error != 0) {
        close(c->fd);
        return error;
    }
    CHECK(uv_poll_init(&c->host->loop->uv, &c->poll, c->fd) == 0); /* it no longer blocks */
    return 0;
}

static struct converter *converter_new(struct host *h, struct session *s,
                                       enum converter_files files, const char **why)
{
    struct converter *c = allocator_zalloc(&h->loop->allocator, sizeof *c);
    if (c != nullptr)
        *c = (struct converter){.host = h, .session = s, .files = files};
    int error = c == nullptr ? ENOMEM : converter_start(c);
    if (error != 0) {
        *why = strerror(error);
        allocator_free(&h->loop->allocator, c);
        return nullptr;
    }
    h->converters++;
    return c;
}

static void *converter_open(void *owner, struct session *s, const char **why)
{
    struct host *h = owner;
    if (h->converters < CONVERTERS_MAX)
        return converter_new(h, s, CONVERTER_DUMP, why);
    *why = "too many are under way; try again later";
    return nullptr;
}

void *converter_open_save(struct host *h, enum converter_files files, bool *waits, const char **why)
{
    struct converter *c = converter_new(h, nullptr, files, why);
    if (c != nullptr)
        c->waits = waits;
    return c;
}

/* --- bytes --------------------------------------------------------------------------------- */

/* After an error, the next read or write reports it. */
static void converter_on_ready(uv_poll_t *poll, int, int)
{
    const struct converter *c = container_of(poll, struct converter, poll);
    uv_poll_stop(poll);
    if (c->session != nullptr)
        job_wake(c->session);
    else
        *c->waits = false;
}

static int64_t converter_result(struct converter *c, ssize_t size, int event)
{
    if (size >= 0)
        return size;
    if (errno != EAGAIN && errno != EINTR)
        return -errno;
    if (c->session == nullptr)
        *c->waits = true;
    return uv_poll_start(&c->poll, event, converter_on_ready) == 0 ? -EAGAIN : -EIO;
}

static int64_t converter_write(void *converter, struct bytes bytes)
{
    struct converter *c = converter;
    return converter_result(c, send(c->fd, bytes.data, bytes.size, MSG_NOSIGNAL), UV_WRITABLE);
}

static void converter_end_input(void *converter)
{
    const struct converter *c = converter;
    shutdown(c->fd, SHUT_WR);
}

static int64_t converter_read(void *converter, uint8_t *at, size_t size)
{
    struct converter *c = converter;
    return converter_result(c, read(c->fd, at, size), UV_READABLE);
}

const struct node_converter converter_processes = {.open = converter_open,
                                                   .write = converter_write,
                                                   .end_input = converter_end_input,
                                                   .read = converter_read,
                                                   .close = converter_close};
