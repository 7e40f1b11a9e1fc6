/* A walk: reads the store partition by partition into a file, while writes go on.
 *
 * The file contains the replica's vector from the beginning of the walk. So tombstone_gc() must
 * keep some tombstones until the walk has passed them.
 *
 * The walk of a backup also collects *changes*: the records that are merged or dropped in partitions which it has
 * reached. A reader that merges both gets the state at the end of the walk. */
#ifndef KV_DATA_WALK_H
#define KV_DATA_WALK_H

#include "kv/base/buffer.h"
#include "kv/base/list.h"

#include <stdint.h>

/* A walk fails if its changes exceed the size of the data by this many bytes. */
#define WALK_SPARE_BYTES (64u << 20)

/* A walk is stalled if its reader has not taken a change for so long. With --max-memory, it then fails as soon as its
 * changes fill the headroom. */
#define WALK_STALLED_MS 5000u

struct record;
struct replica;

struct walk {
    struct list all; /* item of the replica's `walks` */
    struct list collecting; /* item of the replica's `collectors`, if the walk collects changes */
    uint32_t partition; /* being read, or next */
    uint64_t stamp_begun; /* the greatest stamp merged at the beginning */
    struct buffer changes; /* encoded records that the file does not have yet */
    uint64_t change_count;
    uint64_t stamp_changed; /* the greatest stamp merged when the first of them was noted */
    size_t noted_bytes; /* what the last walks_note() has added */
    int error; /* -ENOMEM or -ENOBUFS: changes are lost, so the file must not get an end mark */
};

/* w: the caller's memory. */
void walk_init(struct walk *w, struct allocator *allocator);
void walk_begin(struct walk *w, struct replica *r, bool collects);
void walk_end(struct walk *w);

/* True if the file may need a tombstone with this stamp that the walk has not written yet. */
bool walk_awaits(const struct walk *w, uint32_t partition, uint64_t stamp);

/* Adds a record or a drop to the changes of all walks that need it. A walk that cannot keep the record fails, with a
 * notice. rec: copied. */
void walks_note(struct replica *r, const struct record *rec);

/* For a reader that knows sooner than WALK_STALLED_MS that it is stuck: the walk counts as stalled until its changes are taken. */
static inline void walk_stall(struct walk *w)
{
    w->stamp_changed = 0;
}

/* Returns the size of the changes of all walks that are not stalled. */
uint64_t walks_moving_bytes(const struct replica *r);

/* Undoes the last walks_note(). */
void walks_take_back(struct replica *r);

#endif
