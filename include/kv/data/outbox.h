/* The outbox: merged records that wait to be written to the journal. The replica fills it, and the
 * storage empties it once per turn of the event loop. */
#ifndef KV_DATA_OUTBOX_H
#define KV_DATA_OUTBOX_H

#include "kv/base/buffer.h"
#include "kv/data/record.h"
#include "kv/data/vector.h"

/* If the disk accepts no writes, the outbox refuses records beyond this size. */
#define OUTBOX_BYTES_MAX (64u << 20)

/* From this size on, commands wait until the records are in the journal. */
#define OUTBOX_TURN_BYTES (4u << 20)

/* A value that is larger than this takes several records. A start needs the memory for one more of them. */
#define OUTBOX_PIECE_BYTES (2u << 20)

/* Records that follow the batch, but are not copied into it. Only during outbox_write_through(). */
struct outbox_loan {
    struct record first; /* without its value */
    struct bytes values; /* borrowed */
    size_t bytes; /* of the encoded records */
};

struct outbox {
    bool open; /* the node has a disk */
    bool blocked; /* the disk accepts no writes */
    struct buffer batch; /* encoded records */
    size_t held_bytes; /* room in it that outbox_reserve() leaves free */
    uint64_t records; /* number of records in the batch, without the withheld ones */
    uint64_t patient_records; /* those of them that can wait for the next tick */
    uint64_t swept_records; /* those of them that only free memory */
    uint64_t withheld_records, withheld_bytes; /* at the end of the batch: not to be written yet */
    struct vector appended; /* per origin, the greatest stamp ever appended */
    uint64_t unlisted_stamp; /* greatest stamp on the disk that `appended` does not list */
    struct outbox_loan loan;
    bool (*write)(void *owner); /* writes the batch and the loan to the journal, if it can */
    void *owner;
};

void outbox_init(struct outbox *o, struct allocator *allocator);
void outbox_close(struct outbox *o);

/* Call before outbox_append(), with the size of the record. Returns 0, -ENOMEM, or -ENOSPC if the
 * disk accepts no writes and the outbox is full. */
[[nodiscard]] int outbox_reserve(struct outbox *o, size_t bytes);

/* Keeps room for records that must be appended even if memory runs out, until `held_bytes` is reset. Returns 0 or -ENOMEM. */
[[nodiscard]] int outbox_hold(struct outbox *o, size_t bytes);

/* Appends a copy of a record. Returns the encoded bytes, borrowed until the outbox changes. */
struct bytes outbox_append(struct outbox *o, const struct record *rec);

/* Gives the record the next piece of a value, and removes this from *rest. Returns false if nothing is left. */
static inline bool outbox_next_piece(struct record *rec, struct bytes *rest)
{
    size_t size = rest->size < OUTBOX_PIECE_BYTES ? rest->size : OUTBOX_PIECE_BYTES;
    if (size == 0)
        return false;
    rec->value = bytes_of(rest->data, size);
    *rest = bytes_after(*rest, size);
    return true;
}

/* Writes the batch to the journal now, and then the pieces of a large value, which so needs no copy. Call it only between requests.
 * rec: of a key, without a value. If this returns false, nothing has changed, and the caller must append the pieces. */
[[nodiscard]] bool outbox_write_through(struct outbox *o, const struct record *rec,
                                        struct bytes value);

/* Writes the batch to the journal now. If this returns false, nothing has changed. */
[[nodiscard]] bool outbox_write(struct outbox *o);

/* Ends the batch with a mark now, so that a rewind can stop there. Withheld records follow the mark. Does nothing if the disk
 * takes no writes. */
void outbox_mark(struct outbox *o);

/* Removes the record that outbox_append() has just returned. */
void outbox_take_back(struct outbox *o, struct bytes last);

/* True if commands must wait for the next write to the journal. If the disk accepts none, they get errors instead. */
static inline bool outbox_is_full(const struct outbox *o)
{
    return buffer_size(&o->batch) >= OUTBOX_TURN_BYTES && !o->blocked &&
           buffer_size(&o->batch) - o->withheld_bytes >= OUTBOX_TURN_BYTES;
}

/* True if the journal must be written before this turn sends anything. */
static inline bool outbox_is_urgent(const struct outbox *o)
{
    return o->records > o->patient_records;
}

/* True if the batch has more than the node's own cleanup. */
static inline bool outbox_has_writes(const struct outbox *o)
{
    return o->records > o->swept_records;
}

/* Keeps the last records from the journal, instead of those that were withheld so far. */
static inline void outbox_withhold(struct outbox *o, uint64_t records, uint64_t bytes)
{
    o->records = o->records + o->withheld_records - records;
    o->withheld_records = records;
    o->withheld_bytes = bytes;
}

/* Notes a record on the disk that `appended` lacks: from an earlier run, or for lack of memory. */
static inline void outbox_note(struct outbox *o, uint64_t stamp)
{
    if (o->unlisted_stamp < stamp)
        o->unlisted_stamp = stamp;
}

#endif
