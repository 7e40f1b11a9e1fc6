/* Listens on --port, --leader-port and the unix socket, and hands new connections to loop.accept. */
#ifndef KV_SERVER_NET_LISTENERS_H
#define KV_SERVER_NET_LISTENERS_H

#include "kv/server/loop.h"

/* Raises the limit of open files to what so many clients need (*wanted), as far as possible. Returns the new limit. */
uint64_t listeners_raise_file_limit(const struct options *o, uint32_t clients, uint64_t *wanted);

/* The same for --max-clients. Warns if the limit stays too low. */
void listeners_make_room(const struct loop *l);

/* Returns for how many of these clients the present limit of open files has room. Does not raise the limit. */
uint64_t listeners_client_room(const struct options *o, uint32_t clients);

/* Returns the number that --port has got, or 0 after logging an error. Call listeners_close() even then.
 * leader_port  returns the leader port; 0 = none, also if it is `auto` and taken */
uint16_t listeners_open(struct loop *l, uint16_t *leader_port);

/* Opens a listener that the caller owns, and must close also after an error. Returns the port, or a libuv error. */
int listeners_listen(struct loop *l, struct listener *added, const char *ip, uint16_t port);

/* Takes no more connections. May be called again. */
void listeners_close(struct loop *l);

#endif
