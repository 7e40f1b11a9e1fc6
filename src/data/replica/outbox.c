/* Collects merged records for the journal. */
#include "kv/data/outbox.h"

#include "kv/base/check.h"

#include <errno.h>

/* Room for a usual mark after the records. Without it, the journal needs a second write for the batch. */
#define MARK_ROOM_BYTES 128u

void outbox_init(struct outbox *o, struct allocator *allocator)
{
    buffer_init(&o->batch, allocator);
    vector_init(&o->appended, allocator);
}

void outbox_close(struct outbox *o)
{
    buffer_close(&o->batch);
    vector_close(&o->appended);
}

static int grow_batch(struct outbox *o, size_t bytes)
{
    if (buffer_reserve(&o->batch, bytes + MARK_ROOM_BYTES) != nullptr)
        return 0;
    o->batch.failed = false; /* the records in it are intact */
    return -ENOMEM;
}

int outbox_reserve(struct outbox *o, size_t bytes)
{
    if (o->blocked && buffer_size(&o->batch) + bytes > OUTBOX_BYTES_MAX)
        return -ENOSPC;
    return grow_batch(o, bytes + o->held_bytes);
}

int outbox_hold(struct outbox *o, size_t bytes)
{
    int error = grow_batch(o, bytes);
    o->held_bytes = error == 0 ? bytes : 0;
    return error;
}

struct bytes outbox_append(struct outbox *o, const struct record *rec)
{
    CHECK(o->open); /* otherwise, nothing would empty the batch */
    size_t size = record_bytes(rec);
    uint8_t *at = buffer_reserve(&o->batch, size);
    CHECK(at != nullptr); /* outbox_reserve() made room */
    record_encode(rec, at);
    buffer_added(&o->batch, size);
    o->records++;
    if (vector_advance(&o->appended, rec->origin, rec->stamp) != 0)
        outbox_note(o, rec->stamp);
    return bytes_of(at, size);
}

bool outbox_write(struct outbox *o)
{
    CHECK(o->withheld_records == 0);
    return o->write != nullptr && !o->blocked && o->write(o->owner);
}

void outbox_mark(struct outbox *o)
{
    if (o->records > 0 && o->write != nullptr && !o->blocked)
        (void)o->write(o->owner);
}

bool outbox_write_through(struct outbox *o, const struct record *rec, struct bytes value)
{
    size_t pieces = (value.size + OUTBOX_PIECE_BYTES - 1) / OUTBOX_PIECE_BYTES;
    o->loan = (struct outbox_loan){*rec, value, pieces * record_bytes(rec) + value.size};
    o->records += pieces;
    bool is_written = outbox_write(o);
    o->records -= is_written ? 0 : pieces;
    o->loan = (struct outbox_loan){.bytes = 0};
    return is_written;
}

void outbox_take_back(struct outbox *o, struct bytes last)
{
    buffer_truncate(&o->batch, buffer_size(&o->batch) - last.size);
    o->records--;
}
