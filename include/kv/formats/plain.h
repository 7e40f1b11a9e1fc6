/* Reads a backup file, and decompresses it if it was compressed by zstd. */
#ifndef KV_FORMATS_PLAIN_H
#define KV_FORMATS_PLAIN_H

#include "kv/base/allocator.h"

#include <stdint.h>
#include <stdio.h>
#include <zlib.h>
#include <zstd.h>

#define PLAIN_READ_BYTES (1u << 20)

struct plain {
    FILE *file; /* borrowed */
    struct allocator *allocator; /* borrowed */
    ZSTD_DStream *zstd; /* NULL = not compressed by zstd */
    bool is_gzip;
    z_stream gzip;
    ZSTD_inBuffer in; /* unused input from the file */
    uint8_t *in_bytes; /* owned; PLAIN_READ_BYTES */
    size_t frame_left; /* > 0 while a frame of zstd or a member of gzip is incomplete */
    const char *damage; /* what is wrong with the compressed data; NULL = nothing */
    bool has_long_window; /* `damage` says only this: the file may be intact */
};

/* Reads the first bytes to detect zstd. The file may be a pipe. Returns 0 or -ENOMEM; call
 * plain_close() in both cases. */
int plain_open(struct plain *p, FILE *file, struct allocator *allocator);

/* Like plain_open(), but also detects gzip. *p must not move afterwards. */
int plain_open_with_gzip(struct plain *p, FILE *file, struct allocator *allocator);

/* Reads up to `size` bytes; size must be at least 4. Returns the number of bytes read, or 0 at the
 * end, after a read error (check ferror), or if the data is damaged (check p->damage). */
size_t plain_read(struct plain *p, uint8_t *at, size_t size);

void plain_close(struct plain *p);

#endif
