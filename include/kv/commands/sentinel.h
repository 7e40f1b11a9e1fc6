/* Tells clients that know Redis Sentinel where the leader is. Every node acts as a sentinel, the cluster's name is that
 * of the master, and the leader's leader port is its address.
 *
 * The subscriptions of a client of the leader port are at the leader, and end with the leader. The client must hear of the
 * next one all the same: ioredis has no other way to leave a frozen node, and subscribes again only after a minute. So the
 * leader *marks* the tunnel of such a subscriber. When a marked tunnel ends, the node that has taken the connection keeps
 * it open, sends the news once another node leads, and closes it then. */
#ifndef KV_COMMANDS_SENTINEL_H
#define KV_COMMANDS_SENTINEL_H

#include "kv/client/clients.h"

/* Marks the tunnel of a guest. out: the replies that go into the tunnel next; borrowed; NULL = none. */
void sentinel_mark(struct session *s, const struct buffer *out);

/* If another node has become the leader, tells the clients that have subscribed to this news. */
void sentinel_turn(struct clients *clients, struct moment now);

#endif
