/* The cluster record "acl", which has all stored users (client/stored_users.h), and which of two such records wins.
 *
 * Its `since` is no stamp but a *version*, which is compared first. Each write raises the version, and no repair of a wrong
 * clock lowers it. So a table always beats the tables from which it was made. Tables with separate histories meet only if a
 * log has forked, or if two clusters are joined. Then these rules choose one, in this order:
 *
 *   1. The table that a leader has last begun or taken a right from. So a new user cannot bring a deleted one back.
 *   2. A table that a leader has written. So a single node that joins does not replace the users of a cluster.
 *   3. The table with more writes.
 *
 * A large table is split by the hashes of its names, so that a change writes only the *page* of its user, and the root:
 *
 *     acl                 \tall-in-pages FAMILY SUM\n      the root
 *     acl/FAMILY/NUMBER   the lines of this page, with the version that has last changed them
 *
 * FAMILY keeps the pages of two clusters apart. SUM is that of the hashes of all lines. */
#ifndef KV_DATA_ACL_RECORD_H
#define KV_DATA_ACL_RECORD_H

#include "kv/base/buffer.h"
#include "kv/base/moment.h"
#include "kv/data/record.h"

#define ACL_WHOLE_BYTES_MAX (8u << 10)
#define ACL_PAGE_PREFIX     RECORD_ACL_NAME "/"

struct replica;
struct store;

static inline bool record_is_acl_page(const struct record *rec)
{
    const struct bytes prefix = bytes_text(ACL_PAGE_PREFIX);
    return rec->kind == RECORD_CLUSTER && rec->part.size > prefix.size &&
           bytes_equal(bytes_of(rec->part.data, prefix.size), prefix);
}

enum acl_form {
    ACL_WHOLE,
    ACL_PAGED,
    ACL_TORN /* the pages do not fit the root: a request is half merged, a write has failed, or a log has forked */
};

/* Appends the table. The caller checks buffer_failed(). */
enum acl_form acl_record_read(const struct store *s, struct buffer *table);

/* Returns the record "acl", as cluster_records_find() does. If there is none, it is empty and has the stamp 0. */
struct record acl_record_get(const struct store *s);

/* Returns the version for a write of the running request. revokes: the write may take a right from a user. */
uint64_t acl_record_next_version(const struct replica *r, struct moment now, bool revokes);

/* Returns the result of replica_write(). table: copied; must not point into the store.
 * may_split: all members can read pages. */
[[nodiscard]] int acl_record_write(struct replica *r, struct moment now, uint64_t version,
                                   struct bytes table, bool may_split);

/* Returns what a backup has instead of the record: an empty table that loses against this one, and beats all earlier ones.
 * So a node that starts from the backup gets the users of a running cluster, but not those of an outdated node. */
struct record acl_record_for_backup(struct record rec);

#endif
