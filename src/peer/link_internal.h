/* What the files of a link share. Private to them. */
#ifndef KV_PEER_LINK_INTERNAL_H
#define KV_PEER_LINK_INTERNAL_H

#include "kv/data/replica.h"
#include "kv/peer/link.h"
#include "kv/peer/members.h"
#include "kv/peer/mesh.h"

/* The reason if a vector cannot take another entry. */
#define LINK_VECTOR_FULL "out of memory, or more than 65536 past runs of nodes are known"

/* Handles one frame. On errors it calls link_fail, or sets payload->failed if it is malformed. */
typedef void link_handler(struct link *l, struct moment now, struct frame_reader *payload);

/* In the place of the origin, only at the receiver: the sender has sent the tombstone of an expired value. */
#define LIST_ORIGIN_EXPIRED 0u

/* Names a live record in a list, as sent. */
struct list_entry {
    uint64_t key_hash, origin, stamp;
    uint64_t since; /* record_since() */
};

/* Flags of DELTA_REQUEST. */
#define LINK_REQUEST_EMPTY 1u /* the receiver has no live record */
#define LINK_REQUEST_SCRUB 2u /* only the groups whose digests are in the request */

/* Flags of DELTA_BEGIN; see struct delta_in. */
#define LINK_BEGIN_CHECKED 1u
#define LINK_BEGIN_BEHIND  2u

/* True if the link's output takes another frame of the stream, of a delta or of a tunnel. */
static inline bool link_has_room(const struct link *l)
{
    return buffer_size(&l->out) + l->unsent < LINK_OUTPUT_BYTES && !buffer_failed(&l->out);
}

/* wire.c */
void link_send_members(struct link *l);
/* True if a new peer should wait for this new node: it searches, or it has not told the peer yet whom it has
 * found. */
bool link_searches(const struct link *l);
/* Reads a vector from the front of the payload. If this fails, ends the link and returns false. */
bool link_read_vector(struct link *l, struct frame_reader *payload, struct vector *v);

/* refuse.c */
/* Refuses the other end, and ends the link. name: the other end's. */
void link_refuse(struct link *l, struct moment now, enum refusal code, struct bytes name,
                 const char *reason);
/* Refuses the other end because its clock, or a stamp from it, is too far ahead. */
void link_refuse_clock(struct link *l, struct moment now, uint64_t ahead_ms);
/* Writes the reason for this refusal. reason: LINK_REASON_BYTES. Both ends log it. */
void link_clock_reason(const struct link *l, struct bytes name, uint64_t ahead_ms, char *reason);
void link_warn_once(struct mesh *mesh, struct moment now, enum refusal code, struct bytes name,
                    const char *text);
/* Notes that a link has ended over the clocks: see clocks.h. m: NULL if not known. */
void link_note_clock(struct link *l, struct moment now, struct member *m);
/* Returns the time of this node's stamps. Ends all links if the clock has jumped ahead. */
uint64_t link_own_ms(struct mesh *mesh, struct moment now);
/* Return false, and end the link, if a stamp from the other end is too far ahead. */
bool link_stamp_fits(struct link *l, struct moment now, uint64_t stamp);
bool link_vector_fits(struct link *l, struct moment now, const struct vector *v);

/* handshake.c */
void link_send_hello(struct link *l, struct moment now);
link_handler link_on_hello, link_on_refused, link_on_members;

/* sender.c */
link_handler link_on_stream;
void link_sender_fill(struct link *l);
bool link_stream_has_more(const struct link *l);
void link_sender_tick(struct link *l, struct moment now);

/* delta_out.c */
link_handler link_on_delta_request;
/* Sends about one frame. entries: in and out: how many were read in this turn. */
void delta_out_step(struct link *l, uint32_t *entries);
void delta_out_end(struct link *l);

/* receiver.c */
link_handler link_on_gap, link_on_records, link_on_records_unfinished, link_on_ack_wanted,
    link_on_digest;
/* Returns the link that brings this origin's own stream, without a gap before it, or NULL. */
const struct link *link_stream_of(const struct mesh *mesh, uint64_t origin);
/* Notes that records before the live stream are missing. */
void link_open_gap(struct link *l);
/* Merges records, which must be in `run` unless it is NULL. Returns false if the link failed. */
bool link_merge_records(struct link *l, struct moment now, struct bytes from,
                        const struct link_run *run);
/* Ends the link because a record could not be merged: -ENOMEM or -ENOSPC. */
void link_fail_merge(struct link *l, int error);
/* Closes the gap before the live stream, after a delta has raised the vector. */
void link_close_gap(struct link *l);

/* messages.c */
link_handler link_on_subscribers, link_on_message;
/* Tells a new link's other end all topics of this node's clients. */
void messages_begin(struct link *l);
/* Moves about one frame's worth of waiting messages to the output, but none before the writes that this node has made
 * before it. Returns false if there are none. */
bool messages_step(struct link *l);
bool messages_can_step(const struct link *l);

/* frequencies.c */
link_handler link_on_frequencies;

/* tunnel.c */
link_handler link_on_tunnel_open, link_on_tunnel;
static inline bool tunnels_can_step(const struct link *l)
{
    return !list_is_empty(&l->tunnels.sending) && l->state != LINK_CLOSED;
}
/* Sends one frame of the tunnel whose turn it is. */
void tunnels_step(struct link *l);
void tunnels_cut_all(struct link *l);

/* delta_in.c */
link_handler link_on_delta_begin, link_on_delta_records, link_on_delta_list, link_on_delta_mark,
    link_on_delta_parts, link_on_delta_end, link_on_digests_wanted;
void delta_in_init(struct link *l);
void delta_in_close(struct link *l);
/* Requests a delta, with the digests of some groups. A scrub is limited to these groups. */
void delta_in_ask(struct link *l, uint64_t mono_ms, bool scrub, uint32_t first, uint32_t groups);
/* Continues the checks, up to LINK_TURN_ENTRIES entries per turn. */
void delta_in_work(struct link *l);
/* Returns true if checks are left. No further frame is read before they are done. */
bool delta_in_has_work(const struct link *l);

/* compare.c */
/* Call it before the functions below, once the delta has sent and listed all that they compare. from: the first
 * byte of delta_in.seen that counts. */
void compare_sort(struct link *l, size_t from);
/* Compares a partition with what the delta has sent and listed of it, up to LINK_TURN_ENTRIES
 * entries per turn. listed: the sender has listed all live records that this node's vector covers.
 * Returns true at the end of the partition; until then, call it again. */
bool compare_partition(struct link *l, uint32_t partition, bool listed);
/* The same for the parts that delta_in.compare_cursor visits, up to the end of the last ones that are done. */
bool compare_parts(struct link *l);
/* Ends the comparison, even if it is not complete. */
void compare_end(struct link *l);

/* --- settings.c ---------------------------------------------------------------------------- */

link_handler link_on_setting;
/* Sends all settings that were ever set, once the handshake is done. */
void link_send_settings(struct link *l);

#endif
