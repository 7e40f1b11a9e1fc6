/* What the files that handle the frames of a link share, here and in src/leader. */
#ifndef KV_PEER_WIRE_H
#define KV_PEER_WIRE_H

#include "kv/data/replica.h"
#include "kv/peer/link.h"
#include "kv/peer/members.h"
#include "kv/peer/mesh.h"

/* The reason if a vector cannot take another entry. */
#define LINK_VECTOR_FULL "out of memory, or more than 65536 past runs of nodes are known"

/* Handles one frame. On errors it calls link_fail, or sets payload->failed if it is malformed. */
typedef void link_handler(struct link *l, struct moment now, struct frame_reader *payload);

/* True if the link's output takes another frame of the stream, of a delta or of a tunnel. */
static inline bool link_has_room(const struct link *l)
{
    return buffer_size(&l->out) + l->unsent < LINK_OUTPUT_BYTES && !buffer_failed(&l->out);
}

/* report.c */
link_handler link_on_report;

/* wire.c */
void link_send_members(struct link *l, struct moment now);
/* True if a new peer should wait for this new node: it searches, or it has not told the peer yet whom it has
 * found. */
bool link_searches(const struct link *l);
/* Reads a vector from the front of the payload. If this fails, ends the link and returns false. */
bool link_read_vector(struct link *l, struct frame_reader *payload, struct vector *v);
/* Returns the stamp of this moment. Ends all links if the clock has jumped ahead. */
uint64_t link_own_stamp(struct mesh *mesh, struct moment now);

/* refuse.c */
/* Refuses the other end, and ends the link. name: the other end's. */
void link_refuse(struct link *l, struct moment now, enum refusal code, struct bytes name,
                 const char *reason);
/* Refuses the other end because its clock, or a stamp from it, is too far ahead. */
void link_refuse_clock(struct link *l, struct moment now, uint64_t ahead_ms);
/* Writes the reason for this refusal. reason: LINK_REASON_BYTES. Both ends log it. */
void link_clock_reason(const struct link *l, struct bytes name, uint64_t ahead_ms, char *reason);
/* True if the reason for such a refusal can have numbers that change. */
bool link_refusal_varies(enum refusal code);
void link_warn_once(struct mesh *mesh, struct moment now, enum refusal code, struct bytes name,
                    const char *text);
/* Notes that a link has ended over the clocks: see clocks.h. */
void link_note_clock(struct link *l, struct moment now);
/* Return false, and end the link, if a stamp from the other end is too far ahead. */
bool link_stamp_fits(struct link *l, struct moment now, uint64_t stamp);
bool link_vector_fits(struct link *l, struct moment now, const struct vector *v);

/* handshake.c */
void link_send_hello(struct link *l, struct moment now);
link_handler link_on_hello, link_on_refused, link_on_members;

/* script_frames.c */
link_handler link_on_script;

/* messages.c */
link_handler link_on_subscribers, link_on_message;
/* Tells a new link's other end all topics of this node's clients. */
void messages_begin(struct link *l);
/* Moves about one frame's worth of waiting messages to the output, but none before the writes that this node has made
 * before it. Returns false if there are none. */
bool messages_step(struct link *l);
bool messages_can_step(const struct link *l);

/* compression.c */
link_handler link_on_compressed;

/* profile.c */
link_handler link_on_profile;

/* frequencies.c */
link_handler link_on_frequencies;

/* delegation.c */
link_handler link_on_tunnel_open, link_on_tunnel, link_on_progress;
static inline bool tunnels_can_step(const struct link *l)
{
    return tunnels_have_output(&l->tunnels) && l->state != LINK_CLOSED;
}
/* Delivers the held frames whose condition is met. */
void tunnels_release_held(struct link *l);

/* settings.c */
link_handler link_on_setting;
/* Sends all settings that were ever set, once the handshake is done. */
void link_send_settings(struct link *l);
void link_send_setting(struct link *l, const char *name, uint64_t stamp, const char *text);

#endif
