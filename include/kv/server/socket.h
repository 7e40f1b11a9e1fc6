/* A TCP connection, with or without TLS: reads and sends bytes without interpreting them. A connection
 * to the unix socket is one, too: libuv reads and writes both in the same way.
 *
 * An I/O thread can take over a connection (socket_move). The socket then stands for it in the
 * owner's thread: the same functions send messages to the I/O thread, and the same events come from
 * its answers. */
#ifndef KV_SERVER_SOCKET_H
#define KV_SERVER_SOCKET_H

#include "kv/base/buffer.h"
#include "kv/base/moment.h"
#include "kv/server/mail.h"
#include "kv/server/tls.h"

#include <uv.h>

/* A handshake takes 0.2 ms or more: with a limit, other connections need not wait for many. */
#define TLS_TURN_US 1000u

/* After socket_move(): socket_send() gives the I/O thread copies of short replies, up to this size.
 * They count as sent, as if they were in the kernel's buffer. */
#define SOCKET_COPY_BYTES 4096u

struct socket;

/* Callbacks to the owner. Only `received`, `ended` and `sent` may close the socket. */
struct socket_events {
    /* Returns the buffer for the next read; its size is the maximum to read. */
    uv_buf_t (*room)(struct socket *s);

    /* Bytes have arrived in the buffer from `room`. has_more: they fill it, there may be more, and
     * the socket has stopped reading. */
    void (*received)(struct socket *s, struct bytes bytes, bool has_more);

    /* The other end sends no more (UV_EOF), lingering is over (UV_ETIMEDOUT), or I/O failed. */
    void (*ended)(struct socket *s, int reason);

    /* The kernel has taken `size` of the bytes that socket_send() had kept; or size is 0, and it
     * has taken all for socket_flush(). */
    void (*sent)(struct socket *s, size_t size);

    /* The TLS handshake is complete. May be NULL. */
    void (*established)(struct socket *s);

    /* The owner may now free the socket's memory. */
    void (*closed)(struct socket *s);
};

struct socket {
    uv_tcp_t tcp;
    const struct socket_events *events; /* borrowed */
    bool reading;
    bool closing;
    bool lingering; /* all output is sent; input is discarded */
    bool has_probed; /* socket_is_abandoned() has sent its byte */
    uint64_t linger_mono_ms; /* when lingering ends */
    uv_shutdown_t shutdown;
    struct tls *tls; /* owned; NULL = no TLS */
    uv_write_t write;
    bool in_flight; /* libuv is sending */
    struct buffer writing; /* being sent; empty = nothing */
    size_t piece_bytes; /* part of `writing` that libuv is sending */
    struct buffer sealed; /* the same part, encrypted */
    size_t untaken_bytes; /* not received by the other end at the last check */
    uint64_t progress_mono_ms; /* when untaken_bytes last changed */
    /* After socket_move() */
    struct mailbox *thread; /* borrowed; NULL = this thread does the I/O itself */
    void *remote; /* the I/O thread's part of this socket */
    int fd; /* owned by the I/O thread; -1 = closed */
    size_t copied_bytes; /* short replies that may not be sent yet */
    bool flushing; /* socket_flush() waits for them */
    /* After socket_share(), which also sets `fd` */
    uv_mutex_t *lock; /* borrowed; for the output and for TLS. NULL = not shared */
    struct list watched; /* in watchdog.sockets */
};

/* s must stay at its address until events->closed. All arguments are borrowed. */
void socket_open(struct socket *s, uv_loop_t *loop, struct allocator *allocator,
                 const struct socket_events *events);

/* Accept a connection from the listener, or start to connect. Return 0 or a libuv error.
 * keepalive_s: the idle time after which the kernel probes the other machine; 0 = never. */
int socket_accept(struct socket *s, uv_stream_t *listener, uint32_t keepalive_s);
int socket_connect(struct socket *s, uv_connect_t *request, const struct sockaddr *address,
                   uv_connect_cb connected);

/* Starts TLS: from here on, everything is encrypted. What is sent before the handshake is complete
 * waits for it. received: encrypted bytes that have already been read. If the handshake fails,
 * calls events->ended with UV_EPROTO. Returns false if out of memory. */
bool socket_start_tls(struct socket *s, struct tls_shared *shared, enum tls_side side,
                      struct bytes received);

/* Continues handshakes for about TLS_TURN_US. Must be called every turn. */
void socket_shake_hands(struct tls_shared *shared);

/* Lets an I/O thread do the I/O from now on. Nothing must have been sent yet, and TLS must not have
 * started. The socket has then stopped reading. thread: mail to the thread; remote: for its
 * messages. Returns false if there are too many open files: nothing has changed then. */
bool socket_move(struct socket *s, struct mailbox *thread, void *remote);

/* Must be called for every message from the I/O thread to this socket. */
void socket_receive(struct socket *s, const struct message *m);

/* True if a listener has this port on the IP address. port: 0 = none. */
bool socket_port_is_taken(const char *host, uint16_t port);

/* True if both ends of the connection have the same IP address. */
bool socket_is_local(const struct socket *s);
bool socket_fd_is_local(int fd);

/* Reads a numeric IP address. Returns 0 or a libuv error. */
int socket_address(const char *ip, uint16_t port, struct sockaddr_storage *address);

/* After socket_move(), one more piece of input can arrive after socket_stop_reading(). */
void socket_start_reading(struct socket *s);
void socket_stop_reading(struct socket *s);

/* Sends `out` and empties it: the socket keeps the bytes that the kernel does not take at once.
 * Returns the number of bytes sent at once, or a libuv error. Must not be called while
 * socket_is_sending(). */
ssize_t socket_send(struct socket *s, struct buffer *out);
static inline bool socket_is_sending(const struct socket *s)
{
    return buffer_size(&s->writing) > 0;
}

/* Returns true if the kernel has taken all output. Otherwise, calls events->sent once it has. Must
 * be called before a socket is closed that still has to deliver its last output. */
bool socket_flush(struct socket *s);

/* Sends a short message; bytes that the kernel does not take at once are lost. Only before TLS and
 * before socket_move(). */
void socket_say(struct socket *s, struct bytes bytes);

/* Lets another thread call socket_interject(). The socket's allocator must be thread-safe. Not before the TLS handshake is
 * complete, and not with socket_move(). The other thread must be done before socket_finish(). lock: borrowed. */
void socket_share(struct socket *s, uv_mutex_t *lock);

/* Sends a short message between two calls of socket_send(): all of it, or nothing if other output waits. The caller holds
 * the lock of socket_share(), and makes sure that the socket is not closed meanwhile. */
void socket_interject(struct socket *s, struct bytes bytes);

/* Closes the sending side after all output. Calls events->ended when the other end closes too, or
 * after linger_ms. Closing at once could reset the connection and lose the last bytes. */
void socket_finish(struct socket *s, uint64_t linger_ms);

/* Ends lingering when its time is over, and checks whether the other end has received data. */
void socket_tick(struct socket *s, struct moment now);

/* Returns how long the other end has received nothing; 0 = no output waits for it. */
uint64_t socket_stalled_ms(const struct socket *s, uint64_t mono_ms);

/* True if the other end has closed the whole connection, not only its sending side. Over a network, the answer can take
 * a round trip and a further call. */
bool socket_is_abandoned(struct socket *s);

/* Returns -1 if the socket is closed. */
int socket_descriptor(const struct socket *s);

/* True if the other end has closed at least its sending side, also if bytes before that are still unread. */
bool socket_has_ended(const struct socket *s);

/* Closes the connection at once; output that is not sent yet is lost. */
void socket_close(struct socket *s);

/* Write the address of the other end, or of this one, as "IP:port"; host: only the IP. An unknown
 * address is "?", and both ends of a unix socket are "127.0.0.1:0". size: of each text. */
void socket_name_peer(const struct socket *s, char *address, char *host, size_t size);
void socket_name_self(const struct socket *s, char *address, char *host, size_t size);

#endif
