/* Gives the tables of stored users their versions. */
#include "kv/data/acl_record.h"

#include "kv/data/cluster_records.h"
#include "kv/data/rdb_origin.h"
#include "kv/data/replica.h"

/* The least versions of a single node and of a leader. replica_write() would change a lower `since`. */
#define VERSION_OF_SINGLE_NODE RDB_STAMPS_END
#define VERSION_OF_LEADER      (RDB_STAMPS_END + (UINT64_C(1) << 32))

/* It leaves room for the record of a backup. */
#define VERSION_STEP 2u

struct record acl_record_get(const struct store *s)
{
    struct record rec = {.value = bytes_text("")};
    (void)cluster_records_find(s, bytes_text(RECORD_ACL_NAME), &rec);
    return rec;
}

uint64_t acl_record_next_version(const struct replica *r, struct moment now, bool revokes)
{
    struct record last = acl_record_get(r->store);
    uint64_t least = r->request.logged ? VERSION_OF_LEADER : VERSION_OF_SINGLE_NODE;
    if (r->request.logged && (revokes || last.value.size == 0))
        least += VERSION_STEP * now.wall_ms;
    return stamp_greater(record_since(&last) + VERSION_STEP, least);
}

struct record acl_record_for_backup(struct record rec)
{
    if (rec.value.size == 0)
        return rec;
    rec.value.size = 0;
    rec.since = record_since(&rec) - 1;
    rec.stamp--; /* digests must tell it from the table */
    return rec;
}
