/* An I/O thread: its event loop, and its part of each socket. */
#include "kv/server/io_thread.h"

#include "kv/base/check.h"
#include "kv/server/crash.h"
#include "kv/server/watchdog.h"

#include <stdlib.h>
#include <sys/prctl.h>

/* The I/O thread's part of a socket. */
struct remote {
    struct socket socket;
    struct socket *owner; /* the core's part; only its address is used here */
    struct io_thread *thread;
    struct watchdog *watchdog; /* only for the connection of a gateway; else NULL */
    /* Input */
    bool allowed; /* the core wants the next piece */
    uint32_t read_bytes; /* size of that piece */
    struct buffer held; /* has been read, but was not allowed yet */
    bool ended; /* nothing more can be read */
    bool end_waits; /* the core learns of the end after it has got `held` */
    /* Output, in this order */
    struct buffer copied;
    struct buffer kept; /* in the core's memory */
    bool reports; /* the core waits until all output is sent */
    uint32_t sent_bytes; /* not reported yet */
    bool finishing; /* close the sending side after all output */
};

static const struct socket_events THREAD_EVENTS;

static struct remote *io_thread_of_socket(struct socket *s)
{
    return container_of(s, struct remote, socket);
}

static struct message *io_thread_tell(struct remote *r, enum message_kind kind, struct bytes bytes)
{
    struct message *m = mail_add(&r->thread->to_core, kind, r->owner, bytes);
    m->sent_bytes = r->sent_bytes;
    r->sent_bytes = 0;
    return m;
}

/* --- input ---------------------------------------------------------------------------------- */

static void report_end(struct remote *r, int reason)
{
    const struct tls *t = r->socket.tls;
    io_thread_tell(r, MAIL_ENDED, bytes_text(t == nullptr ? "" : t->reason))->number = reason;
}

static void io_thread_on_ended(struct socket *s, int reason)
{
    struct remote *r = io_thread_of_socket(s);
    socket_stop_reading(s);
    r->ended = true;
    r->end_waits = reason == UV_EOF && buffer_size(&r->held) > 0 && !s->lingering;
    if (!r->end_waits)
        report_end(r, reason);
}

static uv_buf_t io_thread_on_room(struct socket *s)
{
    struct remote *r = io_thread_of_socket(s);
    waker_awake(&r->thread->waker);
    return uv_buf_init(mail_room(&r->thread->to_core), r->read_bytes);
}

static void io_thread_on_received(struct socket *s, struct bytes bytes, bool has_more)
{
    struct remote *r = io_thread_of_socket(s);
    if (r->allowed && bytes.size > 0) {
        r->allowed = false;
        io_thread_tell(r, MAIL_INPUT, bytes);
    } else if (bytes.size > 0) {
        buffer_append(&r->held, bytes);
        socket_stop_reading(s); /* io_thread_allow_input() starts it again */
        if (buffer_failed(&r->held))
            io_thread_on_ended(s, UV_ENOMEM);
    } else if (has_more && buffer_size(&r->held) == 0) {
        socket_start_reading(s); /* an incomplete TLS record */
    }
}

/* Passes on what is held, or else reads. */
static void io_thread_allow_input(struct remote *r, uint32_t read_bytes)
{
    struct bytes held = buffer_bytes(&r->held);
    r->read_bytes = read_bytes;
    r->allowed = held.size == 0;
    if (held.size > 0) {
        held.size = held.size < read_bytes ? held.size : read_bytes;
        io_thread_tell(r, MAIL_INPUT, held);
        buffer_consume(&r->held, held.size);
    }
    if (buffer_size(&r->held) > 0)
        return;
    buffer_close(&r->held);
    if (r->end_waits)
        report_end(r, UV_EOF);
    else if (!r->ended)
        socket_start_reading(&r->socket);
    r->end_waits = false;
}

/* --- output --------------------------------------------------------------------------------- */

static void io_thread_send_output(struct remote *r)
{
    struct buffer *const parts[] = {&r->copied, &r->kept};
    for (size_t i = 0; i < 2; i++) {
        if (socket_is_sending(&r->socket) || buffer_size(parts[i]) == 0)
            continue;
        ssize_t sent = socket_send(&r->socket, parts[i]);
        if (sent < 0) {
            io_thread_on_ended(&r->socket, (int)sent);
            return;
        }
        r->sent_bytes += (uint32_t)sent;
    }
    if (r->reports && r->sent_bytes > 0)
        io_thread_tell(r, MAIL_SENT, bytes_of(nullptr, 0));
    if (socket_is_sending(&r->socket))
        return;
    r->reports = false;
    if (r->finishing)
        socket_finish(&r->socket, 0); /* the core knows when lingering ends */
}

static void io_thread_on_sent(struct socket *s, size_t size)
{
    struct remote *r = io_thread_of_socket(s);
    r->sent_bytes += (uint32_t)size;
    io_thread_send_output(r);
}

static void on_established(struct socket *s)
{
    io_thread_tell(io_thread_of_socket(s), MAIL_ESTABLISHED, bytes_of(nullptr, 0));
}

static void io_thread_on_closed(struct socket *s)
{
    struct remote *r = io_thread_of_socket(s);
    io_thread_tell(r, MAIL_CLOSED, bytes_of(nullptr, 0));
    buffer_close(&r->held);
    buffer_close(&r->copied);
    free(r);
}

static const struct socket_events THREAD_EVENTS = {.room = io_thread_on_room,
                                                   .received = io_thread_on_received,
                                                   .ended = io_thread_on_ended,
                                                   .sent = io_thread_on_sent,
                                                   .established = on_established,
                                                   .closed = io_thread_on_closed};

/* --- messages of the core ------------------------------------------------------------------- */

static void open_socket(struct io_thread *t, struct remote *r, int fd)
{
    socket_open(&r->socket, &t->loop, &t->allocator, &THREAD_EVENTS);
    buffer_init(&r->held, &t->allocator);
    buffer_init(&r->copied, &t->allocator);
    buffer_init(&r->kept, &t->keeper);
    CHECK(uv_tcp_open(&r->socket.tcp, fd) == 0);
}

static void keep_nothing(struct allocator *, void *) {}

static void send_kept(struct remote *r, const struct message *m)
{
    size_t size = (size_t)m->number;
    r->kept = (struct buffer){.allocator = &r->thread->keeper,
                              .data = (uint8_t *)(uintptr_t)m->pointer,
                              .end = size,
                              .capacity = size};
    r->reports = true;
    io_thread_send_output(r);
}

static void handle_message(struct remote *r, const struct message *m)
{
    switch (m->kind) {
    case MAIL_OPEN:
        open_socket(r->thread, r, (int)m->number);
        break;
    case MAIL_TLS:
        if (!socket_start_tls(&r->socket, &r->thread->tls, TLS_CLIENT, message_bytes(m)))
            io_thread_on_ended(&r->socket, UV_ENOMEM);
        break;
    case MAIL_SEND:
        buffer_append(&r->copied, message_bytes(m));
        if (buffer_failed(&r->copied))
            io_thread_on_ended(&r->socket, UV_ENOMEM);
        else
            io_thread_send_output(r);
        break;
    case MAIL_SEND_KEPT:
        send_kept(r, m);
        break;
    case MAIL_FLUSH:
        r->reports = true;
        io_thread_send_output(r);
        break;
    case MAIL_WATCH:
        r->watchdog = (struct watchdog *)(uintptr_t)m->pointer;
        watchdog_add_gateway(r->watchdog, &r->socket);
        break;
    case MAIL_FINISH:
        watchdog_remove(r->watchdog, &r->socket);
        r->finishing = true;
        io_thread_send_output(r);
        break;
    case MAIL_CLOSE:
        watchdog_remove(r->watchdog, &r->socket);
        socket_close(&r->socket);
        break;
    default:
        break;
    }
}

static void on_message(void *context, const struct message *m)
{
    struct io_thread *t = context;
    if (m->kind == MAIL_QUIT) {
        uv_stop(&t->loop);
    } else if (m->kind == MAIL_CERTIFICATE) {
        SSL_CTX_free(t->tls.clients);
        t->tls.clients = (SSL_CTX *)(uintptr_t)m->pointer;
    } else {
        handle_message(m->to, m);
        if (m->read_bytes > 0)
            io_thread_allow_input(m->to, m->read_bytes);
    }
}

/* --- the thread ----------------------------------------------------------------------------- */

static void io_thread_keep_awake(uv_idle_t *) {}

static void io_thread_on_turn(uv_prepare_t *turn)
{
    struct io_thread *t = container_of(turn, struct io_thread, turn);
    waker_awake(&t->waker);
    mail_read(&t->from_core, on_message, t);
    socket_shake_hands(&t->tls);
    mail_send(&t->to_core);
    waker_sleep(&t->waker);
    if (tls_is_busy(&t->tls) || mail_is_waiting(&t->from_core))
        uv_idle_start(&t->busy, io_thread_keep_awake);
    else
        uv_idle_stop(&t->busy);
}

static void io_thread_run(void *argument)
{
    struct io_thread *t = argument;
    prctl(PR_SET_NAME, "io");
    crash_guard_thread();
    uv_run(&t->loop, UV_RUN_DEFAULT);
}

/* --- for the core ---------------------------------------------------------------------------- */

int io_thread_start(struct io_thread *t, struct waker *core)
{
    t->allocator = allocator_of_c_library();
    t->keeper.release = keep_nothing;
    mailbox_init(&t->from_core, &t->waker);
    mailbox_init(&t->to_core, core);
    int error = tls_shared_init(&t->tls) ? uv_loop_init(&t->loop) : UV_ENOMEM;
    if (error != 0)
        return error;
    uv_prepare_init(&t->loop, &t->turn);
    uv_prepare_start(&t->turn, io_thread_on_turn);
    uv_idle_init(&t->loop, &t->busy);
    error = waker_open(&t->waker, &t->loop);
    if (error == 0)
        error = uv_thread_create(&t->thread, io_thread_run, t);
    return error;
}

void io_thread_end(struct io_thread *t)
{
    mail_add(&t->from_core, MAIL_QUIT, nullptr, bytes_of(nullptr, 0));
    mail_send(&t->from_core);
    uv_thread_join(&t->thread);
    uv_close((uv_handle_t *)&t->turn, nullptr);
    uv_close((uv_handle_t *)&t->busy, nullptr);
    waker_close(&t->waker);
    uv_run(&t->loop, UV_RUN_DEFAULT); /* sockets and handles are closed now */
    uv_loop_close(&t->loop);
    mail_send(&t->to_core);
}

void io_thread_free(struct io_thread *t)
{
    mailbox_close(&t->from_core);
    mailbox_close(&t->to_core);
    tls_shared_close(&t->tls);
    free(t);
}

void *io_thread_prepare(struct io_thread *t, struct socket *owner)
{
    struct remote *r = calloc(1, sizeof *r);
    if (r == nullptr)
        return nullptr;
    r->thread = t;
    r->owner = owner;
    r->read_bytes = MAIL_BYTES_MAX;
    return r;
}
