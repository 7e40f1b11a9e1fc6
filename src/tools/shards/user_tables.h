/* The stored users in a backup.
 *
 * A node's backup has only an empty record "acl" (kv/data/acl_record.h). `backup --with-users` adds one with the whole
 * table for each shard. Its origin tells the shard. */
#ifndef KV_TOOLS_SHARDS_USER_TABLES_H
#define KV_TOOLS_SHARDS_USER_TABLES_H

#include "../shared/node_users.h"
#include "visit.h"

#include "kv/client/backup_slots.h"

/* The version of the table of a shard that has never had users. */
#define USER_TABLES_NEVER 1u

/* Return the origin of a shard's table. If the visit has no map, the node tells the shard. */
uint64_t user_tables_origin_of(struct bytes shard);
uint64_t user_tables_origin(const struct visit *v);

/* Appends the encoded record of a shard's users. list, version: as in struct node_users. False if out of memory. */
bool user_tables_put(struct buffer *to, struct bytes list, uint64_t version, uint64_t origin,
                     uint64_t least_stamp);

/* Of one backup. */
struct user_tables {
    struct backup_slots slots;
    struct buffer records; /* encoded */
};

/* tables: empty. backup: can seek. Returns 0 or a negative errno. */
int user_tables_read(struct user_tables *tables, FILE *backup);

/* Returns the newest table for the visited shard, of the backups that have some of its slots. A shard that did not exist
 * then gets the table of another one, as in a reshard. The record is borrowed; its stamp is 0 if there is none. */
struct record user_tables_choose(const struct user_tables *backups, size_t count,
                                 const struct visit *v, uint64_t origin);

#endif
