/* Which peer can repair a node whose disk was damaged.
 *
 * A peer that has started empty has nothing to bring back. After its delta, the node would serve what is left of its data as
 * if it were all. So the peer must be a *repair source*: its vector covers one entry of replica.before_damage. If no record on the
 * disk is intact, there is nothing to protect, and any peer that has data will do.
 *
 * A new peer repairs no node: its vector names a run from the first frame of the stream, before the data has come. */
#ifndef KV_PEER_MEMBERS_REPAIR_H
#define KV_PEER_MEMBERS_REPAIR_H

struct link;
struct vector;

/* True if a node that is refilling may take records from this link. */
bool repair_may_fetch(const struct link *l);

/* True if a complete delta with this vector ends the refilling. */
bool repair_is_complete(const struct link *l, const struct vector *theirs);

#endif
