/* Watchers: the probes of other nodes whose connections this node keeps. It sends them its answer whenever that changes, so
 * they need not ask. kv/server/probe.h has the other side. */
#ifndef KV_SERVER_NET_PROBE_WATCHERS_H
#define KV_SERVER_NET_PROBE_WATCHERS_H

#include "kv/client/shard_map.h"
#include "kv/server/loop.h"
#include "kv/server/socket.h"

/* Besides one for each node of the map: for nodes that it lacks, and for connections whose end is not known yet. */
#define PROBE_WATCHERS_EXTRA 64u

/* The kept connections of both directions. */
#define PROBE_DESCRIPTORS_MAX ((2 * SHARD_MAP_NODES_MAX) + PROBE_WATCHERS_EXTRA)

/* Takes over a probe's connection to the leader port, and answers it. The caller then closes `from`.
 * Returns false if this node keeps no further connection; nothing has been sent then. */
bool probe_watchers_accept(struct loop *l, const struct socket *from);

/* Sends the answer to all watchers if it has changed. The node must have a map. */
void probe_watchers_tick(struct loop *l);

/* Closes all watchers; callbacks free them later. */
void probe_watchers_close(struct loop *l);

#endif
