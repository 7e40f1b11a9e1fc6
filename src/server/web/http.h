/* Serves HTTP for operators and their tools (--http-port). The node or the gateway gives the answers. */
#ifndef KV_SERVER_WEB_HTTP_H
#define KV_SERVER_WEB_HTTP_H

#include "kv/server/loop.h"
#include "kv/server/progress.h"
#include "page.h"

/* A connection that is idle for longer is closed. */
#define HTTP_IDLE_S 5u

/* Beyond it, new connections wait. */
#define HTTP_CONNECTIONS_MAX 64u

/* Maximum connections from one address. The server closes further ones, so that one machine cannot keep
 * load balancers on other machines from asking /readyz. */
#define HTTP_CONNECTIONS_PER_IP 16u

struct MHD_Connection;
struct MHD_Daemon;

#define HTTP_METRICS_TYPE "text/plain; version=0.0.4; charset=utf-8"

/* Begins with the status 200 and an empty plain text. */
struct http_answer {
    unsigned status;
    const char *type; /* of the text; a literal */
    char policy[PAGE_POLICY_BYTES]; /* Content-Security-Policy; "" = none */
    struct buffer text;
    bool is_delayed; /* a login was wrong */
};

/* Answers a request that only reads. name: its path. */
typedef void http_respond(struct loop *l, struct MHD_Connection *c, const char *name,
                          struct http_answer *a);

/* The connection of a client that has sent a wrong password. */
struct http_delayed {
    struct MHD_Connection *connection; /* of the daemon */
    uint64_t until_mono_ms;
};

struct http {
    struct loop *loop; /* borrowed */
    http_respond *respond;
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

/* Starts to listen. Logs an error and returns false if that is impossible. */
bool http_open(struct http *h, struct loop *l, http_respond *respond);

/* Closes all connections. The loop must run once more before h is freed. */
void http_close(struct http *h);

/* --- for an http_respond --- */

bool http_has_argument(struct MHD_Connection *c, const char *name);
void http_refuse(struct http_answer *a, unsigned status, const char *text);

/* Returns true if the program is not ready, and the request asks for the reason. The caller then appends it. */
bool http_answer_readiness(struct MHD_Connection *c, struct http_answer *a, bool ready);

#endif
