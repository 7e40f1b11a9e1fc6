/* Says when this node has last written a key, also if the key is gone. Keys share the slots of a table, in all databases,
 * so the answer can be too late, but never too early. */
#ifndef KV_DATA_TOUCHED_H
#define KV_DATA_TOUCHED_H

#include "kv/base/hash.h"
#include "kv/data/record.h"

#define TOUCHED_SLOTS 4096u

struct touched {
    uint64_t all; /* stamp of the last write that can concern any key, such as a flush */
    uint64_t all_keys; /* the same without cluster records, which change no key */
    uint64_t slots[TOUCHED_SLOTS]; /* stamps, by the hash of the key */
};

/* by_key: false saves the hash, and counts the write for all keys. */
static inline void touched_note(struct touched *t, const struct record *rec, bool by_key)
{
    if (by_key && rec->key.size > 0) {
        t->slots[hash_key(rec->key) % TOUCHED_SLOTS] = rec->stamp;
        return;
    }
    t->all = rec->stamp;
    if (rec->kind != RECORD_CLUSTER)
        t->all_keys = rec->stamp;
}

/* Returns a stamp after which the key was not written, apart from touched.all. */
static inline uint64_t touched_stamp(const struct touched *t, struct bytes key)
{
    return t->slots[hash_key(key) % TOUCHED_SLOTS];
}

#endif
