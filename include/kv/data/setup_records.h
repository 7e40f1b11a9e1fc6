/* The records by which backups and histories keep what belongs to an installation, and not to its keys.
 *
 * A *setup* is a text with lines "name:value": first SETUP_INSTALLATION, if the node has that id, and then each CONFIG SET
 * that holds for the whole cluster. Only `restore` and `rewind` put these records to use, because only they can tell
 * production from a copy of it. */
#ifndef KV_DATA_SETUP_RECORDS_H
#define KV_DATA_SETUP_RECORDS_H

#include "kv/base/hash.h"
#include "kv/data/rdb_origin.h"
#include "kv/data/record.h"

#define SETUP_INSTALLATION "installation_id"

/* The name of an evicting maxmemory-policy beside cache-keys. Alone, it would evict any key, so older tools must skip it. */
#define SETUP_CACHE_POLICY "maxmemory-policy/cache-keys"

/* The setup in the store, and so in the history. No node reads it. */
#define CLUSTER_RECORD_SETUP "setup"

/* Only in backups, once for each shard: its setup, and its stored users in the form of the record "acl". */
#define CLUSTER_RECORD_BACKUP_SETUP "backup-setup"
#define CLUSTER_RECORD_BACKUP_USERS "backup-users"

static inline bool record_is_backup_setup(const struct record *rec)
{
    return rec->kind == RECORD_CLUSTER &&
           bytes_equal(rec->part, bytes_text(CLUSTER_RECORD_BACKUP_SETUP));
}

static inline bool record_is_backup_users(const struct record *rec)
{
    return rec->kind == RECORD_CLUSTER &&
           bytes_equal(rec->part, bytes_text(CLUSTER_RECORD_BACKUP_USERS));
}

/* Returns the origin by which these two records name their shard. shard: empty = there are no shards. */
static inline uint64_t setup_origin(struct bytes shard)
{
    return hash_key(shard);
}

/* Returns the record of a backup. setup: borrowed. */
static inline struct record setup_record(struct bytes setup, struct bytes shard)
{
    return (struct record){.kind = RECORD_CLUSTER,
                           .key = bytes_text(""),
                           .part = bytes_text(CLUSTER_RECORD_BACKUP_SETUP),
                           .value = setup,
                           .stamp = RDB_STAMPS_END,
                           .origin = setup_origin(shard)};
}

#endif
