/* The prefixes of CLIENT TRACKING BCAST, each with the ids of its clients and the keys that have changed.
 *
 * Clients with the same prefix share it. So a write costs one comparison for each prefix, however many clients listen. */
#ifndef KV_CLIENT_TRACKED_PREFIXES_H
#define KV_CLIENT_TRACKED_PREFIXES_H

#include "kv/base/buffer.h"
#include "kv/base/list.h"

/* Maximum number of different prefixes on a node, and maximum size of one. */
#define TRACKED_PREFIXES_MAX     4096u
#define TRACKED_PREFIX_BYTES_MAX 1024u

/* Maximum size of the changes of all prefixes. Only a large request or a delta changes so many keys in one turn. */
#define TRACKED_CHANGES_BYTES_MAX (8u << 20)

struct tracked_change {
    struct bytes key; /* borrowed */
    uint64_t writer; /* the id of the client that has changed the key; 0 = none */
    bool repeats; /* clients of the leader port have heard of it: see oplog.repeats */
};

struct tracked_prefix {
    struct list all; /* in tracked_prefixes.all */
    struct buffer readers; /* ids, each a uint64_t */
    struct buffer changes; /* for tracked_change_read() */
    size_t last_change; /* its offset */
    bool overflows; /* `changes` lacks some */
    size_t size;
    uint8_t name[];
};

struct tracked_prefixes {
    struct allocator *allocator;
    struct list all;
    uint32_t count;
    size_t changes_bytes; /* of all prefixes; 0 = none has changes or overflows */
};

/* Allocates nothing. allocator: borrowed. */
void tracked_prefixes_init(struct tracked_prefixes *t, struct allocator *allocator);

/* Adds a client to a prefix. name: copied. Returns NULL if out of memory, or at TRACKED_PREFIXES_MAX. */
struct tracked_prefix *tracked_prefixes_join(struct tracked_prefixes *t, struct bytes name,
                                             uint64_t id);

/* Removes a client from its prefix, and frees the prefix after its last client. */
void tracked_prefixes_leave(struct tracked_prefixes *t, struct tracked_prefix *p, uint64_t id);

/* Adds a change to each prefix of its key. */
void tracked_prefixes_note(struct tracked_prefixes *t, const struct tracked_change *change);

/* Discards the changes of all prefixes. */
void tracked_prefixes_settle(struct tracked_prefixes *t);

/* Takes the first change from `rest`, which is the end of a prefix's changes. False if there is none. */
bool tracked_change_read(struct bytes *rest, struct tracked_change *change);

static inline struct bytes tracked_prefix_name(const struct tracked_prefix *p)
{
    return bytes_of(p->name, p->size);
}

#endif
