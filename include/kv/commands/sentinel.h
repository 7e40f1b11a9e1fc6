/* Tells clients that know Redis Sentinel where the leader is. Every node acts as a sentinel, the cluster's name is that
 * of the master, and the leader's leader port is its address. */
#ifndef KV_COMMANDS_SENTINEL_H
#define KV_COMMANDS_SENTINEL_H

#include "kv/client/clients.h"

/* If another node has become the leader, tells the clients that have subscribed to this news. */
void sentinel_turn(struct clients *clients, struct moment now);

#endif
