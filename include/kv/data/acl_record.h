/* The cluster record "acl", which has all stored users (client/stored_users.h), and which of two such records wins.
 *
 * Its `since` is no stamp but a *version*, which is compared first. Each write raises the version, and no repair of a wrong
 * clock lowers it. So a table always beats the tables from which it was made. Tables with separate histories meet only if a
 * log has forked, or if two clusters are joined. Then these rules choose one, in this order:
 *
 *   1. The table that a leader has last begun or taken a right from. So a new user cannot bring a deleted one back.
 *   2. A table that a leader has written. So a single node that joins does not replace the users of a cluster.
 *   3. The table with more writes. */
#ifndef KV_DATA_ACL_RECORD_H
#define KV_DATA_ACL_RECORD_H

#include "kv/base/moment.h"
#include "kv/data/record.h"

struct replica;
struct store;

/* Returns the record, as cluster_records_find() does. If there is none, it is empty and has the stamp 0. */
struct record acl_record_get(const struct store *s);

/* Returns the version for a write of the running request. revokes: the write may take a right from a user. */
uint64_t acl_record_next_version(const struct replica *r, struct moment now, bool revokes);

/* Returns the result of replica_write(). table: copied; must not point into the store. */
int acl_record_write(struct replica *r, struct moment now, uint64_t version, struct bytes table);

/* Returns what a backup has instead of the record: an empty table that loses against this one, and beats all earlier ones.
 * So a node that starts from the backup gets the users of a running cluster, but not those of an outdated node. */
struct record acl_record_for_backup(struct record rec);

#endif
