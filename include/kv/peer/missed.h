/* Missed members: those that this node has forgotten without a FORGET, while it reached no majority. They may be the
 * living cluster. The files keep no other forgotten members, so without these a start would take the node for a majority. */
#ifndef KV_PEER_MISSED_H
#define KV_PEER_MISSED_H

#include "kv/peer/members.h"

/* In the contacts of MEMBERS, this age marks a missed member. */
#define MISSED_AGO_MS UINT64_MAX

struct mesh;

struct missed_member {
    char name[MEMBER_NAME_BYTES + 1];
    uint64_t stamp; /* it has got no later record from this node */
};

struct missed {
    struct missed_member list[MEMBERS_MAX];
    uint32_t count;
};

/* Adds a member that was just forgotten. */
void missed_add(struct mesh *mesh, struct bytes name, uint64_t stamp);

/* The same for one from the disk or from a peer. The node then writes as a node with peers does. */
void missed_adopt(struct mesh *mesh, struct bytes name, uint64_t stamp);

/* Adds one missed member that stands for all whose names an earlier run could not write. */
void missed_adopt_unknown(struct mesh *mesh);

/* For FORGET, and for a member that is back. Returns false if it was not missed. */
bool missed_remove(struct mesh *mesh, struct bytes name);

/* Removes the members that are back or dismissed, and all once this node and its linked peers are a majority. */
void missed_check(struct mesh *mesh, uint32_t linked);

/* Returns how many forgotten nodes may still run, besides the members: the missed ones of earlier runs, and the addresses
 * that only --forget-after has forgotten. */
uint32_t missed_nodes(const struct mesh *mesh);

/* Returns a stamp after which these nodes have got no record from this one. start: the stamp of this run's start. */
uint64_t missed_since(const struct mesh *mesh, uint64_t start);

#endif
