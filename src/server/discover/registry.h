/* The dialogue with etcd: what this node asks in JSON, and what the answers mean. No I/O.
 *
 * Each node has an entry with a lease, which it renews while it runs:
 *
 *     PREFIX/host:port = NAME
 *
 * A round consists of these requests. It registers the node if its entry is missing:
 *
 *     LOGIN -> RENEW ------------> LIST              LOGIN: only without a valid token
 *                   `-> GRANT ->   LIST -> PUT -> LIST
 *
 * The last list is read after the node has registered. So of two nodes that start at the same time,
 * at least one finds the other.
 *
 * If the authentication of etcd is off, it refuses the login. The round then goes on without a
 * token. */
#ifndef KV_SERVER_DISCOVER_REGISTRY_H
#define KV_SERVER_DISCOVER_REGISTRY_H

#include "kv/peer/members.h"

/* If a node does not renew its lease for this long, etcd drops its entry. A new node that is started then does
 * not hear of it, and may replace its data: so this is longer than most faults of a network. */
#define REGISTRY_LEASE_S 300u

#define REGISTRY_TOKEN_BYTES 2048u
#define REGISTRY_ERROR_BYTES 200u

enum registry_step {
    REGISTRY_LOGIN,
    REGISTRY_RENEW,
    REGISTRY_GRANT,
    REGISTRY_LIST,
    REGISTRY_PUT,
    REGISTRY_DONE
};

struct registry {
    struct members *members; /* gets the addresses of the other nodes; borrowed, like all texts */
    uint8_t look_up; /* for members_begin_list() */
    const char *prefix; /* begins with '/' */
    const char *name; /* of this node */
    char address[ADDRESS_TEXT_BYTES]; /* of this node */
    uint64_t lease; /* random, 1..INT64_MAX */
    const char *login; /* "user:password"; "" = etcd needs none */
    char token[REGISTRY_TOKEN_BYTES]; /* "" = not logged in */
    enum registry_step step;
    bool has_logged_in, has_put; /* in this round */
};

/* Begins a round: sets the step. */
void registry_begin(struct registry *r);

/* Returns the path of the request that r->step needs. */
const char *registry_path(const struct registry *r);

/* Returns its JSON, which the caller must free(), or NULL if out of memory. */
char *registry_ask(const struct registry *r);

/* Takes the answer, and sets the next step. REGISTRY_DONE: the members have the new list. Returns
 * false and an error if etcd has refused the request, or has sent something else.
 *
 * status   of HTTP
 * mono_ms  for members_list_address() */
bool registry_take(struct registry *r, long status, struct bytes answer, uint64_t mono_ms,
                   char error[REGISTRY_ERROR_BYTES]);

#endif
