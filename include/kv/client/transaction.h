/* The commands between MULTI and EXEC. EXEC runs them in one go on this node. Other nodes get the writes
 * as plain records, one after another. */
#ifndef KV_CLIENT_TRANSACTION_H
#define KV_CLIENT_TRANSACTION_H

#include "kv/base/buffer.h"
#include "kv/base/hash_set.h"
#include "kv/client/awaited.h"
#include "kv/client/command.h"

struct resp_reader;

/* A key as WATCH has found it. None of this depends on the node, so the next leader can go on with the watch. */
struct watched_key {
    struct bytes key; /* borrowed */
    uint8_t database;
    bool existed;
    bool had_due_fields;
    uint64_t wall_ms; /* of the WATCH */
    uint64_t deadline_ms; /* when the next field of the key is due */
    uint64_t outlives; /* as in awaited_watch() */
    uint64_t log_stamp; /* of the last write in the log before the WATCH */
    uint64_t digest; /* store_key_digest(); 0 = the key was missing */
};

struct transaction {
    bool open; /* between MULTI and EXEC */
    bool failed; /* a command could not be queued, or a key not be watched */
    bool may_write; /* pause_counts_as_write() of a queued command */
    bool acts_outside_log; /* a queued command must not be repeated: repeats.h */
    bool is_told; /* a checkpoint has `told_bytes` of the queue */
    size_t told_bytes;
    unsigned flags; /* of all queued commands */
    size_t count; /* queued commands */
    size_t most_words; /* of a queued command */
    uint64_t large_bytes; /* large_words_bytes() of those that may write */
    struct buffer queue; /* per command: word count, then size and bytes of each word */
    struct buffer watches; /* struct watch, one after another */
    struct hash_set watched; /* the keys of all but the first few */
    uint64_t watched_bytes; /* the same with their keys, for --max-query */

    /* for the next leader */
    struct oplog_position intact; /* up to here, the log has changed no watched key */
    struct oplog_position change; /* the origin and the stamp of a record that has; 0, 0 = none */
    size_t noted_watches; /* so many of them are in the session's state, … */
    bool is_change_noted; /* … and `change` */
};

/* Returns the session's transaction, which is created if there is none. NULL when out of memory. */
struct transaction *transaction_of(struct session *s);

/* Frees a transaction that the session no longer has. */
void transaction_close(struct session *s, struct transaction *t);

/* Forgets the session's queued commands and watched keys. */
void transaction_free(struct session *s);

/* Watches a key of the call's database, unless it is watched already. Returns false if out of memory. */
bool transaction_watch(struct transaction *t, const struct command_call *call, struct bytes key);
void transaction_unwatch(struct transaction *t, struct clients *clients);

/* Goes on with a watch that an earlier leader has begun. Only later changes count. Returns false if out of memory. */
bool transaction_watch_again(struct transaction *t, struct clients *clients, struct moment now,
                             const struct watched_key *w);

size_t transaction_watch_count(const struct transaction *t);

/* Returns a watch, which is borrowed until the next one begins. The oldest has the index 0. */
const struct watched_key *transaction_watched(const struct transaction *t, size_t index);

/* For the leader port: brings `intact` and `change` up to date. It does not use the store, which may lack the tail. */
void transaction_follow_log(struct transaction *t, const struct oplog *log);

/* True if a watched key has changed, even if it has only come and gone. */
bool transaction_is_outdated(const struct transaction *t, const struct command_call *call);

/* Returns the number of queued commands, or -1 outside of MULTI. */
int64_t transaction_queued(const struct session *s);

/* True if the command must be queued instead of run. */
bool transaction_takes(const struct command_call *call);

/* Queues the command, which must be well-formed. False after replying with an error. */
bool transaction_add(struct command_call *call);

/* Within EXEC and scripts, writes are not refused because of --max-memory: that could apply half of
 * them. So this is called before, and refuses a command if its words do not fit. */
bool transaction_fits_memory(struct command_call *call);

/* Takes the first command from `queue`, for EXEC; its words go to `words`. False when out of memory. */
bool transaction_take(const struct command_call *exec, struct bytes *queue,
                      struct resp_reader *words, struct command_call *call);

#endif
