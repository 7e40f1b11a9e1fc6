/* The cluster remembers a RESTORE that has written only a part of its keys.
 *
 * The cluster record `restore` comes before the first key, and is emptied after the last one. So it reaches the disk and
 * the peers in the same way as the keys. Its value is the origin (8) of the run that restores, or 0 (8) after a failure. */
#ifndef KV_PEER_UNFINISHED_RESTORE_H
#define KV_PEER_UNFINISHED_RESTORE_H

#include "kv/base/moment.h"

struct mesh;
struct replica;

enum restore_progress { RESTORE_IS_RUNNING, RESTORE_HAS_FAILED, RESTORE_HAS_FINISHED };

/* Writes the record, unless it already says so. *written: gets the stamp of a write. Returns as replica_write(). */
int unfinished_restore_note(struct replica *r, struct moment now, enum restore_progress progress,
                            uint64_t *written);

/* True if a restore has not finished, and neither this node nor a linked one still runs it. */
bool unfinished_restore_exists(const struct mesh *mesh);

/* While there is such a restore, logs a warning once in NOTICE_QUIET_MS. */
void unfinished_restore_tick(struct mesh *mesh, struct moment now);

#endif
