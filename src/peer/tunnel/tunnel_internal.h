/* What delegation.c needs of tunnel.c. */
#ifndef KV_PEER_TUNNEL_TUNNEL_INTERNAL_H
#define KV_PEER_TUNNEL_TUNNEL_INTERNAL_H

#include "kv/peer/tunnel.h"

/* TUNNEL, after the number. */
struct tunnel_frame {
    size_t taken;
    unsigned flags;
    struct oplog_position condition; /* term 0 = the bytes are not delegated */
    uint64_t wall_ms;
    struct checkpoint point;
    struct bytes state;
    unsigned refusal;
    struct bytes bytes;
};

struct tunnel *tunnel_find(const struct tunnels *carrier, uint64_t number);
struct tunnel_frame tunnel_read_frame(struct frame_reader *payload);

/* Returns 0, 1 if the tunnel has ended, or an error like tunnels_read(). */
int tunnel_deliver(struct tunnel *t, const struct tunnel_frame *f);

/* Closes the tunnel at once, without the frames that it holds. */
void tunnel_abort(struct tunnel *t);

#endif
