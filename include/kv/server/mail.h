/* Messages from one thread to another. The core and each I/O thread have one mailbox for each
 * direction. (io.h says which thread does what.)
 *
 * The sender collects messages in a batch, and hands over the batch at the end of its turn. Neither
 * side ever waits for the other. A mailbox needs no limit of its own, because each connection has
 * one: one piece of input under way, and SOCKET_COPY_BYTES of copied replies. */
#ifndef KV_SERVER_MAIL_H
#define KV_SERVER_MAIL_H

#include "kv/base/bytes.h"

#include <stdatomic.h>
#include <uv.h>

/* A batch is handed over early once it exceeds this size. Fits into the CPU's fast caches. */
#define MAIL_BATCH_BYTES (32u << 10)

/* Maximum bytes of one message. */
#define MAIL_BYTES_MAX (64u << 10)

enum message_kind {
    /* From the core to an I/O thread. `to` is a struct remote of io_thread.c, except in the last
     * two. */
    MAIL_OPEN, /* take over the file descriptor `number` */
    MAIL_TLS, /* start TLS; the bytes have already been received */
    MAIL_READ, /* nothing but `read_bytes` */
    MAIL_SEND, /* send the bytes */
    MAIL_SEND_KEPT, /* send `number` bytes at `pointer`, and report progress with MAIL_SENT */
    MAIL_FLUSH, /* report with MAIL_SENT when all output is sent */
    MAIL_WATCH, /* `pointer`: the watchdog, which sends heartbeats on this socket from now on */
    MAIL_FINISH, /* close the sending side after all output */
    MAIL_CLOSE, /* close at once; the last message to this socket */
    MAIL_CERTIFICATE, /* `pointer`: SSL_CTX for new TLS clients; taken; NULL = none */
    MAIL_QUIT, /* all sockets are closed: end the thread */

    /* From an I/O thread to the core. `to` is the core's struct socket. */
    MAIL_INPUT, /* the bytes have arrived */
    MAIL_SENT, /* nothing but `sent_bytes` */
    MAIL_ESTABLISHED, /* the TLS handshake is complete */
    MAIL_ENDED, /* as socket_events.ended; `number`: the reason; bytes: TLS's explanation */
    MAIL_CLOSED /* the answer to MAIL_CLOSE, and the last message */
};

struct message {
    void *to;
    const void *pointer;
    ssize_t number;
    uint32_t read_bytes; /* to an I/O thread: size of the next input; 0 = none is allowed yet */
    uint32_t sent_bytes; /* to the core: bytes sent since the last message of this socket */
    enum message_kind kind;
    uint32_t size; /* of the bytes, which follow the message */
};

static inline struct bytes message_bytes(const struct message *m)
{
    return bytes_of(m + 1, m->size);
}

struct mail; /* a batch */

/* Wakes a thread that waits for events. Not a uv_async_t, because a thread that this has woken
 * spins until the other one goes on: that can take long if they share a processor. */
struct waker {
    uv_poll_t poll;
    int fd; /* an eventfd */
    atomic_bool sleeps;
};

struct mailbox {
    /* For the sender */
    struct mail *open; /* the batch that is being collected; NULL = none */
    struct message *last; /* the last message in it; NULL = none */
    struct waker *reader; /* borrowed */
    char apart[64]; /* the two threads write to different cache lines */
    /* For both */
    _Atomic(struct mail *) waiting; /* the newest batch */
    _Atomic(struct mail *) spare; /* has been read; the sender uses it again */
};

/* Returns 0 or a libuv error. loop: of the thread to wake. */
int waker_open(struct waker *w, uv_loop_t *loop);

/* No thread may use w any more. The loop must run once more before w is freed. */
void waker_close(struct waker *w);

/* m: zeroed. */
void mailbox_init(struct mailbox *m, struct waker *reader);

/* Both threads must have stopped to use it. */
void mailbox_close(struct mailbox *m);

/* Returns room for the bytes of the next message: MAIL_BYTES_MAX. Aborts if out of memory, because
 * the threads cannot work without messages. */
char *mail_room(struct mailbox *m);

/* Adds a message. bytes: copied, unless they are in mail_room() already. The sender may set further
 * fields of the message until it adds the next one or calls mail_send(). */
struct message *mail_add(struct mailbox *m, enum message_kind kind, void *to, struct bytes bytes);

/* Hands over all messages, and wakes the reader if it sleeps. */
void mail_send(struct mailbox *m);

/* Calls read() for all messages that were sent, in their order. */
void mail_read(struct mailbox *m, void (*read)(void *context, const struct message *message),
               void *context);

/* Must be called before a thread waits for events. Afterwards, it must not wait if one of its
 * mailboxes has mail. */
static inline void waker_sleep(struct waker *w)
{
    atomic_store(&w->sleeps, true);
}
static inline bool mail_is_waiting(const struct mailbox *m)
{
    return atomic_load(&m->waiting) != nullptr;
}

/* Should be called when the thread no longer waits: the senders then need not wake it. */
static inline void waker_awake(struct waker *w)
{
    if (atomic_load_explicit(&w->sleeps, memory_order_relaxed))
        atomic_store(&w->sleeps, false);
}

#endif
