/* Checks the marks and the end of a file. */
#include "kv/disk/segment_reader.h"

#include "kv/base/check.h"

#include <errno.h>

static bool is_text_byte(uint8_t c)
{
    return c >= ' ' || c == '\n' || c == '\r' || c == '\t' || c == '\033';
}

/* Returns the offset of the header, -EAGAIN if it may follow, or -EBADMSG. */
static int find_header(struct bytes from)
{
    for (size_t at = 0; at < SEGMENT_TEXT_BYTES_MAX; at++) {
        if (from.size < at + SEGMENT_MAGIC_BYTES)
            return -EAGAIN;
        if ((at == 0 || from.data[at - 1] == '\n') &&
            memcmp(from.data + at, SEGMENT_MAGIC, SEGMENT_MAGIC_BYTES) == 0)
            return (int)at;
        if (!is_text_byte(from.data[at]))
            break;
    }
    return -EBADMSG;
}

int64_t segment_reader_begin(struct segment_reader *r, struct bytes from, bool ended)
{
    int at = find_header(from);
    int size = at < 0 ? at : segment_header_decode(&r->header, bytes_after(from, (size_t)at));
    if (size == 0 || size == -EAGAIN)
        return ended ? -EBADMSG : 0;
    if (size < 0)
        return size;
    r->offset = SEGMENT_HEADER_BYTES;
    return at + size;
}

static int64_t segment_reader_damaged(struct segment_reader *r, const char *what)
{
    r->damage = what;
    return -EBADMSG;
}

/* Only zeros may follow the entries of a segment: unused preallocated space. */
static int64_t take_zeros(struct segment_reader *r, struct bytes from, bool ended)
{
    if (!bytes_are_zero(from))
        return segment_reader_damaged(r, "an entry that is cut short, or missing");
    r->zeros = true;
    r->complete = ended;
    return (int64_t)from.size;
}

static int64_t segment_reader_take_mark(struct segment_reader *r, const struct mark *m,
                                        int64_t size)
{
    uint64_t start = r->header.kind == SEGMENT_JOURNAL ? r->header.position : 0;
    if (m->position != start + r->offset)
        return segment_reader_damaged(r, "a mark of another place");
    if (m->records != r->records)
        return segment_reader_damaged(r, "records are missing before this mark");
    r->complete = mark_ends(m->type);
    return size;
}

int64_t segment_reader_next(struct segment_reader *r, struct bytes from, bool ended,
                            struct segment_entry *e)
{
    CHECK(r->offset >= SEGMENT_HEADER_BYTES); /* segment_reader_begin() has found the header */
    bool journal = r->header.kind == SEGMENT_JOURNAL;
    int64_t size = r->zeros ? 0 : segment_entry_decode(e, from);
    if (r->zeros || (journal && size == 0 && ended && bytes_are_zero(from)) ||
        (journal && size > 0 && e->kind == ENTRY_ZEROS)) {
        e->kind = ENTRY_ZEROS;
        return take_zeros(r, from, ended);
    }
    if (size == 0)
        return ended ? segment_reader_damaged(r, "the file ends too early") : 0;
    if (size < 0 || e->kind == ENTRY_ZEROS)
        return segment_reader_damaged(r, "a damaged entry");
    if (e->kind == ENTRY_MARK)
        size = segment_reader_take_mark(r, &e->mark, size);
    if (size < 0)
        return size;
    r->records += e->kind == ENTRY_RECORD;
    r->offset += (uint64_t)size;
    return size;
}
