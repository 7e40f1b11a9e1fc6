/* --healthcheck: checks whether a node accepts reads and writes. For containers. */
#ifndef KV_SERVER_HEALTHCHECK_H
#define KV_SERVER_HEALTHCHECK_H

#include "kv/options/options.h"

/* The error of a node that runs, but answers no client without a certificate. */
#define HEALTHCHECK_NEEDS_CERTIFICATE "this node needs TLS, and a certificate of the client"

#define HEALTHCHECK_TIMEOUT_MS 3000 /* for the whole check */

/* Sends PING, which needs no password, to the node at o->bind and o->port. If the node listens on all addresses, connects to
 * the loopback address. With the image's --leader-port auto, asks --http-port if nothing listens at o->port.
 * Of a gateway, it asks --http-port if there is one. Blocks for up to HEALTHCHECK_TIMEOUT_MS.
 *
 * Returns the exit status: 0 if the node is ready, or 1 with the reason on standard error. */
int healthcheck_run(const struct options *o);

#endif
