/* Guests: at the leader, the sessions of clients that are connected to other nodes or to gateways. A tunnel takes the place of the
 * socket, and this module does for them what the server does for its own clients. */
#ifndef KV_CLIENT_GUESTS_H
#define KV_CLIENT_GUESTS_H

#include "kv/client/route.h"
#include "kv/client/session.h"
#include "kv/peer/tunnel.h"

/* Looks at the tunnels that have changed: opens new sessions, runs their commands, and hands replies to the sessions
 * that this node has passed on. */
void guests_read_all(struct clients *clients, struct moment now);

/* True if the session's tunnel takes more replies. */
static inline bool guest_has_room(const struct session *s)
{
    const struct tunnel *t = s->route->tunnel;
    return buffer_size(&t->out) == 0 && (!t->checkpoint.is_set || t->carrier == nullptr);
}

/* Sends the session's replies, and frees the session if it has finished. out: from node_reply(); NULL = there is no room. */
void guest_send(struct session *s, struct buffer *out);

/* Sends the frames of relayed carriers, so that they need not wait for the next turn. Call it after carriers_turn(). */
void guests_feed_relays(struct clients *clients, struct moment now);

/* Runs the timeouts of all guests, and tells their entrances how far the log has come. */
void guests_tick(struct clients *clients, struct moment now);

/* True if a gateway, or a client of another node, is still connected to this one. */
bool guests_have_tunnels(const struct clients *clients);

/* Frees all guests. */
void guests_close_all(struct clients *clients);

#endif
