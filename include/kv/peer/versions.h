/* Nodes of 0.3.0 and of later versions in one cluster. 0.5.0 and 0.6.0 both have format 7.
 *
 * HELLO shows which format a node can store (member.format), and two rules keep the data of all nodes equal:
 *
 *   - While a member cannot store a record, commands do not write it: versions_allow(). A member that is away counts as it was.
 *     Otherwise it could not link when it returns, and its clients would read old values. An upgrade of the member ends
 *     this, and so does FORGET.
 *   - If this node has such records all the same, it refuses links with the member: versions_fit(). This
 *     happens if the member was not known when they were written, or is back with an older version.
 *     Leaving out these records would not be enough: the member's vector would cover them. So it would not
 *     get them after its upgrade, and other nodes would delete them, because the member does not list them. */
#ifndef KV_PEER_VERSIONS_H
#define KV_PEER_VERSIONS_H

#include "kv/data/record.h"

/* The oldest format that a peer must be able to store. */
#define VERSIONS_FORMAT_MIN 5u

struct member;
struct mesh;

/* Returns true if clients may write records of this format: record_format(). If not, `reason` names a member that could
 * not store them, and says what to do. */
bool versions_allow(const struct mesh *mesh, unsigned format, char *reason, size_t size);

/* Returns true if a member is known to be unable to store this format. Unlike versions_allow(), it ignores the members that
 * this node has never met. Use it if the older form of a write can lose data. */
bool versions_know_older(const struct mesh *mesh, unsigned format);

/* Returns a member that may have a version before 0.6.0, or NULL. only_met: ignores those that this node has never met. */
const struct member *versions_find_before_0_6(const struct mesh *mesh, bool only_met);

/* Returns true if this node may be linked to another one that can store this format. Otherwise, `reason` says why not.
 * name: the other node's. */
bool versions_fit(const struct mesh *mesh, struct bytes name, unsigned format, char *reason,
                  size_t size);

#endif
