/* Connects --reshard to the leader port of one node. The remote gets the name of its shard. */
#ifndef KV_TRANSFER_COPY_RESHARD_NODE_H
#define KV_TRANSFER_COPY_RESHARD_NODE_H

#include "../copy/remote.h"

#include "kv/client/shard_map.h"

/* Connects, logs in, and sends RESHARD. Reads KV_USER, REDIS_PASSWORD, REDIS_CA (if set, with TLS), REDIS_CERT and
 * KV_TIMEOUT. map: borrowed. The caller closes the node, also after a failure. */
void reshard_node_open(struct remote *n, const struct shard_map *map,
                       const struct shard_node *listed, struct allocator *allocator);

#endif
