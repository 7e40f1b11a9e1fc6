/* Guests: at the leader, the sessions of clients that are connected to other nodes. A tunnel takes the place of the
 * socket, and this module does for them what the server does for its own clients. */
#ifndef KV_CLIENT_GUESTS_H
#define KV_CLIENT_GUESTS_H

#include "kv/client/session.h"

/* Looks at the tunnels that have changed: welcomes new guests, runs their commands, and hands replies to the sessions
 * that this node has passed on. */
void guests_read(struct clients *clients, struct moment now);

/* True if the guest's tunnel takes more replies. */
bool guest_has_room(const struct session *s);

/* Sends a guest's replies, and frees the guest if it has finished. out: from node_reply(); NULL = there is no room. */
void guest_send(struct session *s, struct buffer *out);

/* Runs the guests' timeouts. */
void guests_tick(struct clients *clients, struct moment now);

/* Frees all guests. */
void guests_close(struct clients *clients);

#endif
