/* Joining: a node that has just started does not serve clients before it has what its peers have.
 * Otherwise clients would read old values, and write new ones based on them.
 *
 * Each peer sends its vector when a link is made. The node is ready once its own vector covers
 * those of all peers that it can reach, and stays ready. Writes that come later do not delay it.
 *
 * If a peer sends nothing that is missing for --join-timeout, the node stops waiting for it; if no node
 * runs at an address, after JOIN_RETRY_MS. So a dead or misconfigured peer delays a start, but cannot
 * prevent it. Joining nodes serve deltas to each other.
 *
 * If the node looks up its peers in DNS or etcd, it waits for the first answer, but only until
 * --join-timeout after its start.
 *
 * A *new* node has no data. If it started alone while its peers run, its first writes would replace
 * their data. So until it has caught up with one node that has data, it has no timeouts: it starts only
 * if it knows of each address that no node runs there, or that the node there is new, too. With --bootstrap-expect,
 * it also waits for so many nodes, less those that FORGET has removed, unless it learns that the cluster has begun.
 * With a leader port, the default is all listed nodes. For a cache (beginning.h), a majority is enough.
 *
 * After damage to its disk, a node stays joining until a peer that has had its data has sent it a complete
 * delta (members/repair.h). */
#ifndef KV_PEER_JOIN_H
#define KV_PEER_JOIN_H

#include "kv/base/moment.h"
#include "kv/data/vector.h"

/* How long a joining node tries an address that refuses connections, or whose name does not
 * exist. A peer that starts at the same time may need this long. */
#define JOIN_RETRY_MS 1000u

/* The same for a new node, if the address could not be reached before. Its machine has probably just booted,
 * and may still start the peer. */
#define JOIN_BOOT_MS 30000u

/* Pause between two attempts to dial an address while this node is joining. After --join-timeout, it is
 * JOIN_RETRY_MS. */
#define JOIN_DIAL_MS 100u

/* If a peer has gone away so often while this node was joining, the peer keeps crashing. This node then
 * waits for it only while the two are linked. */
#define JOIN_ENDED_MAX 3u

/* Interval at which the log says what the node is waiting for. */
#define JOIN_LOG_MS 5000u

#define JOIN_TEXT_BYTES 310u

struct address;
struct link;
struct mesh;

/* What a joining node waits for on a link. */
struct join_target {
    struct vector vector; /* the other end's when the link was made; empty = nothing to wait for */
    uint64_t reached; /* how much of it this node has: a sum of stamps */
    bool members_known; /* the other end has sent its list of members */
};

/* Ends the joining if there is nothing left to wait for. Does nothing if the node is ready. */
void join_step(struct mesh *mesh, struct moment now);

/* True if this new node waits for more nodes because of --bootstrap-expect, or begins no cluster. */
bool join_awaits_founders(const struct mesh *mesh);

/* Makes the vector that the other end has just sent the link's target. 0 or -ENOMEM. */
int join_link_made(struct link *l);

/* Call it when a peer that was new has told that it has data: the link's vector becomes the target of all
 * links to this peer. 0 or -ENOMEM. */
int join_peer_has_data(struct link *l);

/* Call these when a link, or an attempt to dial, has ended. */
void join_link_ended(struct link *l);
void join_dial_ended(const struct mesh *mesh, struct address *a, struct moment now);

/* Notes that the peer at an address has gone away. */
void join_peer_ended(struct mesh *mesh, struct address *a);

/* Describes what the node is waiting for, for clients and the log. */
void join_describe(const struct mesh *mesh, char text[JOIN_TEXT_BYTES]);

#endif
