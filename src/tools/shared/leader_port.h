/* Finds a node's leader port, as the tool's machine reaches it. */
#ifndef KV_TOOLS_SHARED_LEADER_PORT_H
#define KV_TOOLS_SHARED_LEADER_PORT_H

#include "remote.h"

enum leader_port_way {
    LEADER_PORT_NOT_USED, /* also if the user may not ask */
    LEADER_PORT_DIRECT, /* the leader's own */
    LEADER_PORT_FORWARDED /* by a gateway or a follower. INFO then has the ports of the leader */
};

/* Tells whether this connection is one to a leader port. node->info has the reply to INFO. */
enum leader_port_way leader_port_way_of(struct remote *node);

/* Returns the port, on the host of this connection, at which a node answers; 0 if none does. node->info has the reply to
 * INFO, with a leader port. */
uint16_t leader_port_find_reachable(const struct remote *node);

/* Lets this connection go on as one of the leader port. After a refusal, it may do all the same: it can be that of a single
 * node, or of the leader port already. */
void leader_port_enter(struct remote *node);

#endif
