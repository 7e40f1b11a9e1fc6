/* Reads backup files, compressed by zstd or not. */
#include "kv/server/plain.h"

#include "kv/base/bytes.h"
#include "kv/base/check.h"

#include <errno.h>
#include <string.h>

#define MAGIC_BYTES 4u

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
    if (p->in_bytes == NULL)
        return -ENOMEM;
    p->in.src = p->in_bytes;
    p->in.size = fread(p->in_bytes, 1, MAGIC_BYTES, file);
    if (p->in.size < MAGIC_BYTES || !is_packed(get_u32(p->in_bytes)))
        return 0;
    p->zstd = ZSTD_createDStream();
    return p->zstd == NULL ? -ENOMEM : 0;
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
        p->frame_left = ZSTD_decompressStream(p->zstd, &out, &p->in);
        if (ZSTD_isError(p->frame_left)) {
            p->damage = "what was compressed is damaged";
            return 0;
        }
    }
    return out.pos;
}

size_t plain_read(struct plain *p, uint8_t *at, size_t size)
{
    size_t begun = p->in.size - p->in.pos;
    CHECK(size >= MAGIC_BYTES);
    if (p->zstd != NULL)
        return unpack(p, at, size);
    memcpy(at, p->in_bytes + p->in.pos, begun);
    p->in.pos = p->in.size;
    return begun + fread(at + begun, 1, size - begun, p->file);
}

void plain_close(struct plain *p)
{
    ZSTD_freeDStream(p->zstd);
    allocator_free(p->allocator, p->in_bytes);
}
