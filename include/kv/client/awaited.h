/* Keys whose changes clients await: to take an item (BLPOP and similar commands), or because of WATCH.
 *
 * db_key_changed() notes when such a key gets an item, and blocking.h then serves the clients. The readers of a stream
 * take nothing away from each other, so each of them is asked once. For WATCH, it counts the changes of the key. */
#ifndef KV_CLIENT_AWAITED_H
#define KV_CLIENT_AWAITED_H

#include "kv/base/allocator.h"
#include "kv/base/list.h"
#include "kv/data/change.h"
#include "kv/data/oplog.h"

struct awaited_key;

struct awaited {
    struct allocator *allocator;
    struct key_changes *changes; /* each key is one of its listeners */
    uint64_t seed; /* for the hashes of keys */
    struct awaited_key *keys[256]; /* a uthash head for each database */
    uint64_t watches;
    uint64_t watched_keys, waited_keys; /* keys with a watch; keys with a wait */
    struct list ready; /* the keys that have got an item, in this order */
    uint64_t watched_ms; /* the wall time of the last WATCH. The caller sets it */
};

/* A client waits for a key. */
struct awaited_wait {
    struct list of_key;
    struct awaited_key *key;
    uint8_t kind; /* of the parts that it takes: enum record_kind */
};

static inline bool awaited_is_reader(const struct awaited_wait *wait)
{
    return wait->kind == RECORD_XENTRY;
}

/* A client watches a key. */
struct awaited_watch {
    struct awaited_key *key;
    uint64_t changes; /* of the key, when the watch began */
    bool sees_open; /* set by the caller: the client is of the leader port */
    bool existed; /* set by the caller: the key was there when the watch began */
};

/* allocator, changes: borrowed. */
void awaited_init(struct awaited *a, struct allocator *allocator, struct key_changes *changes,
                  uint64_t seed);

/* Returns NULL if no client watches the key, or waits for it. */
struct awaited_key *awaited_find(const struct awaited *a, uint8_t database, struct bytes key);

/* Begins a watch, which may be copied. Returns 0 or -ENOMEM.
 * outlives: a tombstone of the key with at most this `since` deletes nothing of what the client sees. */
int awaited_watch(struct awaited *a, struct awaited_watch *watch, uint8_t database,
                  struct bytes key, uint64_t outlives);
void awaited_unwatch(struct awaited *a, const struct awaited_watch *watch);

/* Counts a change of the record's key. A flush counts for all keys of its database. A tombstone that deletes nothing does not
 * count: a peer that still had an expired life of the key writes one when the next life arrives.
 * repeats: the record was open, and was rolled back. So clients of the leader port have seen the change before. */
void awaited_count_change(struct awaited *a, const struct record *rec, bool repeats);

/* Returns true if a change was counted since the watch began. If the key was missing then, deletes do not count. */
bool awaited_has_changed(const struct awaited_watch *watch);

/* Returns the watched key, borrowed from the watch. */
struct bytes awaited_name(const struct awaited_watch *watch);

/* For a watch of the leader port that has changed: returns the origin and the stamp of the last change. */
struct oplog_position awaited_last_change(const struct awaited_watch *watch);

/* True if a new record of the watched key, or a flush of its database, counts as a change. outlives: as in awaited_watch(). */
bool awaited_would_count(const struct record *rec, bool existed, uint64_t outlives);

/* Adds a wait after the others for this key. Returns 0 or -ENOMEM. wait: its kind is set. */
int awaited_add(struct awaited *a, struct awaited_wait *wait, uint8_t database, struct bytes key);
void awaited_remove(struct awaited *a, struct awaited_wait *wait);

/* Notes that a key has got an item. */
void awaited_note(struct awaited *a, uint8_t database, struct bytes key);

static inline bool awaited_has_ready(const struct awaited *a)
{
    return !list_is_empty(&a->ready);
}

/* Returns the first key that is ready; false if there is none. It is borrowed until a wait is removed. */
bool awaited_ready(const struct awaited *a, uint8_t *database, struct bytes *key);

/* Returns the oldest wait for the first ready key that takes this kind, or NULL. Never a reader. */
struct awaited_wait *awaited_first(const struct awaited *a, uint8_t kind);

/* Returns the next reader of the first ready key that was not asked since awaited_note(), or NULL. */
struct awaited_wait *awaited_next_reader(struct awaited *a);

/* Notes that the first ready key has nothing for the clients that still wait. */
void awaited_settle(struct awaited *a);

#endif
