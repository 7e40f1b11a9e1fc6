/* Connects to a host: looks up its name, and tries the addresses found, one after another.
 *
 * The C library looks up the names, in a thread. So /etc/hosts and all that /etc/nsswitch.conf names count. */
#ifndef KV_SERVER_NET_CONNECTOR_H
#define KV_SERVER_NET_CONNECTOR_H

#include "kv/server/socket.h"

#define CONNECTOR_TIMEOUT_MS 5000u
#define CONNECTOR_ANSWER_MAX 32u

/* One address of the last answer for a name. Nodes and gateways dial these while the name does not resolve. */
union connector_address {
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

/* What is known of a host after attempts at some of its addresses. A later one outweighs those before. */
enum connector_outcome {
    CONNECTOR_UNTRIED,
    CONNECTOR_NO_IPV6, /* this machine has no IPv6, so the address says nothing */
    CONNECTOR_REFUSED, /* no program listens there */
    CONNECTOR_UNKNOWN /* a node may run there */
};

struct connector;

/* After `connected`, `failed`, or a false `resolved`, the owner calls connector_close(), and may free the connector. */
struct connector_events {
    /* The look-up has ended. is_known: `found` has all addresses of the name, perhaps none. Returns false to go no
     * further. May be NULL. */
    bool (*resolved)(struct connector *c, bool is_known);

    /* All addresses have failed. Returns true and another one, or false. May be NULL. */
    bool (*one_more)(struct connector *c, struct sockaddr_storage *address);

    /* Returns an open socket for an attempt, or NULL if out of memory. */
    struct socket *(*new_socket)(struct connector *c);
    void (*close_socket)(struct socket *s);

    void (*connected)(struct connector *c, struct socket *s);
    void (*failed)(struct connector *c, const char *reason);
};

/* The owner zeroes it, and sets the first four fields. */
struct connector {
    uv_loop_t *uv; /* borrowed */
    const struct connector_events *events; /* borrowed */
    const char *host; /* borrowed */
    uint16_t port;

    uv_getaddrinfo_t resolve;
    uv_connect_t connect;
    struct addrinfo *found; /* owned; result of the lookup */
    struct addrinfo *next; /* next result to try */
    uint32_t untried_count;
    bool is_name; /* the host is no IP address */
    int family; /* that is looked up, or of the current attempt */
    struct socket *socket; /* of the current attempt, or NULL */
    enum connector_outcome outcome; /* of the attempts so far */
    int error; /* libuv error of the one that counts */
    uint64_t attempt_end_mono_ms; /* of the current attempt */
    uint64_t deadline_mono_ms; /* of all */
    bool resolving;
    bool exists; /* the name exists, perhaps without an address, or the look-up has failed */
    bool is_cancelled;
};

/* The events can come before it returns. */
void connector_start(struct connector *c);

/* Like connector_start(), but looks nothing up: `one_more` gives all addresses, at least one. */
void connector_start_without_lookup(struct connector *c);

/* Cancels after CONNECTOR_TIMEOUT_MS, or goes on to the next address. */
void connector_tick(struct connector *c, uint64_t mono_ms);

/* Makes `failed` come soon, but not during the call. A lookup that is already running ends first, and the
 * connector then goes on unless `resolved` returns false or sets is_cancelled. */
void connector_cancel(struct connector *c);

void connector_close(struct connector *c);

/* Updates the last answer for the name; call it in `resolved`. New addresses replace it, and a failed look-up leaves it.
 *
 * "No such name" proves little: glibc also says that for a dead name server, if another module follows `dns` in
 * nsswitch.conf. So with TLS, the last answer stays. Without TLS, it is deleted, because its addresses may go to another cluster.
 *
 * is_known  as `resolved` has got it
 * has_tls   the owner authenticates the host that it reaches
 * count     of the addresses in `last`; updated */
void connector_keep_answer(const struct connector *c, bool is_known, bool has_tls,
                           union connector_address last[CONNECTOR_ANSWER_MAX], uint32_t *count);

/* Writes a kept address with this port, for `one_more`. */
void connector_kept_address(union connector_address kept, uint16_t port,
                            struct sockaddr_storage *address);

#endif
