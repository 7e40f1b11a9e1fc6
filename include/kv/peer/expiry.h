/* The sweep, which turns expired keys into tombstones, and finds due fields. Until then they count for --max-memory. So if memory is short, the
 * sweep hurries, and waits less for the clocks of peers. */
#ifndef KV_PEER_EXPIRY_H
#define KV_PEER_EXPIRY_H

#include "kv/base/moment.h"

#include <stdbool.h>

struct mesh;

/* Runs a short part of the sweep. Returns true if there is more. */
bool expiry_sweep(struct mesh *mesh, struct moment now);

/* Writes tombstones for some hash fields that are due, by the rules for dropping expired keys. Returns true if there
 * are more. */
bool expiry_free_fields(struct mesh *mesh, struct moment now);

/* If memory is short and the sweep is behind, runs it for as long as it finds many keys, but does not keep clients waiting
 * for long. Returns true if it would find more: then no living key has to be evicted yet. */
bool expiry_make_room(struct mesh *mesh, struct moment now);

#endif
