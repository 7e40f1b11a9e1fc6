/* The replication backlog: a ring in memory with this node's own recent writes, ordered by stamp.
 *
 * Each link reads from its own position. The ring never waits for a reader: it overwrites its
 * oldest records, and a reader that is overtaken catches up from the store.
 *
 * Readers learn where requests end. So that no request overwrites itself, what exceeds half of the ring goes to the
 * overflow. There is one at a time. */
#ifndef KV_DATA_BACKLOG_H
#define KV_DATA_BACKLOG_H

#include "kv/base/buffer.h"
#include "kv/data/record.h"

#define BACKLOG_BYTES_MIN (1u << 20)

/* Bytes per block. Each block has a mark where readers can start, and is dropped as a whole. */
#define BACKLOG_BLOCK_BYTES (64u << 10)

struct backlog_mark {
    uint64_t position; /* of the block's first record */
    uint64_t after; /* stamp of the record before the block */
    uint64_t records; /* number of records appended before the block */
};

/* The end of a large request. It lies between two positions of the ring. */
struct backlog_overflow {
    struct buffer records;
    uint64_t position; /* of the ring's next record */
    uint64_t last; /* stamp of its last record; 0 = there is no overflow */
    uint64_t earlier_bytes; /* of all overflows before it */
};

struct backlog {
    struct allocator *allocator;
    uint8_t *ring; /* owned, `capacity` bytes; takes physical memory only as it fills */
    uint64_t capacity; /* in bytes */
    uint64_t head; /* next position; positions only grow, offset = position % capacity */
    uint64_t lap_end; /* position at which the previous lap ended */
    uint64_t lap_start; /* position at which this lap began; the ring is unused between the two */
    uint64_t last; /* stamp of the newest record; without records, the floor */
    uint64_t records; /* number appended so far */
    uint64_t unused_from; /* position up to which backlog_take_unused() has returned the ring */
    struct backlog_mark *marks; /* owned; a ring of `mark_capacity`, oldest at mark_first */
    uint32_t mark_capacity;
    uint32_t mark_first;
    uint32_t mark_count;
    struct backlog_overflow overflow;
};

/* The position of a reader that has read all records up to the stamp `after`. */
struct backlog_reader {
    uint64_t position;
    uint64_t after;
    uint64_t overflow_bytes; /* counts as backlog_overflow.earlier_bytes does */
};

/* Returns 0 or -ENOMEM. capacity_bytes: at least BACKLOG_BYTES_MIN. */
[[nodiscard]] int backlog_init(struct backlog *j, struct allocator *allocator,
                               uint64_t capacity_bytes);
void backlog_close(struct backlog *j);

/* Returns the stamp after which the ring still has every record. */
uint64_t backlog_floor(const struct backlog *j);

/* Returns how many bytes are in use. */
uint64_t backlog_bytes(const struct backlog *j);

/* Appends a copy of a record. Its stamp must be greater than all earlier ones. request_bytes: of the earlier records of
 * its request. If there is no memory for the overflow, empties the ring. */
void backlog_append(struct backlog *j, const struct record *rec, uint64_t request_bytes);

/* Appends a copy of a record that is already encoded. */
void backlog_append_encoded(struct backlog *j, uint64_t stamp, struct bytes encoded,
                            uint64_t request_bytes);

/* Frees the overflow. Readers that have not read it are overtaken. */
void backlog_end_overflow(struct backlog *j);

/* Empties the ring, and sets the floor to `stamp`. Every reader is overtaken. */
void backlog_skip(struct backlog *j, uint64_t stamp);

/* Drops the oldest records, up to a stamp. The newest BACKLOG_BYTES_MIN stay. */
void backlog_trim(struct backlog *j, uint64_t stamp);

/* Returns a piece of the ring whose records were dropped, each piece once; empty if there is none. The caller may
 * discard its contents, until the next append. */
struct bytes backlog_take_unused(struct backlog *j, size_t most_bytes);

/* Replaces the ring by an empty one. Readers that have read everything stay valid. There must be no overflow.
 * Returns 0, or -ENOMEM with the backlog unchanged. */
[[nodiscard]] int backlog_resize(struct backlog *j, uint64_t capacity_bytes);

/* Places a reader after a stamp. False if the ring no longer has all later records. */
bool backlog_seek(const struct backlog *j, uint64_t after, struct backlog_reader *reader);

/* Returns the stamp of the first record after `after`. 0: there is none, or it was overwritten. */
uint64_t backlog_next_stamp(const struct backlog *j, uint64_t after);

/* Counts records after a stamp. Reads at most one block. *all: false if some were overwritten. */
uint64_t backlog_count_after(const struct backlog *j, uint64_t after, bool *all);

/* Returns a reader that has read everything. */
struct backlog_reader backlog_end(const struct backlog *j);

/* True if the ring has overwritten records that the reader had not read. */
bool backlog_overtaken(const struct backlog *j, const struct backlog_reader *reader);

static inline bool backlog_has_more(const struct backlog *j, const struct backlog_reader *reader)
{
    return reader->position < j->head || reader->after < j->overflow.last;
}

/* Returns about how many bytes a reader has not read. It must not be overtaken. */
uint64_t backlog_unread_bytes(const struct backlog *j, const struct backlog_reader *reader);

enum backlog_stop {
    BACKLOG_ALL_READ, /* up to `until` */
    BACKLOG_AFTER_REQUEST,
    BACKLOG_IN_REQUEST
};

/* Copies records up to the stamp `until` to `out`, and advances the reader, which must not be overtaken. Once it has
 * copied bytes_wanted, it stops after a request. From BACKLOG_BLOCK_BYTES on, it also stops within one. */
enum backlog_stop backlog_read(const struct backlog *j, struct backlog_reader *reader,
                               uint64_t until, size_t bytes_wanted, struct buffer *out);

#endif
