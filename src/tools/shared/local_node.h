/* Finds the node beside which a tool runs, by its contact file (kv/server/contact.h).
 *
 * That is the node at localhost:8080, or else the only node of this container or of the Debian package. Any other node
 * may be an experiment, which must not stand in for a stopped service. */
#ifndef KV_TOOLS_SHARED_LOCAL_NODE_H
#define KV_TOOLS_SHARED_LOCAL_NODE_H

#include "upstream.h"

#include <limits.h>

#define LOCAL_NODE_USUAL      "localhost:8080"
#define LOCAL_NODE_WORD_BYTES 128u

/* A text that the node lacks is "". */
struct local_node {
    bool is_found; /* false = all is zeroed */
    char name[LOCAL_NODE_WORD_BYTES];
    char address[UPSTREAM_TEXT_BYTES]; /* HOST:PORT */
    char host[LOCAL_NODE_WORD_BYTES]; /* "localhost", or `ip` */
    char ip[LOCAL_NODE_WORD_BYTES];
    uint16_t port, leader_port, plain_port;
    char socket[PATH_MAX], data_dir[PATH_MAX];
    char password[UPSTREAM_PASSWORD_BYTES];
    char certificate[PATH_MAX], key[PATH_MAX], ca[PATH_MAX];
    bool needs_certificate;
};

void local_node_find(struct local_node *n);

/* True if the address is a port of this node. */
bool local_node_has(const struct local_node *n, const struct upstream_address *a);

/* Adds the login and the TLS that no variable has set. `a` then borrows from `n`.
 * n: NULL = none. a: the node itself, or a server that the node has named; never one that only the user has named. */
void local_node_complete(const struct local_node *n, struct upstream_address *a);

#endif
