/* The sweep, which turns expired keys into tombstones, and finds due fields. Until then they count for --max-memory. So if memory is short, the
 * sweep hurries, and waits less for the clocks of peers. */
#ifndef KV_PEER_EXPIRY_H
#define KV_PEER_EXPIRY_H

#include "kv/base/moment.h"

struct mesh;
struct record;
struct replica;

/* Runs a short part of the sweep. Returns true if there is more. */
bool expiry_sweep(struct mesh *mesh, struct moment now);

/* Writes tombstones for some hash fields that are due, by the rules for dropping expired keys. Returns true if there
 * are more. */
bool expiry_free_fields(struct mesh *mesh, struct moment now);

/* Call it before a comparison deletes a record. If this is the deadline of a counter, the increments under it would never
 * expire, so this deletes the counter on all nodes. Returns 1 if it has, 0, -ENOMEM or -ENOSPC. */
int expiry_end_counter(struct replica *r, struct moment now, const struct record *lost);

/* If memory is short and the sweep is behind, runs it for as long as it finds many keys, but does not keep clients waiting
 * for long. Returns true if it would find more: then no living key has to be evicted yet. */
bool expiry_make_room(struct mesh *mesh, struct moment now);

#endif
