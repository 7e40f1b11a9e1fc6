/* Where a client finds the nodes of this cluster: for SENTINEL and CLUSTER. */
#ifndef KV_COMMANDS_SERVER_PLACES_H
#define KV_COMMANDS_SERVER_PLACES_H

#include "kv/client/session.h"
#include "kv/peer/members.h"

/* A leader port, as one client can reach it. */
struct place {
    char host[ADDRESS_HOST_BYTES + 1];
    uint16_t port;
};

struct place place_of(const struct session *s, const struct member *m);

/* Returns the node that has taken the client's connection. */
const struct member *place_entrance(const struct session *s);

#endif
