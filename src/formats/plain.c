/* Reads backup files, compressed or not. */
#include "kv/formats/plain.h"

#include "kv/base/bytes.h"
#include "kv/base/check.h"

#include <errno.h>
#include <string.h>
#include <zstd_errors.h>

#define MAGIC_BYTES      4u
#define GZIP_MAGIC       0x8b1fu
#define GZIP_WINDOW_BITS (16 + MAX_WBITS) /* with 16, zlib expects the header of gzip */

/* The window is memory, up to 2 GiB, that a node in the same container may need. So zstd's default limit stays. */
#define LONG_WINDOW                                                                                \
    "the file was packed with a window of more than 128 MiB; unpack it first, with zstd -d "       \
    "--long=31"

/* pzstd writes a skippable frame before each frame of data. */
static bool is_packed(uint32_t magic)
{
    return magic == ZSTD_MAGICNUMBER ||
           (magic & ZSTD_MAGIC_SKIPPABLE_MASK) == ZSTD_MAGIC_SKIPPABLE_START;
}

int plain_open(struct plain *p, FILE *file, struct allocator *allocator)
{
    *p = (struct plain){.file = file,
                        .allocator = allocator,
                        .in_bytes = allocator_alloc(allocator, PLAIN_READ_BYTES)};
    if (p->in_bytes == nullptr)
        return -ENOMEM;
    p->in.src = p->in_bytes;
    p->in.size = fread(p->in_bytes, 1, MAGIC_BYTES, file);
    if (p->in.size < MAGIC_BYTES || !is_packed(get_u32(p->in_bytes)))
        return 0;
    p->zstd = ZSTD_createDStream();
    return p->zstd == nullptr ? -ENOMEM : 0;
}

int plain_open_with_gzip(struct plain *p, FILE *file, struct allocator *allocator)
{
    int error = plain_open(p, file, allocator);
    if (error != 0 || p->in.size < MAGIC_BYTES || get_u16(p->in_bytes) != GZIP_MAGIC)
        return error;
    p->is_gzip = inflateInit2(&p->gzip, GZIP_WINDOW_BITS) == Z_OK;
    return p->is_gzip ? 0 : -ENOMEM;
}

/* The two steps return false if the data is damaged. */
static bool step_zstd(struct plain *p, ZSTD_outBuffer *out)
{
    p->frame_left = ZSTD_decompressStream(p->zstd, out, &p->in);
    p->has_long_window =
        ZSTD_getErrorCode(p->frame_left) == ZSTD_error_frameParameter_windowTooLarge;
    return !ZSTD_isError(p->frame_left);
}

/* A file can have several members, each with its own checksum. */
static bool step_gzip(struct plain *p, ZSTD_outBuffer *out)
{
    z_stream *z = &p->gzip;
    z->next_in = p->in_bytes + p->in.pos;
    z->avail_in = (uInt)(p->in.size - p->in.pos);
    z->next_out = out->dst;
    z->avail_out = out->size < PLAIN_READ_BYTES ? (uInt)out->size : PLAIN_READ_BYTES;
    int status = inflate(z, Z_NO_FLUSH);
    p->in.pos = p->in.size - z->avail_in;
    out->pos = (size_t)(z->next_out - (uint8_t *)out->dst);
    p->frame_left = status != Z_STREAM_END;
    return (status == Z_STREAM_END ? inflateReset(z) : status) == Z_OK;
}

/* Decompresses until there is some output. */
static size_t unpack(struct plain *p, uint8_t *at, size_t size)
{
    ZSTD_outBuffer out = {.dst = at, .size = size};
    while (out.pos == 0) {
        if (p->in.pos == p->in.size) {
            p->in.size = fread(p->in_bytes, 1, PLAIN_READ_BYTES, p->file);
            p->in.pos = 0;
            if (p->in.size == 0 && p->frame_left != 0)
                p->damage = "the compressed file ends too early";
            if (p->in.size == 0)
                return 0;
        }
        if (!(p->is_gzip ? step_gzip(p, &out) : step_zstd(p, &out))) {
            p->damage = p->has_long_window ? LONG_WINDOW : "what was compressed is damaged";
            return 0;
        }
    }
    return out.pos;
}

size_t plain_read(struct plain *p, uint8_t *at, size_t size)
{
    size_t begun = p->in.size - p->in.pos;
    CHECK(size >= MAGIC_BYTES);
    if (p->zstd != nullptr || p->is_gzip)
        return unpack(p, at, size);
    memcpy(at, p->in_bytes + p->in.pos, begun);
    p->in.pos = p->in.size;
    return begun + fread(at + begun, 1, size - begun, p->file);
}

void plain_close(struct plain *p)
{
    ZSTD_freeDStream(p->zstd);
    if (p->is_gzip)
        inflateEnd(&p->gzip);
    allocator_free(p->allocator, p->in_bytes);
}
