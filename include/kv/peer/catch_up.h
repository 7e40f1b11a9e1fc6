/* Catching up: fetches the records that peers have and this node lacks.
 *
 * If a peer's replication backlog still has everything that is missing, the node requests its
 * stream. Otherwise it requests a delta from one peer: all records that its own vector does not
 * cover. If digests differ although the vectors agree, it scrubs: it requests a delta of one
 * group. */
#ifndef KV_PEER_CATCH_UP_H
#define KV_PEER_CATCH_UP_H

#include "kv/base/moment.h"

struct link;
struct mesh;
struct vector;

/* Chooses for each link how to close its gap, and sends the requests. Runs once per turn. */
void catch_up(struct mesh *mesh, struct moment now);

/* Runs at every tick. Also notices records that have been missing for too long. */
void catch_up_tick(struct mesh *mesh, struct moment now);

/* Requests a delta without the usual delay, because the election waits for records that no stream brings. from: the
 * link from a node that has them; may be NULL. */
void catch_up_hurry(struct link *from, const struct vector *wanted, struct moment now);

/* True while the node receives a delta, or waits for one. Scrubs do not count. */
bool catch_up_is_under_way(const struct mesh *mesh);

#endif
