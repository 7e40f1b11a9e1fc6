/* Merges records that other nodes have written. */
#ifndef KV_PEER_MERGE_H
#define KV_PEER_MERGE_H

#include "kv/base/bytes.h"
#include "kv/base/moment.h"

struct link;
struct mesh;

/* Merges the records of a committed entry of the log, as if a stream had brought them. They must be valid. Returns 0,
 * -ENOMEM or -ENOSPC.
 * *records: keeps those that are not merged. */
int merge_committed(struct mesh *mesh, struct moment now, struct bytes *records);

/* Ends the link because a record could not be merged: -ENOMEM or -ENOSPC. */
void link_fail_merge(struct link *l, int error);

#endif
