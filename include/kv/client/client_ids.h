/* The ids that clients see: CLIENT ID.
 *
 * On the local port, it is session.id. An id of the leader port stays with its connection from leader to leader. So each term
 * counts on from the time of its beginning, in microseconds, plus a leap for each earlier term. Such ids rise, and stay below 2^53.
 *
 * A gateway can claim any id. So a claimed id only names a session for other clients, and gives way to a proven one. */
#ifndef KV_CLIENT_CLIENT_IDS_H
#define KV_CLIENT_CLIENT_IDS_H

#include "kv/base/list.h"

#include <stdint.h>

#define CLIENT_IDS_BUCKETS 256u

struct clients;
struct session;

/* In struct route. */
struct client_id {
    uint64_t value; /* 0 = this node does not run the session */
    struct list of_bucket;
    bool is_claimed;
};

struct client_ids {
    uint64_t began; /* election.began, for which `last` has leapt */
    uint64_t last;
    struct list buckets[CLIENT_IDS_BUCKETS]; /* struct client_id */
};

void client_ids_init(struct client_ids *ids);

/* Call it when this node has begun to lead. */
void client_ids_begin_term(struct clients *clients);

uint64_t client_id_of(const struct session *s);

/* For a session with a route: */

/* Gives it a new id, unless it has one. This node must lead. */
void client_id_assign(struct session *s);
void client_id_release(struct session *s);

/* Gives a resumed session its id back. Of two connections with one id, one must close: false if it is this one. */
bool client_id_restore(struct session *s, uint64_t id, bool is_claimed);

/* False if `to` has only claimed its id, and `from` is not a client of the same gateway. */
bool client_id_is_believed(const struct session *from, const struct session *to);

#endif
