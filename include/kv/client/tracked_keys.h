/* The tracking table: the keys that clients may have in their caches, each with the ids of these clients.
 *
 * As in Redis, the table knows no databases, and keeps the id of a client that has gone. So closing a connection costs
 * nothing. A key that changes moves from the table to a queue, which needs no memory and cannot fail. */
#ifndef KV_CLIENT_TRACKED_KEYS_H
#define KV_CLIENT_TRACKED_KEYS_H

#include "kv/base/allocator.h"
#include "kv/base/bytes.h"

#include <uthash.h>

struct tracked_key {
    UT_hash_handle hh;
    struct tracked_key *next; /* in the queue */
    uint64_t writer; /* in the queue: the id of the client that has changed the key; 0 = none */
    uint64_t *readers; /* ids in ascending order; at first, this points to `only` */
    uint32_t count, capacity;
    uint64_t only;
    uint8_t name[];
};

struct tracked_keys {
    struct counting_allocator memory; /* of the table and the queue */
    uint64_t seed;
    struct tracked_key
        *of_port[2]; /* uthash heads, by session.of_leader_port; the oldest is first */
    struct tracked_key *first, *last; /* the queue */
    uint64_t readers; /* the sum of all counts in the table */
    bool (*is_reader)(const struct tracked_keys *t, uint64_t id); /* false = the id may go */
};

/* Allocates nothing. allocator: borrowed. seed: must be hard to guess. The caller then sets t->is_reader. */
void tracked_keys_init(struct tracked_keys *t, struct allocator *allocator, uint64_t seed);

/* Empties the table and the queue. */
void tracked_keys_clear(struct tracked_keys *t);

/* Notes that a client has read a key. name: copied. False if out of memory. */
bool tracked_keys_add(struct tracked_keys *t, bool of_leader_port, struct bytes name, uint64_t id);

/* Moves a key to the queue, if the table has it for this port. */
void tracked_keys_change(struct tracked_keys *t, bool of_leader_port, struct bytes name,
                         uint64_t writer);

/* Moves the oldest key of the port with more keys to the queue. The table must not be empty. */
void tracked_keys_evict(struct tracked_keys *t);

/* Frees the first key of the queue, which must not be empty. */
void tracked_keys_pop(struct tracked_keys *t);

static inline uint64_t tracked_keys_count(const struct tracked_keys *t)
{
    return (uint64_t)HASH_COUNT(t->of_port[false]) + HASH_COUNT(t->of_port[true]);
}

static inline struct bytes tracked_key_name(const struct tracked_key *key)
{
    return bytes_of(key->name, key->hh.keylen);
}

#endif
