/* Feeds a file to a segment_reader. */
#include "kv/formats/segment_file.h"

#include <errno.h>

#define READ_BYTES (256u << 10)

int segment_file_open(struct segment_file *f, FILE *file, struct allocator *allocator)
{
    *f = (struct segment_file){};
    buffer_init(&f->in, allocator);
    return plain_open(&f->plain, file, allocator);
}

static int read_next_bytes(struct segment_file *f)
{
    uint8_t *at = buffer_reserve(&f->in, READ_BYTES);
    if (at == nullptr)
        return -ENOMEM;
    size_t got = plain_read(&f->plain, at, READ_BYTES);
    buffer_added(&f->in, got);
    f->ended = got == 0;
    f->damage = f->plain.damage;
    return f->damage != nullptr ? -EBADMSG : ferror(f->plain.file) ? -EIO : 0;
}

int segment_file_header(struct segment_file *f)
{
    int64_t size = 0;
    while (size == 0) {
        int error = read_next_bytes(f);
        if (error != 0)
            return error;
        size = segment_reader_begin(&f->reader, buffer_bytes(&f->in), f->ended);
    }
    f->taken = size < 0 ? 0 : (size_t)size;
    return size < 0 ? (int)size : 0;
}

/* A compressed file has a checksum after the end mark. A node does not start from it if that is wrong or missing. */
static int read_to_end(struct segment_file *f)
{
    int error = 0;
    while (error == 0 && f->plain.zstd != nullptr && !f->ended) {
        buffer_truncate(&f->in, 0);
        error = read_next_bytes(f);
    }
    return error;
}

int segment_file_next(struct segment_file *f, struct segment_entry *e)
{
    buffer_consume(&f->in, f->taken);
    f->taken = 0;
    while (!f->reader.complete) {
        int64_t size = segment_reader_next(&f->reader, buffer_bytes(&f->in), f->ended, e);
        int error = size == 0 && !f->reader.complete ? read_next_bytes(f) : 0;
        if (size < 0)
            f->damage = f->reader.damage;
        if (size < 0 || error != 0)
            return size < 0 ? (int)size : error;
        f->taken = (size_t)size;
        if (size > 0)
            return 1;
    }
    return read_to_end(f);
}

void segment_file_close(struct segment_file *f)
{
    plain_close(&f->plain);
    buffer_close(&f->in);
}
