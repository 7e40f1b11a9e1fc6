/* The ends that read the frames of tunnels. Seeds are recorded from the same state that the target begins with, so their terms,
 * positions and numbers fit. */
#ifndef FUZZ_TUNNEL_ENDS_H
#define FUZZ_TUNNEL_ENDS_H

#include "rig.h"

enum tunnel_end {
    END_LEADER_OF_GATEWAY,
    END_GATEWAY, /* its carrier */
    END_ASKING_GATEWAY, /* before the reply to GATEWAY */
    END_LEADER_OF_PEER,
    END_FOLLOWER,
    ENDS_COUNT
};

/* In the choices of an input. The lower bits are the end. */
#define ENDS_MASK     7u
#define ENDS_HAVE_LOG 8u /* two nodes; peers always have it */
#define ENDS_HAVE_MAP 16u /* the leader is a shard, so it greets with a map, and takes ports */

struct tunnel_ends {
    enum tunnel_end end;
    struct pair pair;
    struct rig rig;
    struct visitor visitor; /* of the follower, if the end is a peer */
};

/* Starts the nodes and the gateway. A client has a state, has written, and waits for an item. */
void tunnel_ends_open(struct tunnel_ends *e, uint8_t choices);
void tunnel_ends_close(struct tunnel_ends *e);

static inline bool tunnel_ends_are_peers(const struct tunnel_ends *e)
{
    return e->end >= END_LEADER_OF_PEER;
}

#endif
