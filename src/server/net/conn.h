/* A connection: detects whether the other end is a client or a peer, and moves bytes between the
 * socket and the client's session or the peer's link. */
#ifndef KV_SERVER_NET_CONN_H
#define KV_SERVER_NET_CONN_H

#include "kv/server/loop.h"
#include "kv/server/socket.h"

/* How long a client may keep sending after its last reply, normally and during shutdown. Closing
 * earlier could reset the connection, and the client could lose that reply. */
#define CONN_LINGER_MS      2000u
#define CONN_STOP_LINGER_MS 300u

/* Time for a TLS handshake. */
#define CONN_HANDSHAKE_MS 10000u

enum conn_kind {
    CONN_DIALING, /* not connected yet */
    CONN_CLIENT, /* has a session; can become a peer until `identified` */
    CONN_PEER /* has a link */
};

struct conn {
    struct socket socket;
    struct list all; /* in loop.conns */
    struct loop *loop;
    enum conn_kind kind;
    struct session session;
    struct link *link; /* owned; NULL = not a peer */
    uint8_t sniffed[FRAME_MAGIC_BYTES]; /* first bytes that match FRAME_MAGIC */
    uint8_t sniffed_bytes;
    bool is_watched; /* it is a carrier, and the watchdog has its socket */
    bool identified; /* known to be a client or a peer */
    bool has_input; /* has bytes in loop.input */
    bool may_be_plain; /* from listener.is_plain */
    bool over_limit; /* above --max-clients: refused unless it is a peer */
    uint64_t opened_mono_ms;
    uint64_t moved_mono_ms; /* when bytes were last received or sent */
};

void conn_accept(struct loop *l, struct listener *from);

#define CONN_REASON_BYTES 256u

/* True if the node has no password, and so must not serve this IP address. Then sets the reason. */
bool conn_is_too_far(const struct loop *l, const char *ip, char reason[CONN_REASON_BYTES]);

/* Returns a connection that is not connected yet, or NULL if out of memory. */
struct conn *conn_new(struct loop *l);

/* Starts a link to `address` on a connection that was dialled. */
void conn_begin_link(struct conn *c, struct address *address);

/* Runs the clients' collected input (input.h) in order of arrival. Must be called every turn. */
void conn_run_input(struct loop *l);

/* Sends the output of the session or link, and closes the connection if that has finished. */
void conn_send(struct conn *c);

/* Runs the connection's timeouts. */
void conn_tick(struct conn *c, struct moment now);

/* Stops reading commands from a client. Called every turn during shutdown. may_close: also closes
 * the connection if all replies are sent. */
void conn_stop(struct conn *c, bool may_close);

/* Closes the connection at once. c is freed later, when libuv has closed the socket. */
void conn_close(struct conn *c);

#endif
