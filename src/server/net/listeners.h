/* Listens on --port, --leader-port and the unix socket, and hands new connections to loop.accept. */
#ifndef KV_SERVER_NET_LISTENERS_H
#define KV_SERVER_NET_LISTENERS_H

#include "kv/server/loop.h"

/* Returns the number that --port has got, or 0 after logging an error. Call listeners_close() even then.
 * leader_port  returns the leader port; 0 = none, also if it is `auto` and taken */
uint16_t listeners_open(struct loop *l, uint16_t *leader_port);

/* Takes no more connections. May be called again. */
void listeners_close(struct loop *l);

#endif
