/* The end of a HELLO, in which a node says which cluster it belongs to.
 *
 *     offset  bytes
 *          0      8  born_ms      these four are a struct cluster_id
 *          8      8  number
 *         16      8  shared_ms
 *         24      4  standing
 *         28      4  flags        enum claim_flag
 *         32      8  keys
 *         40      8  a name       only for nodes without ids: see cluster_claim_put()
 *         48      …  names        a hash (8) for each member */
#ifndef KV_PEER_LINK_CLUSTER_CLAIM_H
#define KV_PEER_LINK_CLUSTER_CLAIM_H

#include "kv/peer/cluster_id.h"
#include "kv/peer/link.h"

enum claim_flag {
    CLAIM_SEEKS_MEMBER = 1, /* it has dialled a member's address */
    CLAIM_FOUNDS = 2, /* it is a founder, lists the other end, and has met no earlier run of it */
    CLAIM_IS_CACHE = 4, /* beginning_is_cache() */
    CLAIM_HAS_MAJORITY = 8, /* it serves, and is linked to a majority of several nodes */
    CLAIM_REFUSES_CLOCK = 16, /* this HELLO only shows its clock, and REFUSED follows */
    CLAIM_LACKS_LEADER = 32
};

/* One end of a link. The texts are borrowed. */
struct cluster_claim {
    struct cluster_id id; /* a node without ids has only a standing, and shared_ms */
    unsigned flags;
    uint64_t keys;
    bool knows_other; /* a member has the name of the other end */
    bool is_refilling; /* its disk was damaged, so it has only a part of the data */
    struct bytes name;
    uint64_t origin;
    uint16_t port;
};

/* True if --peers or a look-up has the other end. A receiver knows that only once its own dial was refused. */
bool cluster_claim_lists(const struct link *l, const struct cluster_claim *peer);

/* Returns this node's claim. peer: null if its HELLO has not come yet. */
struct cluster_claim cluster_claim_own(const struct link *l, const struct cluster_claim *peer);

void cluster_claim_put(struct link *l, const struct cluster_claim *peer);

/* c: has the name, origin and port, and what the flags of HELLO show. Returns false if `tail` is malformed. */
bool cluster_claim_read(const struct link *l, struct bytes tail, struct cluster_claim *c);

#endif
