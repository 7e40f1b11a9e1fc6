/* Decides whether two nodes are of one cluster. If their ids differ, the first rule that fits applies:
 *
 *   1. A dial that was meant for a member recruits no empty node of another name.
 *   2. A cache that was away drops its keys if a majority has begun again.
 *   3. New nodes that list each other merge, although they have served before they met.
 *   4. A wiped member sets its data aside, or gives up a log without data.
 *   5. The id with the lower standing, or else the younger one, yields. With data, it must share a run with the other,
 *      and must not be in use.
 *   6. All others refuse each other, and keep their data: either side may be the one that matters.
 *
 * Copies have the original's id, so two more rules hold for equal ids:
 *
 *   7. The live seat wins: a node whose name is in use draws a new id.
 *   8. Forked logs refuse each other.
 *
 * All reasons have LINK_REASON_BYTES. */
#ifndef KV_PEER_LINK_CLUSTER_VERDICT_H
#define KV_PEER_LINK_CLUSTER_VERDICT_H

#include "cluster_claim.h"

/* Call it before the other end becomes a member. Returns why it may not, or 0. REFUSED_LOADING means that a later dial can
 * succeed. */
enum refusal cluster_verdict_hello(struct link *l, const struct cluster_claim *peer, char *reason);

/* For a peer whose name a live node has. Returns how to refuse it. */
enum refusal cluster_verdict_namesake(struct link *l, const struct cluster_claim *peer,
                                      char *reason);

#endif
