/* Membership: which nodes count. Only this module reads or changes the state of a member, or of an address without one.
 *
 *     state       reached by                                holds tombstones   counts for a majority
 *     active      a link                                    yes                yes
 *     timed out   --forget-after                            no                 yes
 *     removed     FORGET on any node, or the voters         no                 no
 *
 * Users see both of the last two as *forgotten*.
 *
 * Without leader ports, nothing shows that a node has returned under a new name, so old names pile up. They must neither fill the
 * list of members nor block the tools for ever. So there, a restart ends a timed-out member. Only its name stays, as *missed*,
 * until this node reaches a majority that counts the name: the missed nodes may be the living cluster. */
#ifndef KV_PEER_MEMBERSHIP_H
#define KV_PEER_MEMBERSHIP_H

#include "kv/peer/members.h"

/* In the contacts of MEMBERS, this age marks a missed name. */
#define MISSED_AGO_MS UINT64_MAX

struct mesh;

/* --- one node ---------------------------------------------------------------------------------- */

/* True if the member holds tombstones: this node waits for its confirmations. */
static inline bool member_is_active(const struct member *m)
{
    return m->membership.state == MEMBERSHIP_ACTIVE;
}

/* True if the member counts for a majority. */
static inline bool member_counts(const struct member *m)
{
    return m->membership.state != MEMBERSHIP_REMOVED;
}

/* Returns the Unix time at which the member was forgotten, or 0 if peers and the next run must still learn of the member. */
static inline uint64_t member_gone_ms(const struct member *m)
{
    return m->membership.is_gone ? m->membership.since_ms : 0;
}

/* True if the address has timed out or was removed before a node answered there. */
static inline bool address_is_forgotten(const struct address *a)
{
    return a->membership != MEMBERSHIP_ACTIVE;
}

/* Like member_is_active() and member_counts(), for an unknown node at the address. False if the node is known. */
bool address_is_active(const struct address *a);
bool address_counts(const struct address *a);

/* --- the cluster ------------------------------------------------------------------------------- */

/* Returns the number of active members and addresses. */
uint32_t members_expected(const struct members *m);

/* Returns how many peers count at least. An address whose member is unknown may belong to a member that is down. */
uint32_t members_known_nodes(const struct members *m);

/* Returns how many of these peers --peers, DNS and etcd list. */
uint32_t members_listed_nodes(const struct members *m);

/* Returns the cluster's size, with this node. The missed names count if the node has no other peers. */
uint32_t membership_size(const struct members *m);

/* True if so many nodes, with this one, are more than half of the cluster. */
bool membership_is_majority(const struct members *m, uint32_t nodes);

/* Stricter, for what can wait for ever: each missed name and each unknown address may be one more node. */
bool membership_is_sure_majority(const struct members *m, uint32_t nodes);

/* Weaker, for what must go on among many old names: timed-out nodes count only against a node that is alone. */
bool membership_is_active_majority(const struct members *m, uint32_t nodes);

/* True if a member or an address has timed out, or was removed. */
bool membership_has_forgotten(const struct members *m);

/* Counts what a FORGET to this node has removed, and the roster does not list. */
uint32_t membership_removed_here(const struct members *m, const struct roster *roster);

/* Writes the timed-out members and addresses and the missed names, each after a space, as far as they fit. Returns false if
 * there are none. */
bool membership_name_timed_out(const struct members *m, char *text, size_t size);

/* Returns a stamp after which the timed-out nodes that are no members have got no record from this one, or 0 if there are no such
 * nodes. start: the stamp of this run's start. */
uint64_t membership_missed_since(const struct members *m, uint64_t start);

/* --- changes ----------------------------------------------------------------------------------- */

/* Makes a member active, because it has linked. */
void membership_activate(struct members *members, struct member *m);

/* Times out a member that counts and has no link. Peers then do the same. */
void membership_time_out(struct mesh *mesh, struct member *m, uint64_t wall_ms);

/* For FORGET. The member must have no link, and the address no member. Peers learn only of a member's removal. */
void membership_remove(struct mesh *mesh, struct member *m, uint64_t wall_ms);
void membership_remove_address(struct address *a);

/* Returns false if the name was not missed. */
bool membership_remove_missed(struct mesh *mesh, struct bytes name);

/* Notes a peer's member_gone_ms(). This node may still have a link to the member, so membership_check() decides. */
void membership_hear(struct mesh *mesh, struct bytes name, uint64_t gone_ms, bool is_removed);

/* Adds a missed name from the disk or from a peer. The node then writes as a node with peers does. */
void membership_adopt_missed(struct mesh *mesh, struct bytes name, uint64_t stamp);

/* Adds one missed name that stands for all members that an earlier run could not write. */
void membership_adopt_unknown(struct mesh *mesh);

/* Applies --forget-after, and what peers and the voters say about absent members. linked: the number of linked members. */
void membership_check(struct mesh *mesh, struct moment now, uint32_t linked);

#endif
