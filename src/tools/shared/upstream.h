/* A connection to a Redis or to a node, with or without TLS. It blocks, so only tools use it.
 *
 * A function that fails returns -1, and leaves a message in `reason`. */
#ifndef KV_TOOLS_SHARED_UPSTREAM_H
#define KV_TOOLS_SHARED_UPSTREAM_H

#include "kv/base/buffer.h"
#include "waiting.h"

#include <openssl/ssl.h>
#include <stdio.h>
#include <uv.h>

#define UPSTREAM_TEXT_BYTES     1024u
#define UPSTREAM_PASSWORD_BYTES 2048
#define UPSTREAM_SILENCE_S      60
#define UPSTREAM_NOT_PROTOCOL   "the answer is not in the protocol of Redis"

/* The exit statuses of kv-cli.sh. */
enum { STATUS_FAILED = 1, STATUS_USAGE, STATUS_CONNECT, STATUS_SERVER };

/* Where a Redis is, and how to log in. */
struct upstream_address {
    bool has_database; /* false = all databases are meant */
    uint64_t database;
    char url[UPSTREAM_TEXT_BYTES]; /* with the port, and without the login: for messages */
    char host[UPSTREAM_TEXT_BYTES], port[8];
    char user[UPSTREAM_TEXT_BYTES]; /* "" = the default user */
    const char *password; /* "" = none. This and the files are borrowed from the environment */
    bool is_node; /* the files below are those of KV_…, not of REDIS_… */
    const char *ca; /* NULL = no TLS */
    const char *certificate; /* of the client; "" = none */
    const char *key; /* of the certificate; can be the same file */
    /* These are borrowed, or NULL: */
    const char *ip, *socket; /* connect there, without looking up `host` */
    const char *other_host; /* the server's certificate may name this instead of `host` */
    const char *known_certificate; /* a file; trusts this very certificate, and a CA after it */
    struct challenge *challenge; /* the server gets the password only after this: see challenge.h */
    bool is_hearsay; /* a node has named it, so from here it can lead to another program */
    pid_t process; /* has this port, so no challenge is needed while it runs; 0 = unknown */
    bool is_only_port; /* of the local node, and a leader port: see CONTACT_MAGIC */
};

/* See remote_init(). */
struct upstream {
    BIO *in, *out; /* owned, and the same for a socket. out: NULL = requests are discarded */
    struct buffer requests, replies;
    /* Borrowed, or NULL. While this connection waits, it calls upstream_receive() for that one. */
    struct upstream *beside;
    const char *name; /* borrowed, for the message about a long wait; NULL = no message */
    char command[16]; /* the name of the first of the last requests */
    struct waiting waiting;
    uint64_t read_bytes, read_bytes_max; /* of all replies together; 0 = no limit */
    size_t parsed; /* bytes of `replies` that belong to the last reply */
    double timeout_s; /* for an answer while `is_known` is false */
    bool is_connected; /* upstream_connect() has succeeded */
    bool is_known; /* set by the caller: it is a Redis, and may be silent for UPSTREAM_SILENCE_S */
    bool is_distrusted; /* the server's certificate is not valid */
    /* NULL = none. Else it is called after each `timeout_s` of silence, and the wait goes on while it returns true. */
    bool (*is_working)(struct upstream *c, uint64_t silent_ms);
    struct {
        bool runs, has_sent;
        bool is_cut; /* a request was sent in part, and no byte may follow */
        uv_mutex_t lock; /* for the BIOs and the fields above */
        uv_cond_t stop;
        uv_thread_t thread;
    } keeper; /* see upstream_keep_alive() */
    char reason[2 * UPSTREAM_TEXT_BYTES];
};

struct upstream_reply {
    uint8_t kind; /* the first byte; '$' also for the null and the verbatim string of RESP3 */
    int64_t number; /* of ':', or the size of '$' and '*' */
    struct bytes text; /* borrowed until the next reply is read */
};

/* Returns KV_TIMEOUT, or its default. */
double upstream_timeout_s(void);

/* Reads redis://[USER:@]HOST[:PORT] or rediss://…, and the variables REDIS_PASSWORD, REDIS_CA, REDIS_CERT and
 * REDIS_CERT_KEY.
 * Sets only the `reason` of c. It does not repeat a wrong address, because a part of it may be a password. */
int upstream_parse_address(struct upstream *c, const char *text, struct upstream_address *a);

/* The same, but also takes [USER:]PASSWORD@ before the host. The address then borrows `password`. */
int upstream_parse_login_address(struct upstream *c, const char *text, struct upstream_address *a,
                                 char password[UPSTREAM_PASSWORD_BYTES]);

/* Reads the first password of a file; "" if there is none. False, with errno, if the file cannot be opened. */
bool upstream_read_password_file(const char *path, char password[UPSTREAM_PASSWORD_BYTES]);

/* Sets KV_NODES, and the variables for the login and for TLS, from the URL of a node. So all connections and all advice
 * follow it. The password goes into UPSTREAM_URL_PASSWORD, which no advice shows. Sets only the `reason` of c.
 * database: gets that of the URL, or 0. */
int upstream_adopt_url(struct upstream *c, const char *text, uint64_t *database);
#define UPSTREAM_URL_PASSWORD "SIMPLE_KV_URL_PASSWORD"

/* Reads the password of that URL, or the first one of KV_PASSWORD_FILE; "" if there is none. Sets only the `reason` of c. */
int upstream_read_password(struct upstream *c, char password[UPSTREAM_PASSWORD_BYTES]);

/* Reads HOST:PORT, and the variables of kv-cli.sh: KV_PASSWORD_FILE, KV_USER, KV_CA, KV_CERT and KV_CERT_KEY. The
 * address borrows `password`. Sets only the `reason` of c. */
int upstream_parse_node_address(struct upstream *c, const char *text, struct upstream_address *a,
                                char password[UPSTREAM_PASSWORD_BYTES]);

/* Return what a user can do if a Redis, or a node, cannot be reached or read for this reason; NULL if nothing is known. */
const char *upstream_advice(const char *reason);
const char *upstream_node_advice(const char *reason);

/* Connects, and verifies the server's certificate. Does not log in. a: borrowed until upstream_close(). */
int upstream_connect(struct upstream *c, struct upstream_address *a);

/* From now on, a thread sends empty lines while the connection idles, so that no idle timeout of the server or of a proxy
 * closes it. They get no reply, and need no rights. c must keep its address until upstream_close(). */
int upstream_keep_alive(struct upstream *c);

/* For the fuzzer: reads the replies from a file, and discards the requests. */
int upstream_attach(struct upstream *c, FILE *replies);

void upstream_close(struct upstream *c);

/* Sends the queued requests if it must wait, and reads one reply; of an array, only its size. */
int upstream_read(struct upstream *c, struct upstream_reply *reply);

/* Sends the queued requests now, so that several servers can work at once. The next read reports a failure. */
void upstream_flush(struct upstream *c);

/* For a stream of bytes. The first sends `requests`. The second does that, too, and waits until it can add to `replies`.
 * Both end upstream_keep_alive(), because an empty line would damage the stream. */
int upstream_send(struct upstream *c);
int upstream_read_more(struct upstream *c);

/* Adds the bytes that have arrived to `replies`, without waiting. False if the connection has ended; a read will say why. */
bool upstream_receive(struct upstream *c);

/* Reads past `replies`, without waiting. Returns the size; 0 at the end, -EAGAIN if nothing has arrived, -1 after a failure.
 * Not with upstream_keep_alive(). */
int upstream_read_some(struct upstream *c, void *out, int out_bytes);

/* Returns the time of a clock that never jumps. */
uint64_t upstream_clock_ms(void);

/* Sets `reason`, and returns -1. */
[[gnu::format(printf, 2, 3)]] int upstream_fail(struct upstream *c, const char *format, ...);

#endif
