/* Tunnels: each carries the bytes of one client between the node that has taken its connection, and the leader.
 *
 * They share the link that the leader has dialled. So they are protected like it, need no handshake, and end with it.
 *
 *     leader (sender of the link)                      other node (receiver)
 *       | <-------------- TUNNEL_OPEN  number, addresses |
 *       | <-------------- TUNNEL  number, commands       |
 *       | TUNNEL  number, replies ---------------------> |
 *
 * An end may send TUNNEL_WINDOW_BYTES more than the other one has taken. So a slow client delays no other.
 *
 * The leader can *delegate* replies to the other node before they are confirmed. That node holds them until their condition
 * is met, and closes the tunnel if it cannot be: "One round trip" in docs/internals/leader.md. */
#ifndef KV_PEER_TUNNEL_H
#define KV_PEER_TUNNEL_H

#include "kv/base/buffer.h"
#include "kv/base/list.h"
#include "kv/base/moment.h"
#include "kv/data/oplog.h"

#include <uthash.h>

#define TUNNEL_WINDOW_BYTES  (256u << 10)
#define TUNNEL_PIECE_BYTES   (32u << 10) /* in one frame */
#define TUNNEL_ADDRESS_BYTES 64u /* "[IPv6]:port" and its NUL */

struct link;
struct mesh;

struct tunnel {
    UT_hash_handle hh; /* in link.tunnels, by number */
    uint64_t number;
    struct mesh *mesh;
    struct link *link; /* NULL = the other end has gone. `in` may still have its last bytes */
    struct list sending; /* in link.tunnels.sending */
    struct list changed; /* in mesh.tunnels_changed: its owner has something to do */
    void *owner; /* set by the caller; NULL = the other end has just opened it */
    struct buffer in; /* has arrived; the owner removes it with tunnel_take() */
    struct buffer out; /* to be sent; the owner appends, and calls tunnel_send() */
    struct oplog_position
        condition; /* the owner sets it: `out` is delegated, and depends on this entry */
    struct buffer held; /* frames that wait for their condition, each after its size (4) */
    struct list holding; /* in link.tunnels.holding */
    size_t room; /* how much more the other end accepts */
    size_t taken; /* by the owner; the other end does not know it yet */
    bool ends; /* the owner sets it before tunnel_send(): nothing follows `out` */
    bool awaits_room; /* the owner sets it: the tunnel counts as changed when `out` is empty */
    bool ended; /* nothing follows `in` */
    uint8_t mark; /* the owner sets it before tunnel_send(): what holds after `out`; sentinel.h */
    uint8_t marked; /* the other end's mark for the end of `in`; 0 = none */
    bool opened, end_told; /* the other end knows of it; of `ends` */
    bool released; /* the owner has gone */
    char client[TUNNEL_ADDRESS_BYTES]; /* the client's address, and … */
    char entrance[TUNNEL_ADDRESS_BYTES]; /* … the one to which it has connected */
};

/* The tunnels of a link. */
struct tunnels {
    struct tunnel *all; /* uthash head */
    struct list sending; /* those that have something to send, in turn */
    struct list holding; /* those with held frames */
    uint64_t last_number;
    bool silent; /* at the last tick, the other node was silent for too long */
};

/* Opens a tunnel on the link from the leader. The caller sets its owner and its addresses. NULL if out of memory. */
struct tunnel *tunnel_open(struct link *l);

/* Sends `out`, and the end if `ends` is set, as the link and the other end take them. */
void tunnel_send(struct tunnel *t);

/* Removes all of `in`. */
void tunnel_take(struct tunnel *t);

/* Gives the tunnel up: it sends the rest of `out`, closes, and frees itself. */
void tunnel_release(struct tunnel *t);

/* Has tunnels_next_changed() return the tunnel. */
void tunnel_note_change(struct tunnel *t);

/* Returns the next tunnel that is new, has got bytes or room, or has ended. NULL if there is none. */
struct tunnel *tunnels_next_changed(struct mesh *mesh);

/* True if a client of another node is still connected to this one. */
bool tunnels_have_proxied_sessions(const struct mesh *mesh);

#endif
