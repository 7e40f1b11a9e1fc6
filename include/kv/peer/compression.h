/* Compresses the output of a link (--link-compression).
 *
 * The COMPRESSED frames of one direction are pieces of one zstd stream, which contains ordinary frames. So a record can
 * refer to the records before it. Wherever an inner frame ends, a plain frame may come between two pieces: each end decides
 * for each output, and the watchdog sends its BUSY as it is.
 *
 * zstd allocates its own memory at the first piece: about 1 MiB to compress, and as much to expand. */
#ifndef KV_PEER_COMPRESSION_H
#define KV_PEER_COMPRESSION_H

#include "kv/base/buffer.h"

/* Maximum bytes that one piece expands to, and that it has. */
#define COMPRESSION_PIECE_BYTES   (64u << 10)
#define COMPRESSION_PAYLOAD_BYTES (65u << 10)

/* The stream refers to at most its last 256 KiB. */
#define COMPRESSION_WINDOW_LOG 18

struct link;

struct compression {
    bool is_accepted; /* by the other end */
    struct ZSTD_CCtx_s *encoder; /* owned, like the decoder; NULL = not needed yet */
    struct ZSTD_DCtx_s *decoder;
    struct buffer expanded; /* frames that are not handled yet; the last one may be incomplete */
    size_t turn_bytes; /* expanded without a pause */
    bool yields; /* the input waits for link_continue() */
};

void compression_close(struct compression *c);

/* True if this end compresses what it sends. */
bool compression_is_on(const struct link *l);

/* Compresses the result of link_output() in place, if this is on and worth it. The caller must then take all of it.
 * If out of memory, ends the link and leaves no output. */
void compression_apply(struct link *l);

#endif
