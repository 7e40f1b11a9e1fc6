/* A node is *blank* if it has started without its data, and a member that is away may have the rest. It serves clients,
 * but it cannot vouch for the writes that it had confirmed before.
 *
 * This is for clusters without voters. The voters' ids tell the same, and outlast a restart. */
#ifndef KV_PEER_BLANK_H
#define KV_PEER_BLANK_H

/* Flag of heartbeats, and in member.refusals. */
#define MEMBER_IS_BLANK 128u

struct mesh;

bool blank_is_this_node(const struct mesh *mesh);

#endif
