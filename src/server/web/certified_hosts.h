/* Whether the node's certificate names the hosts that the node announces to gateways and Sentinel clients.
 *
 * Many clusters are reached through one DNS name, and their certificate rightly names no node. So a host counts as missing
 * only if a peer's certificate names that peer, or if `init` has made the certificate for a list of machines. */
#ifndef KV_SERVER_WEB_CERTIFIED_HOSTS_H
#define KV_SERVER_WEB_CERTIFIED_HOSTS_H

#include "kv/server/loop.h"

/* Appends to the report for the peers which kinds of hosts the certificate names. */
void certified_hosts_print(const struct loop *l, struct buffer *report);

/* Returns a missing host, borrowed for this turn, or NULL. */
const char *certified_hosts_find_missing(const struct loop *l);

#endif
