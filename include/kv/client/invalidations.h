/* Sends the messages of client-side caching, for the changes that tracking.h has noted. */
#ifndef KV_CLIENT_INVALIDATIONS_H
#define KV_CLIENT_INVALIDATIONS_H

#include "kv/base/moment.h"

struct clients;

/* Sends all messages that are due, and evicts some keys from a table that is overfull. No command may be running, but a
 * script may have paused. */
void invalidations_send(struct clients *clients, struct moment now);

/* True if invalidations_send() has work to do. */
bool invalidations_are_due(const struct clients *clients);

#endif
