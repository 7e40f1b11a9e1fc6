/* Cluster records: named values that belong to the whole cluster, and to no database.
 *
 * They are records of the kind RECORD_CLUSTER, with an empty key, and the name in `part`. So they are replicated, journaled
 * and committed like any write, and the newest one of a name wins. No flush, eviction, pass or command on keys sees them,
 * and --max-memory does not refuse them.
 * An empty value stands for a deleted one. Its name stays for good, so use few names.
 *
 * Most describe this cluster, not its data. So exports have only those of libraries.h, and backups also have
 * CLUSTER_RECORD_BACKUP_MAP and CLUSTER_RECORD_BACKUP_SLOTS. */
#ifndef KV_DATA_CLUSTER_RECORDS_H
#define KV_DATA_CLUSTER_RECORDS_H

#include "kv/base/moment.h"
#include "kv/data/record.h"

/* The stored map of a shard (client/migration.h), and its name in a backup. There it only says by which map the keys were
 * placed: a copy of an installation must not send its clients to the addresses of the original. */
#define CLUSTER_RECORD_MAP        "shards"
#define CLUSTER_RECORD_BACKUP_MAP "backup-map"

/* The name of this shard in that map, for a node that runs without --shard. 0.4.0 does not write it. */
#define CLUSTER_RECORD_SHARD "shard"

/* The position of the last CLIENT KILL in the log: its term (8) and its stamp (8). It does not count as data. */
#define CLUSTER_RECORD_KILL "last-kill"

/* Comes just before a flush whose request has written before: the stamp of that request's first write. Only a rewind reads it. */
#define CLUSTER_RECORD_FLUSH_REQUEST       "flush-request"
#define CLUSTER_RECORD_FLUSH_REQUEST_BYTES 8u

/* Only in backups, and never in a store: see client/backup_slots.h. */
#define CLUSTER_RECORD_BACKUP_SLOTS "backup-slots"

struct replica;
struct store;

static inline bool record_is_backup_map(const struct record *rec)
{
    return rec->kind == RECORD_CLUSTER &&
           bytes_equal(rec->part, bytes_text(CLUSTER_RECORD_BACKUP_MAP));
}

static inline bool record_is_backup_slots(const struct record *rec)
{
    return rec->kind == RECORD_CLUSTER &&
           bytes_equal(rec->part, bytes_text(CLUSTER_RECORD_BACKUP_SLOTS));
}

/* Finds a record, also one with an empty value. *rec points into the store until the next change of a cluster record.
 * As with keys, a leader's store can have open records: see replica_take_store(). */
bool cluster_records_find(const struct store *s, struct bytes name, struct record *rec);

/* The same by an index from 0. Returns false after the last record. */
bool cluster_records_at(const struct store *s, size_t index, struct record *rec);

/* Replaces *rec by the next newer record. Begin with a zeroed record, and change no cluster record during the walk. */
bool cluster_records_next(const struct store *s, struct record *rec);

/* The same for the records that have changed since cluster_records_changes() was `changes`, the latest change first.
 * If the first record of a name was rolled back, *rec has only the name. */
bool cluster_records_next_changed(const struct store *s, uint64_t changes, struct record *rec);

/* Returns the value, borrowed in the same way. Empty if there is none. */
struct bytes cluster_records_get(const struct store *s, const char *name);

/* Returns the address of a number that grows whenever a cluster record changes, or a change is rolled back. It is 0 before
 * the first record, and valid for the store's life. */
const uint64_t *cluster_records_changes(const struct store *s);

/* Writes a record with replica_write(), and returns its result. Commands call
 * command_write_cluster_record() instead. value: copied; must not point into the store. */
[[nodiscard]] int cluster_records_write(struct replica *r, struct moment now, const char *name,
                                        struct bytes value);

#endif
