/* How the data reports that a key has changed, without knowing who listens. kv/db/changed.h has the listener. */
#ifndef KV_DATA_CHANGE_H
#define KV_DATA_CHANGE_H

#include "kv/data/record.h"

enum key_change {
    /* The record has won: that of a client, of a peer, of the disk or of an eviction. With `flush`, it can have deleted
     * any key of its database. Also: the sweep has ended a key's value, although the key has a later expiry. */
    CHANGE_WRITTEN,
    /* The key has expired. The record has only its key, database and expires_ms. This comes with the sweep, so after
     * the time of expiry. If a write comes first, only store_merge_noting() reports it. */
    CHANGE_EXPIRED,
    /* Fields of the hash are due. The record is as above, with the last of their deadlines. With `tombstone`, no
     * field is left. If a write comes before the sweep, only store_merge_noting() reports it. */
    CHANGE_FIELDS_EXPIRED
};

struct key_changes {
    /* Runs in the middle of a write, so it must not use the store. rec: borrowed. */
    void (*report)(void *owner, enum key_change change, const struct record *rec);
    void *owner;
    uint64_t
        listeners; /* each adds itself. While there are none, a write pays for one comparison */
};

static inline void changes_report(const struct key_changes *c, enum key_change change,
                                  const struct record *rec)
{
    if (c->listeners > 0)
        c->report(c->owner, change, rec);
}

#endif
