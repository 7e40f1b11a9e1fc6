/* Copies the keys of a running server, and follows their changes: from Redis, to Redis, and between shards.
 *
 * CLIENT TRACKING … BCAST names each key that changes. After the first copy, each *round* copies or deletes the keys that
 * were named since the round before. So if the source's writes have stopped, the target is equal after one more round.
 * PSYNC would serve only the way from Redis, and would need every write command of every Redis.
 *
 *     mirror_begin(m);
 *     while (mirror_copy_some(m)) …
 *     do mirror_round(m); while (m->round_ms is too long);
 *     stop the writes, and read the reply
 *     mirror_last_round(m);
 *     if (mirror_is_intact(m)) the target is equal */
#ifndef KV_TOOLS_SHARED_MIRROR_H
#define KV_TOOLS_SHARED_MIRROR_H

#include "copier.h"

#include "kv/data/store.h"

/* The caller zeroes it, opens the three remotes, and sets the five fields after them. Between calls, it may send its own
 * requests on all remotes. */
struct mirror {
    struct remote source; /* `info` has its INFO from the beginning of the last round */
    struct remote tracker; /* also to the source; it gets the invalidations, in RESP3 */
    struct remote target;
    /* Chooses keys of database 0. NULL = all keys of all databases. */
    bool (*wants)(const void *context, struct bytes key);
    const void *context;
    bool from_redis; /* which sends no invalidation for consumer groups and XSETID */
    /* A round waits until so many peers or replicas of the target have its keys. Otherwise they could fall behind
     * unseen, and the switch would have to wait for them. */
    uint64_t target_copies;
    void (*on_progress)(struct mirror *m); /* after each few keys; may be NULL */

    /* The source was flushed, has swapped databases, or could not name all changes. The caller deletes the target's
     * copies, and calls mirror_begin() again. */
    bool is_void;
    uint64_t source_keys; /* in all, also those that are not wanted */
    uint64_t round_keys, round_ms; /* of the last round; copier.large names its large keys */
    uint64_t copies_ms; /* the part of round_ms in which it has waited for target_copies */
    struct copier copier;

    struct key_names changed, streams;
    bool databases[STORE_DATABASES]; /* that have had keys, so the target can have some */
    uint32_t scanned_database;
    uint64_t cursor, swaps;
    bool tracks;
};

/* Turns on tracking. Fails if the source forbids it, or if the clocks differ. Changes nothing at the target. */
void mirror_begin(struct mirror *m);

/* Does a step of the first copy, for which the target must have no wanted key. False at its end, or if m is not intact. */
bool mirror_copy_some(struct mirror *m);

/* Copies the keys that have changed before this call. */
void mirror_round(struct mirror *m);

/* Also copies what changes without an invalidation. While writes go on, it shows how long a pause would take. */
void mirror_last_round(struct mirror *m);

/* Waits, but keeps reading: unread invalidations make a full Redis evict keys. */
void mirror_rest(struct mirror *m, uint64_t duration_ms);

/* Returns a remote that has failed, or NULL. */
struct remote *mirror_failure(struct mirror *m);

/* False after a failure, or if the mirror is void. */
bool mirror_is_intact(struct mirror *m);

/* Closes the remotes, too. */
void mirror_close(struct mirror *m);

#endif
