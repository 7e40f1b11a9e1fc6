/* Watches the sockets of a library that does its own I/O, and wants to be called when there is some:
 * c-ares and libcurl. */
#ifndef KV_SERVER_DISCOVER_WATCH_H
#define KV_SERVER_DISCOVER_WATCH_H

#include "kv/server/loop.h"

struct watches;

/* The socket can be read or written; both if it has failed. */
typedef void watches_ready(struct watches *w, int socket, bool readable, bool writable);

struct watches {
    struct loop *loop; /* borrowed */
    struct list all; /* struct watch */
    watches_ready *ready;
};

void watches_init(struct watches *w, struct loop *l, watches_ready *ready);

/* Watches the socket for this from now on, or no longer if both are false. If out of memory, it is
 * not watched: the library then runs into its own timeout. */
void watches_set(struct watches *w, int socket, bool readable, bool writable);

#endif
