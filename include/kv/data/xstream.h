/* The parts of a Redis stream. "Stream" and "entry" have other meanings in this program, so these names begin with x,
 * like the commands. A stream exists as long as it has any part. The newest write of each part wins.
 *
 *     kind              name                       value
 *     RECORD_XSTATE     none                       last id, greatest deleted id, removed entries (8)
 *     RECORD_XGROUP     the group's                last delivered id, entries read (8)
 *     RECORD_XCONSUMER  group key (8), its name    when it was last seen (8); when it last got an entry (8), if that differs
 *     RECORD_XPENDING   group key (8), id          when it was delivered (8), how often (8), the consumer's name
 *     RECORD_XENTRY     id                         field, value, field, value …: each a size and the bytes
 *
 * An id has 16 bytes: the milliseconds and the sequence number, both big-endian, so that ids are in the order of their
 * bytes. Other numbers are little-endian, and times are Unix ms. A size has 7 bits in each byte, the low ones first;
 * 128 says that another byte follows. An entry can end with a mark: see xentry_without_mark().
 *
 * For each pending entry, the store keeps a RECORD_XOWNER without a value. Its name: group key (8), consumer key (8), id. */
#ifndef KV_DATA_XSTREAM_H
#define KV_DATA_XSTREAM_H

#include "kv/base/buffer.h"

#define XID_BYTES        16u
#define XID_TEXT_BYTES   42u /* two numbers, a dash and a NUL */
#define XGROUP_KEY_BYTES 8u

#define XENTRY_SIZE_GOES_ON 128u
/* In memory, entries with a value of up to this size share the names of their fields. */
#define XENTRY_SHARED_BYTES 1024u

struct xid {
    uint64_t ms, sequence;
};

#define XID_ZERO ((struct xid){0, 0})
#define XID_MAX  ((struct xid){UINT64_MAX, UINT64_MAX})

/* Adding an entry does not write this, so that nodes can add at the same time. The stream's last id is the greater one of
 * `last` and that of its last entry. The number of entries that were ever added is `removed` and the length. */
struct xstate {
    struct xid last, deleted;
    uint64_t removed;
};
#define XSTATE_BYTES 40u

struct xgroup {
    struct xid delivered;
    int64_t read; /* -1 = unknown */
};
#define XGROUP_BYTES 24u

struct xconsumer {
    uint64_t seen_ms; /* when it last asked for entries */
    int64_t active_ms; /* when it last got one; -1 = never */
};
#define XCONSUMER_BYTES     8u /* if both are equal. Format 4 has only this form */
#define XCONSUMER_BYTES_MAX 16u

struct xpending {
    uint64_t delivered_ms, deliveries;
    struct bytes consumer; /* borrowed */
};
#define XPENDING_HEAD_BYTES 16u
#define XPENDING_NAME_BYTES (XGROUP_KEY_BYTES + XID_BYTES)
#define XOWNER_NAME_BYTES   (XGROUP_KEY_BYTES + 8u + XID_BYTES)

/* Returns < 0, 0 or > 0. */
static inline int xid_compare(struct xid a, struct xid b)
{
    if (a.ms != b.ms)
        return a.ms < b.ms ? -1 : 1;
    return (a.sequence > b.sequence) - (a.sequence < b.sequence);
}

/* Moves to the next id. False, and no change, if there is none. */
bool xid_increment(struct xid *id);

/* The functions that write return what they have written. Those that read take valid bytes. */
static inline struct bytes xid_write(struct xid id, uint8_t at[XID_BYTES])
{
    put_u64(at, __builtin_bswap64(id.ms));
    put_u64(at + 8, __builtin_bswap64(id.sequence));
    return bytes_of(at, XID_BYTES);
}

static inline struct xid xid_read(const uint8_t *at)
{
    return (struct xid){__builtin_bswap64(get_u64(at)), __builtin_bswap64(get_u64(at + 8))};
}

/* Writes "ms-sequence". */
struct bytes xid_text(struct xid id, char text[XID_TEXT_BYTES]);

struct bytes xstate_write(const struct xstate *state, uint8_t at[XSTATE_BYTES]);
struct xstate xstate_read(struct bytes value);

struct bytes xgroup_write(const struct xgroup *group, uint8_t at[XGROUP_BYTES]);
struct xgroup xgroup_read(struct bytes value);
/* Writes the hash of a group's name, with which the names of its consumers and pending entries begin. */
struct bytes xgroup_key(struct bytes name, uint8_t at[XGROUP_KEY_BYTES]);

struct bytes xconsumer_write(const struct xconsumer *consumer, uint8_t at[XCONSUMER_BYTES_MAX]);
struct xconsumer xconsumer_read(struct bytes value);

void xpending_append(struct buffer *value, const struct xpending *pending);
struct xpending xpending_read(struct bytes value);

/* Returns the hash of a consumer's name, by which the store orders the pending entries of a group once more. */
uint64_t xconsumer_key(struct bytes name);
/* Writes the name of a RECORD_XOWNER. pending: the name of its RECORD_XPENDING. */
struct bytes xowner_name(struct bytes pending, uint64_t consumer_key,
                         uint8_t at[XOWNER_NAME_BYTES]);

/* Appends a field or a value to the value of an entry. */
void xentry_append(struct buffer *value, struct bytes text);

/* Only for xentry_next(). */
bool xentry_next_of_any_size(struct bytes *value, struct bytes *text);

/* Takes the next field or value, borrowed. False at the end, or if the rest is malformed. */
static inline bool xentry_next(struct bytes *value, struct bytes *text)
{
    if (value->size == 0)
        return false;
    size_t size = value->data[0];
    if (size >= XENTRY_SIZE_GOES_ON || size >= value->size)
        return xentry_next_of_any_size(value, text);
    *text = bytes_of(value->data + 1, size);
    *value = bytes_after(*value, 1 + size);
    return true;
}

/* Removes the mark that a leader of 0.2.0 has put at the end of an entry whose id it has chosen. */
struct bytes xentry_without_mark(struct bytes value);

/* For the table of kinds. */
bool xstate_is_valid(struct bytes name, const struct bytes *value);
bool xgroup_is_valid(struct bytes name, const struct bytes *value);
bool xconsumer_is_valid(struct bytes name, const struct bytes *value);
bool xpending_is_valid(struct bytes name, const struct bytes *value);
bool xentry_is_valid(struct bytes name, const struct bytes *value);

#endif
