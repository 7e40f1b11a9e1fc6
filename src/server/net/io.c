/* The core's side of the I/O threads. */
#include "kv/server/io.h"

#include <stdlib.h>

int io_open(struct io *io, uv_loop_t *core, size_t count)
{
    int error = count == 0 ? 0 : waker_open(&io->core, core);
    random_init(&io->random, uv_hrtime());
    while (error == 0 && io->count < count) {
        struct io_thread *t = calloc(1, sizeof *t);
        error = t == nullptr ? UV_ENOMEM : io_thread_start(t, &io->core);
        io->threads[io->count] = t;
        io->count += error == 0;
    }
    return error;
}

static void io_deliver(void *context, const struct message *m)
{
    struct io_thread *t = context;
    t->sockets -= m->kind == MAIL_CLOSED;
    socket_receive(m->to, m);
}

void io_close(struct io *io)
{
    for (size_t i = 0; i < io->count; i++) {
        struct io_thread *t = io->threads[i];
        io_thread_end(t);
        mail_read(&t->to_core, io_deliver, t);
        io_thread_free(t);
    }
    if (io->count > 0)
        waker_close(&io->core);
    io->count = 0;
}

void io_move(struct io *io, struct socket *s)
{
    struct io_thread *t = nullptr;
    /* Among equals, a random one. Otherwise an application that uses every second connection would keep
     * only half of the threads busy. */
    size_t first = io->count == 0 ? 0 : random_below(&io->random, io->count);
    for (size_t i = 0; i < io->count; i++) {
        struct io_thread *one = io->threads[(first + i) % io->count];
        if (t == nullptr || one->sockets < t->sockets)
            t = one;
    }
    void *remote = t == nullptr ? nullptr : io_thread_prepare(t, s);
    if (remote != nullptr && socket_move(s, &t->from_core, remote))
        t->sockets++;
    else
        free(remote);
}

void io_set_certificate(struct io *io, SSL_CTX *context)
{
    for (size_t i = 0; i < io->count; i++) {
        if (context != nullptr)
            SSL_CTX_up_ref(context);
        mail_add(&io->threads[i]->from_core, MAIL_CERTIFICATE, nullptr, bytes_of(nullptr, 0))
            ->pointer = context;
    }
}

void io_receive(struct io *io)
{
    waker_awake(&io->core);
    for (size_t i = 0; i < io->count; i++)
        mail_read(&io->threads[i]->to_core, io_deliver, io->threads[i]);
}

void io_send(struct io *io)
{
    for (size_t i = 0; i < io->count; i++)
        mail_send(&io->threads[i]->from_core);
}

bool io_may_wait(struct io *io)
{
    bool waits = false;
    waker_sleep(&io->core);
    for (size_t i = 0; i < io->count; i++)
        waits = waits || mail_is_waiting(&io->threads[i]->to_core);
    return !waits;
}
