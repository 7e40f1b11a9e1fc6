/* Tunnels: each carries the bytes of one client between its entrance (checkpoint.h) and the leader.
 *
 * Many tunnels share one *carrier*: the link that the leader has dialled, or the connection of a gateway. So they are
 * protected like it, need no handshake, and end with it.
 *
 *     leader                                           entrance
 *       | <------ TUNNEL_OPEN  number, addresses, ticket |
 *       | <-------------------- TUNNEL  number, commands |
 *       | TUNNEL  number, replies, checkpoint ---------> |
 *       | PROGRESS  position, tunnels that lag --------> |   each tick in which the log has grown
 *
 * An end may send TUNNEL_WINDOW_BYTES more than the other one has taken. So a slow client delays no other.
 * A *relay* is a tunnel of a link whose client is the carrier of a gateway. It has many clients inside, and a wider window.
 *
 * The leader can *delegate* replies to another node before they are confirmed. That node holds them until their condition
 * is met, and closes the tunnel if it cannot be: "One round trip" in docs/internals/leader.md. */
#ifndef KV_PEER_TUNNEL_H
#define KV_PEER_TUNNEL_H

#include "kv/base/buffer.h"
#include "kv/base/list.h"
#include "kv/peer/checkpoint.h"

#include <uthash.h>

#define TUNNEL_WINDOW_BYTES  (256u << 10)
#define TUNNEL_RELAY_BYTES   (4u << 20) /* the window of a relay */
#define TUNNEL_PIECE_BYTES   (32u << 10) /* in one frame */
#define TUNNEL_ADDRESS_BYTES 64u /* "[IPv6]:port" and its NUL */

/* The largest payloads. */
#define TUNNEL_OPEN_BYTES_MAX (12 + 2 * TUNNEL_ADDRESS_BYTES + TICKET_BYTES_MAX)
#define TUNNEL_FRAME_BYTES_MAX                                                                     \
    (44 + CHECKPOINT_BYTES + CHECKPOINT_STATE_BYTES_MAX + TUNNEL_PIECE_BYTES)
#define TUNNEL_PROGRESS_BYTES_MAX (16 + (1u << 20))

struct link;

struct tunnel {
    UT_hash_handle hh; /* in tunnels.all, by number */
    uint64_t number;
    struct tunnels *carrier; /* NULL = the other end has gone. `in` may still have its last bytes */
    struct list sending; /* in tunnels.sending */
    struct list changed; /* in *tunnels.changed: its owner has something to do */
    void *owner; /* set by the caller; NULL = the other end has just opened it */
    struct buffer in; /* has arrived; the owner removes it with tunnel_take() */
    struct buffer out; /* to be sent; the owner appends, and calls tunnel_send() */
    struct buffer ticket; /* for or from TUNNEL_OPEN */
    struct checkpoint_news checkpoint; /* the leader's follows `out`; the entrance's has arrived */
    struct oplog_position
        condition; /* the owner sets it: `out` is delegated, and depends on this entry */
    struct buffer held; /* frames that wait for their condition, each after its size (4) */
    struct list holding; /* in tunnels.holding */
    struct oplog_position progress; /* at the entrance: the last checkpoint holds up to here */
    size_t room; /* how much more the other end accepts */
    size_t taken; /* by the owner; the other end does not know it yet */
    bool ends; /* the owner sets it before tunnel_send(): nothing follows `out` */
    bool awaits_room; /* the owner sets it: the tunnel counts as changed when `out` is empty */
    bool ended; /* nothing follows `in` */
    bool lags; /* PROGRESS does not hold for it. The leader sets it */
    bool has_checkpoints; /* at the entrance: one has arrived */
    bool is_lost; /* it has ended with its carrier: neither end has closed it */
    bool is_closed; /* the other end has closed it, … */
    bool yields; /* … and its term is over. The leader sets it before tunnel_release(), like … */
    enum obstacle refusal; /* … the reason for which it does not resume the connection */
    uint8_t mark; /* the owner sets it before tunnel_send(): what holds after `out`; sentinel.h */
    uint8_t marked; /* the other end's mark for the end of `in`; 0 = none */
    bool is_relay; /* the leader's owner sets it, and then puts only whole frames into `out` */
    bool is_wide; /* the other end knows that, too */
    bool is_between_frames; /* of a relay: the bytes so far end with a whole frame */
    bool owes_heartbeat; /* of a relay, to its gateway: tunnels_note_busy() */
    bool opened, end_told; /* the other end knows of it; of `ends` */
    bool released; /* the owner has gone */
    char client[TUNNEL_ADDRESS_BYTES]; /* the client's address, and … */
    char entrance[TUNNEL_ADDRESS_BYTES]; /* … the one to which it has connected */
};

/* One end of a carrier. */
struct tunnels {
    struct buffer *out; /* of the connection; borrowed, like the next three */
    struct allocator *allocator; /* of the tunnels */
    struct list *changed; /* for tunnels_next_changed() */
    struct link *link; /* NULL = the connection of a gateway */
    struct bytes
        ports; /* at the leader: a gateway's port for each shard; the caller's. greeting.h */
    bool at_leader;
    struct tunnel *all; /* uthash head */
    struct list sending; /* those that have something to send, in turn */
    struct list holding; /* those with held frames */
    struct oplog_position progress; /* of the last PROGRESS */
    uint64_t last_number;
    bool silent; /* at the last tick, the other node was silent for too long */
};

/* --- the owner of a tunnel --- */

/* Opens a tunnel to the leader. The caller sets its owner, its addresses and its ticket. NULL if out of memory. */
struct tunnel *tunnel_open(struct tunnels *carrier);

/* Sends `out`, the checkpoint, and the end if `ends` is set, as the carrier and the other end take them. */
void tunnel_send(struct tunnel *t);

/* Removes all of `in`. */
void tunnel_take(struct tunnel *t);

/* Gives the tunnel up: it sends the rest of `out`, closes, and frees itself. */
void tunnel_release(struct tunnel *t);

/* Has tunnels_next_changed() return the tunnel, unless the other end has gone. */
void tunnel_note_change(struct tunnel *t);

/* Returns the next tunnel that is new, has got bytes or room, or has ended. NULL if there is none. */
struct tunnel *tunnels_next_changed(struct list *changed);

/* NULL if the other end has gone, or is a gateway. */
static inline struct link *tunnel_link(const struct tunnel *t)
{
    return t->carrier == nullptr ? nullptr : t->carrier->link;
}

/* --- the owner of a carrier. Functions that return an int return 0, or -EBADMSG, -EOVERFLOW (the other end has overrun
 * a window) or -ENOMEM. The carrier must then end. --- */

/* The allocator is that of `out`, until the caller sets another. */
void tunnels_init(struct tunnels *carrier, struct buffer *out, struct list *changed,
                  bool at_leader);
void tunnels_cut_all(struct tunnels *carrier);
/* The same, but they do not count as lost, because their leader has stepped down. */
void tunnels_abandon_all(struct tunnels *carrier);

static inline bool tunnels_have_output(const struct tunnels *carrier)
{
    return !list_is_empty(&carrier->sending);
}

/* Sends one frame of the tunnel whose turn it is. wall_ms: for delegated replies. */
void tunnels_step(struct tunnels *carrier, uint64_t wall_ms);

/* Reads TUNNEL_OPEN. *opened: the new tunnel. */
int tunnels_read_open(struct tunnels *carrier, struct frame_reader *payload,
                      struct tunnel **opened);

/* Reads TUNNEL. Refuses delegated replies. */
int tunnels_read(struct tunnels *carrier, struct frame_reader *payload);

/* At a follower: the leader is in a long turn, so the owners of relays must send its signs of life. */
void tunnels_note_busy(struct tunnels *carrier);

/* Sends PROGRESS, if the position is news. It must be committed. */
void tunnels_tell_progress(struct tunnels *carrier, struct oplog_position position);
int tunnels_read_progress(struct tunnels *carrier, struct frame_reader *payload);

#endif
