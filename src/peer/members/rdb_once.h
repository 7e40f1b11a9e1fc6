/* Lets the data of one Redis come into a cluster once, however many nodes start from its dumps.
 *
 * Each dump that a node has read has an entry in its vector (kv/data/rdb_origin.h). If a peer has a dump that this node
 * lacks, this node *leaves it out* in two cases:
 *
 *   - This node has a dump of the same Redis that was read earlier.
 *   - The peer's dump is still *fresh*, and clients of this cluster have deleted something, or changed a part of a key.
 *     The dump may be a copy of this data from before: it would bring back what was deleted, and double lists and counters.
 *
 * To leave a dump out, the node covers it in its vector and its dropped vector, as if it had deleted all records of the
 * dump long ago. So it takes none of them, and the peer removes them when it compares lists. A dump is left out only in
 * favour of what was there before, so two nodes never leave out each other's dump.
 *
 * Dumps of one Redis that have the same keys and elements have the same origin. The stamp of the earlier one covers the
 * later one, and its records replace those of the later one. */
#ifndef KV_PEER_MEMBERS_RDB_ONCE_H
#define KV_PEER_MEMBERS_RDB_ONCE_H

#include "kv/base/moment.h"
#include "kv/data/record.h"

struct link;
struct mesh;
struct replica;
struct vector;

/* Leaves out the dumps in a peer's vector that must not come in. Call it before any record that this vector covers is
 * merged. Returns 0, -ENOMEM or -E2BIG. */
int rdb_once_judge(struct link *l, const struct vector *theirs);

/* The same when a delta begins. Also logs if the delta will replace or remove a dump of this node. */
int rdb_once_delta_begins(struct link *l, const struct vector *theirs);

/* replica_receive() for a record of a dump. If this node had it from another copy of the dump, and a client has
 * deleted it, the record is deleted again. */
int rdb_once_receive(struct replica *r, struct moment now, const struct record *rec);

/* True if this node has a fresh dump: see rdb_once_serve(). */
bool rdb_once_has_fresh(const struct replica *r);

/* Call it in each turn in which the node serves clients. Its dumps stay fresh until a client has written, or
 * until the node has peers and has met all of them. */
void rdb_once_serve(struct mesh *mesh);

#endif
