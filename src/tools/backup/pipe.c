#include "pipe.h"

#include "kv/server/crash.h"

#include <errno.h>
#include <unistd.h>

static void pipe_run(void *pipe)
{
    struct pipe *c = pipe;
    crash_guard_thread();
    c->result = c->produce(c->context, c->out);
    fclose(c->out);
}

static void pipe_drop_end(FILE *file, int fd)
{
    if (file != nullptr)
        fclose(file);
    else
        close(fd);
}

int pipe_open(struct pipe *c)
{
    int ends[2];
    if (pipe(ends) != 0)
        return errno;
    c->in = fdopen(ends[0], "r");
    c->out = fdopen(ends[1], "w");
    int error =
        c->in == nullptr || c->out == nullptr ? ENOMEM : -uv_thread_create(&c->thread, pipe_run, c);
    if (error != 0) {
        pipe_drop_end(c->in, ends[0]);
        pipe_drop_end(c->out, ends[1]);
    }
    return error;
}

int pipe_close(struct pipe *c)
{
    fclose(c->in);
    uv_thread_join(&c->thread);
    return c->result;
}
