/* Makes and expands COMPRESSED frames. */
#include "kv/peer/wire.h"

#include <zstd.h>

#define COMPRESSION_LEVEL 1

/* A shorter output would not make up for the header. A longer one is a huge value, and would stop the node for too
 * long. */
#define OUTPUT_BYTES_MIN 48u
#define OUTPUT_BYTES_MAX (32u << 20)

static_assert(ZSTD_COMPRESSBOUND(COMPRESSION_PIECE_BYTES) <= COMPRESSION_PAYLOAD_BYTES,
              "a frame holds a piece of random bytes");

void compression_close(struct compression *c)
{
    ZSTD_freeCCtx(c->encoder);
    ZSTD_freeDCtx(c->decoder);
    buffer_close(&c->expanded);
}

bool compression_is_on(const struct link *l)
{
    enum link_compression wish = l->replica->config.link_compression;
    return l->compression.is_accepted && l->proven &&
           (wish == COMPRESSION_ON || (wish == COMPRESSION_AUTO && distance_is_far(l->member)));
}

static bool ensure_encoder(struct compression *c)
{
    if (c->encoder != nullptr)
        return true;
    c->encoder = ZSTD_createCCtx();
    if (c->encoder == nullptr)
        return false;
    ZSTD_CCtx_setParameter(c->encoder, ZSTD_c_compressionLevel, COMPRESSION_LEVEL);
    ZSTD_CCtx_setParameter(c->encoder, ZSTD_c_windowLog, COMPRESSION_WINDOW_LOG);
    return true;
}

/* Moves one piece from `plain` to a frame in `out`. Returns false if out of memory. */
static bool compress_piece(struct compression *c, struct buffer *plain, struct buffer *out)
{
    ZSTD_inBuffer from = {buffer_bytes(plain).data, buffer_size(plain), 0};
    if (from.size > COMPRESSION_PIECE_BYTES)
        from.size = COMPRESSION_PIECE_BYTES;
    size_t begun = frame_begin(out), room = ZSTD_COMPRESSBOUND(from.size);
    ZSTD_outBuffer to = {buffer_reserve(out, room), room, 0};
    if (to.dst == nullptr || ZSTD_compressStream2(c->encoder, &to, &from, ZSTD_e_flush) != 0)
        return false;
    buffer_added(out, to.pos);
    frame_end(out, begun, FRAME_COMPRESSED);
    buffer_consume(plain, from.pos);
    return true;
}

void compression_apply(struct link *l)
{
    struct buffer plain;
    if (buffer_size(&l->out) < OUTPUT_BYTES_MIN || buffer_size(&l->out) > OUTPUT_BYTES_MAX ||
        l->state == LINK_CLOSED || !compression_is_on(l))
        return;
    buffer_init(&plain, l->out.allocator);
    buffer_move(&plain, &l->out);
    bool works = ensure_encoder(&l->compression);
    while (works && buffer_size(&plain) > 0)
        works = compress_piece(&l->compression, &plain, &l->out);
    buffer_close(&plain);
    if (works)
        return;
    link_fail(l, "out of memory");
    buffer_close(&l->out);
}

static bool ensure_decoder(struct compression *c)
{
    if (c->decoder != nullptr)
        return true;
    c->decoder = ZSTD_createDCtx();
    if (c->decoder == nullptr)
        return false;
    ZSTD_DCtx_setParameter(c->decoder, ZSTD_d_windowLogMax, COMPRESSION_WINDOW_LOG);
    return true;
}

void link_on_compressed(struct link *l, struct moment, struct frame_reader *payload)
{
    struct compression *c = &l->compression;
    const size_t room = COMPRESSION_PIECE_BYTES + 1; /* shows a piece that is too large */
    ZSTD_inBuffer from = {payload->rest.data, payload->rest.size, 0};
    /* The decoders for the formats before zstd 1.0 ignore the limit of the window. */
    if (c->decoder == nullptr && frame_read_u32(payload) != ZSTD_MAGICNUMBER) {
        payload->failed = true;
        return;
    }
    ZSTD_outBuffer to = {buffer_reserve(&c->expanded, room), room, 0};
    if (to.dst == nullptr || !ensure_decoder(c)) {
        link_fail(l, "out of memory");
        return;
    }
    size_t wanted = ZSTD_decompressStream(c->decoder, &to, &from);
    if (ZSTD_isError(wanted))
        link_fail(l, "its compressed frames cannot be expanded: %s", ZSTD_getErrorName(wanted));
    payload->failed = wanted == 0 || from.pos < from.size || to.pos == room;
    buffer_added(&c->expanded, to.pos);
    c->turn_bytes += to.pos;
}
