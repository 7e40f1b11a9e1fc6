/* Forced removals: silent voters that an operator has forgotten while there was no quorum. Each counts as present in a
 * unanimous quorum, until a node hears it again or the leader has removed it.
 *
 * Nodes keep them on disk, and gossip them. A revoked one must be kept, too: otherwise a node that was away would put it
 * in force again. */
#ifndef KV_PEER_FORCED_REMOVALS_H
#define KV_PEER_FORCED_REMOVALS_H

#include <stdint.h>

/* Beyond it, the oldest one goes. */
#define FORCED_REMOVALS_MAX 128u

struct forced_removal {
    uint64_t name_hash;
    uint64_t version; /* the greater one wins. Odd = in force */
};

struct forced_removals {
    struct forced_removal list[FORCED_REMOVALS_MAX];
    uint32_t count;
    uint64_t generation; /* rises with every change */
};

bool forced_removals_have(const struct forced_removals *all, const char *name);
void forced_removals_add(struct forced_removals *all, const char *name, uint64_t wall_ms);

/* Does nothing if no forced removal of the name is in force. */
void forced_removals_revoke(struct forced_removals *all, const char *name);

/* Merges a forced removal from a peer or from the disk. */
void forced_removals_merge(struct forced_removals *all, struct forced_removal one);

#endif
