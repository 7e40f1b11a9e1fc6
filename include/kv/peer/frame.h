/* Frames: the messages between peers. docs/internals/wire.md describes every payload.
 *
 *     offset  bytes
 *          0      4  checksum: hash_checksum of the header from offset 4 on, and of the payload.
 *                    It ends before the first record, because each record has its own checksum
 *          4      4  payload_bytes
 *          8      1  type
 *          9      3  0
 *         12         payload
 */
#ifndef KV_PEER_FRAME_H
#define KV_PEER_FRAME_H

#include "kv/base/buffer.h"

/* The dialling node sends this before its first frame. It distinguishes a peer from a client. */
#define FRAME_MAGIC       "\0KVP"
#define FRAME_MAGIC_TLS   "\0KVS" /* TLS follows, and the link is in it */
#define FRAME_MAGIC_BYTES 4u

#define FRAME_HEADER_BYTES 12u

/* Raise it if a payload or its meaning changes. Nodes with different versions do not link. */
#define FRAME_PROTOCOL_VERSION 3u

enum frame_type {
    FRAME_HELLO = 1,
    FRAME_REFUSED,
    FRAME_HEARTBEAT,
    FRAME_MEMBERS,
    FRAME_STREAM,
    FRAME_GAP,
    FRAME_RECORDS,
    FRAME_ACK_WANTED,
    FRAME_DELTA_REQUEST,
    FRAME_DELTA_BEGIN,
    FRAME_DELTA_RECORDS,
    FRAME_DELTA_LIST,
    FRAME_DELTA_MARK,
    FRAME_DELTA_END,
    FRAME_DIGESTS_WANTED,
    FRAME_DIGEST,
    FRAME_SUBSCRIBERS,
    FRAME_MESSAGE,
    FRAME_DELTA_PARTS,
    FRAME_RECORDS_UNFINISHED,
    FRAME_TUNNEL_OPEN = 23, /* 0.2.0 has used 21 and 22 */
    FRAME_TUNNEL,
    FRAME_SETTING,
    FRAME_FREQUENCIES,
    FRAME_BUSY,
    FRAME_CANDIDATE,
    FRAME_VOTE,
    FRAME_ENTRIES,
    FRAME_PROFILE,
    FRAME_COMPRESSED,
    FRAME_PROGRESS,
    FRAME_SCRIPT,
    FRAME_REPORT
};
#define FRAME_TYPE_LAST FRAME_REPORT

/* Why a node refuses a link: the code in REFUSED. */
enum refusal {
    REFUSED_NOT, /* not refused */
    REFUSED_VERSION,
    REFUSED_CLUSTER,
    REFUSED_NAME,
    REFUSED_SELF, /* no fault: all nodes may have the same --peers */
    REFUSED_FULL,
    REFUSED_CLOCK,
    REFUSED_LOADING, /* temporary: the node is still reading its disk */
    REFUSED_PASSWORD, /* the node accepts only peers with its password */
    REFUSED_STRANGER, /* the node has the former address of a member of another cluster */
    REFUSED_OPTION, /* the node lacks an option to begin a cluster, so a new peer waits */
    REFUSED_COPY /* a live member of the other end's own cluster has its name */
};

/* Size of the fields before the records in a RECORDS payload. */
#define FRAME_RECORDS_PREFIX_BYTES 16u

struct frame {
    enum frame_type type;
    size_t payload_bytes;
};

/* Begins a frame at the end of `out`; append its payload after it. Returns the position that
 * frame_end and frame_cancel need. */
size_t frame_begin(struct buffer *out);

/* Completes the frame. If an append to `out` has failed, does nothing: check buffer_failed. */
void frame_end(struct buffer *out, size_t begun, enum frame_type type);

/* Removes a frame that was begun and not completed. */
void frame_cancel(struct buffer *out, size_t begun);

/* Reads the header at the front of `from`.
 * Returns 1, 0 if more bytes are needed, or -EBADMSG if it is malformed. */
int frame_header(struct bytes from, struct frame *frame);

/* Returns true if the checksum is right. `from` must begin with the whole frame. */
bool frame_is_intact(struct bytes from, const struct frame *frame);

/* Reads a payload field by field. Past its end, fields read as 0 or empty, and `failed` is set. */
struct frame_reader {
    struct bytes rest;
    bool failed;
};

uint16_t frame_read_u16(struct frame_reader *r);
uint32_t frame_read_u32(struct frame_reader *r);
uint64_t frame_read_u64(struct frame_reader *r);
/* Reads a u16 length and that many bytes, borrowed from the payload. */
struct bytes frame_read_text(struct frame_reader *r);

void frame_put_u16(struct buffer *out, uint16_t value);
void frame_put_u32(struct buffer *out, uint32_t value);
void frame_put_u64(struct buffer *out, uint64_t value);
/* text: at most 65535 bytes. */
void frame_put_text(struct buffer *out, struct bytes text);

#endif
