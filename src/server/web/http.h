/* HTTP for operators and their tools (--http-port). Nothing here changes data.
 *
 *     /          the status page
 *     /livez     200 while the event loop runs
 *     /readyz    200 if the node accepts reads and writes, otherwise 503; with ?verbose, says why
 *     /metrics   for Prometheus
 *
 * /livez and /readyz are open to everyone. The others need a user if the node has a password. Users from
 * other machines cannot log in as "default": HTTP is not encrypted, and that password is also the
 * secret of the peers. The answer to a wrong password is delayed, as for other clients. */
#ifndef KV_SERVER_WEB_HTTP_H
#define KV_SERVER_WEB_HTTP_H

#include "kv/server/loop.h"
#include "kv/server/progress.h"

/* A connection that is idle for longer is closed. */
#define HTTP_IDLE_S 5u

/* Beyond it, new connections wait. */
#define HTTP_CONNECTIONS_MAX 64u

/* Maximum connections from one address. The server closes further ones, so that one machine cannot keep
 * load balancers on other machines from asking /readyz. */
#define HTTP_CONNECTIONS_PER_IP 16u

struct MHD_Connection;
struct MHD_Daemon;

/* The connection of a client that has sent a wrong password. */
struct http_delayed {
    struct MHD_Connection *connection; /* of the daemon */
    uint64_t until_mono_ms;
};

struct http {
    struct loop *loop; /* borrowed */
    struct MHD_Daemon *daemon; /* NULL = there is no --http-port */
    uv_poll_t poll; /* waits for the daemon's connections */
    uv_timer_t timer; /* waits for its timeouts */
    struct http_delayed delayed[HTTP_CONNECTIONS_MAX]; /* the oldest first */
    size_t delayed_count;
};

/* Until the node exists, answers on another thread: /livez with 200, and all other paths with 503 and the progress.
 * progress: borrowed until http_close_early(). If the port cannot be opened, http_open() reports it later. */
void http_open_early(struct http *h, const struct options *o, struct progress *progress);
void http_close_early(struct http *h);

/* Starts to listen. The node must exist. Logs an error and returns false if that is impossible. */
bool http_open(struct http *h, struct loop *l);

/* Closes all connections. The loop must run once more before h is freed. */
void http_close(struct http *h);

#endif
