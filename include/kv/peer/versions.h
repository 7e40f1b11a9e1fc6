/* Nodes of 0.5.0 and of later versions in one cluster. All of them have format 7, so each can store every record.
 * The handshake refuses older nodes. */
#ifndef KV_PEER_VERSIONS_H
#define KV_PEER_VERSIONS_H

#include <stdbool.h>

struct member;
struct mesh;

/* Returns a member that may have a version before 0.6.0, or NULL. only_met: ignores those that this node has never met. */
const struct member *versions_find_before_0_6(const struct mesh *mesh, bool only_met);

#endif
