/* Keys are evicted whole. A node that has not heard of an eviction yet can add elements to the key, and these outlive
 * the tombstone. Such a fragment would look like a hit. So this node evicts the rest when it hears of the eviction.
 * docs/internals/replication.md ("Keys are evicted whole") has the rules. */
#ifndef KV_PEER_SYNC_FRAGMENTS_H
#define KV_PEER_SYNC_FRAGMENTS_H

#include "kv/base/moment.h"
#include "kv/data/record.h"
#include "kv/peer/mesh.h"

struct link;

/* Call it before a peer's tombstone with the flag `evicted` is merged. Returns 0, -ENOMEM or -ENOSPC. */
int fragments_before_eviction(struct mesh *mesh, struct moment now, const struct record *tombstone);

/* Call it before a comparison deletes a record, because the dropped tombstone may have been that of an eviction.
 * rec: may point into the store. Returns 1 if the whole key is gone, and rec is invalid; 0, -ENOMEM or -ENOSPC. */
int fragments_before_delete(struct link *l, const struct record *rec);

/* Call it when the sender's vector of a delta has arrived. */
void fragments_begin_delta(struct link *l);

#endif
