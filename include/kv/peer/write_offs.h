/* Write-offs: silent voters that an operator has forgotten while there was no quorum. Each counts as present in a full
 * house, until a node hears it again or the leader has removed it.
 *
 * Nodes keep them on disk, and gossip them. So the end of a write-off must be kept, too: otherwise a node that was away
 * would bring the write-off back. */
#ifndef KV_PEER_WRITE_OFFS_H
#define KV_PEER_WRITE_OFFS_H

#include <stdbool.h>
#include <stdint.h>

/* Beyond it, the oldest one goes. */
#define WRITE_OFFS_MAX 128u

struct write_off {
    uint64_t name_hash;
    uint64_t version; /* the greater one wins. Odd = in force */
};

struct write_offs {
    struct write_off list[WRITE_OFFS_MAX];
    uint32_t count;
    uint64_t generation; /* rises with every change */
};

bool write_offs_have(const struct write_offs *all, const char *name);
void write_offs_add(struct write_offs *all, const char *name, uint64_t wall_ms);

/* Does nothing if the name is not written off. */
void write_offs_revoke(struct write_offs *all, const char *name);

/* Takes a write-off of a peer or of the disk. */
void write_offs_merge(struct write_offs *all, struct write_off one);

#endif
