/* Reads a segment, snapshot or backup from a stream, packed by zstd or not, and checks that it is
 * whole. */
#ifndef KV_FORMATS_SEGMENT_FILE_H
#define KV_FORMATS_SEGMENT_FILE_H

#include "kv/base/buffer.h"
#include "kv/disk/segment_reader.h"
#include "kv/formats/plain.h"

struct segment_file {
    struct plain plain;
    struct buffer in; /* unpacked; begins with the last entry, or with the header */
    size_t taken; /* size of this entry; of the header with the text before it */
    bool ended; /* nothing follows `in` */
    struct segment_reader reader; /* the header, and how far the file was read */
    const char *damage; /* description for messages; NULL = none */
};

/* file: borrowed; may be a pipe. Returns 0 or -ENOMEM; call segment_file_close() in both cases. */
int segment_file_open(struct segment_file *f, FILE *file, struct allocator *allocator);

/* Reads the header. Returns 0, -EBADMSG if there is none, -EPROTONOSUPPORT if its version is
 * unknown, or another error. */
int segment_file_header(struct segment_file *f);

/* Reads the next entry, which is borrowed until the next call. Returns 1, 0 after the end of a
 * complete file, -EBADMSG with f->damage set, or another error. */
int segment_file_next(struct segment_file *f, struct segment_entry *e);

void segment_file_close(struct segment_file *f);

#endif
