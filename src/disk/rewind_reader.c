/* Tells the end of the entries from damage. A write that is in progress looks like either. */
#include "rewind_reader.h"

#include "kv/disk/storage.h"

#include <errno.h>

/* The flags of a mark, its type and its position: see segment.h. */
#define MARK_SIGN       0x80
#define MARK_SIGN_BYTES 10u

void rewind_reader_begin(struct rewind_reader *p, struct rewind_file *f)
{
    p->file = f;
    p->offset = SEGMENT_HEADER_BYTES;
    p->records = 0;
    p->is_torn = false;
    buffer_truncate(&p->in, 0);
}

/* Appends to p->in, which begins at this offset. Returns how many bytes, or an error. */
static int64_t reader_fetch(struct rewind_reader *p, uint64_t offset)
{
    struct rewind_file *f = p->file;
    uint8_t *at = buffer_reserve(&p->in, STORAGE_READ_BYTES);
    if (at == nullptr)
        return -ENOMEM;
    int64_t got =
        f->disk->read(f->disk, f->open, offset + buffer_size(&p->in), at, STORAGE_READ_BYTES);
    if (got <= 0)
        return got;
    buffer_added(&p->in, (size_t)got);
    p->done += (uint64_t)got;
    if (p->rewind->on_progress != nullptr)
        p->rewind->on_progress(p->rewind, p->done, p->total);
    return got;
}

static uint64_t reader_position(const struct rewind_reader *p, uint64_t offset)
{
    return offset + (p->file->is_base ? 0 : p->file->header.position);
}

/* Returns 1, 0 if no intact entry is there, or an error. */
static int reader_decode(struct rewind_reader *p, struct segment_entry *e)
{
    int64_t size;
    while ((size = segment_entry_decode(e, buffer_bytes(&p->in))) == 0) {
        int64_t got = reader_fetch(p, p->offset);
        if (got <= 0)
            return (int)got;
    }
    if (size < 0 || e->kind == ENTRY_ZEROS)
        return 0;
    if (e->kind == ENTRY_MARK &&
        (e->mark.position != reader_position(p, p->offset) || e->mark.records != p->records))
        return 0;
    p->records += e->kind == ENTRY_RECORD;
    p->offset += (uint64_t)size;
    buffer_consume(&p->in, (size_t)size);
    return 1;
}

/* Returns 1 if a mark after the next entry has its own position, 0 if none has, or an error. Leaves p->in empty. */
static int reader_find_mark(struct rewind_reader *p)
{
    uint64_t offset = p->offset + RECORD_AT_FLAGS + 1;
    int64_t got = 0;
    bool found = false;
    buffer_truncate(&p->in, 0);
    while (!found && (got = reader_fetch(p, offset)) > 0) {
        struct bytes in = buffer_bytes(&p->in);
        size_t end = in.size < MARK_SIGN_BYTES ? 0 : in.size - MARK_SIGN_BYTES + 1;
        for (const uint8_t *at = in.data;
             !found && (at = memchr(at, MARK_SIGN, end - (size_t)(at - in.data))) != nullptr; at++)
            found = get_u64(at + 2) + RECORD_AT_FLAGS ==
                    reader_position(p, offset + (size_t)(at - in.data));
        buffer_consume(&p->in, end);
        offset += end;
    }
    buffer_truncate(&p->in, 0);
    return got < 0 ? (int)got : found;
}

int rewind_reader_next(struct rewind_reader *p, struct segment_entry *e)
{
    int outcome = reader_decode(p, e);
    if (outcome != 0)
        return outcome;
    p->is_torn = !bytes_are_zero(buffer_bytes(&p->in));
    outcome = reader_find_mark(p);
    if (outcome <= 0)
        return outcome;
    outcome = reader_decode(p, e); /* the node writes in order, so the entry is complete by now */
    return outcome == 0 ? -EBADMSG : outcome;
}
