/* The horizon: a stamp up to which this node has every write of every node, and no further one can come.
 *
 * A delete whose `since` is not above the horizon removes only parts that this node has. So a trim can use one tombstone of the
 * key for many elements: see "Trims" in docs/internals/replication.md. */
#ifndef KV_PEER_HORIZON_H
#define KV_PEER_HORIZON_H

#include "kv/base/moment.h"

#include <stdint.h>

/* After so many new parts, a node sends its heartbeats at the next tick. So the leader can soon trim these parts. */
#define HORIZON_NEWS_PARTS 256U

struct mesh;
struct record;
struct replica;
struct vector;

/* Returns an even stamp. Every part of the key that has not arrived yet has a greater `since`, and so has every tombstone of
 * a part. Returns 0 if there is no such stamp.
 * key: only its key and database are used. The result is valid for the request that runs. */
uint64_t horizon_of_key(struct mesh *mesh, struct moment now, const struct record *key);

/* For a node without peers: returns a `since` from which on no other node has had the parts, and none is expected to
 * change them. Returns STAMP_MAX if the node remembers a former peer. */
uint64_t horizon_private_since(const struct mesh *mesh);

/* No horizon knows the writes of a removed node, or of a cluster that joins later. Returns true if a trim deletes such an element
 * when this record of a peer is merged. The record can be the element, or the tombstone of the trim. */
bool horizon_is_broken(const struct replica *r, const struct record *rec,
                       const struct vector *of_sender);

#endif
