/* A key must not outlive its expiry. After an unconfirmed drop, an expiry can go while parts that were written under it
 * stay: *orphans*. Only a node that still has the expiry can recognize them, so it deals with them before it lets the
 * expiry go. docs/internals/replication.md ("Expiries after an unconfirmed drop") has the rules. */
#ifndef KV_PEER_SYNC_ORPHANS_H
#define KV_PEER_SYNC_ORPHANS_H

#include "kv/base/moment.h"
#include "kv/data/expiry.h"
#include "kv/data/record.h"
#include "kv/peer/mesh.h"

/* True if the element began after this expiry was set, and was not written under it. */
bool orphans_is_later(const struct record *part, const struct expiry *x);

/* Call it before a peer's record of a key, or its flush, is merged. Returns 0, -ENOMEM or -ENOSPC. */
int orphans_before_delete(struct mesh *mesh, struct moment now, const struct record *rec);

/* Call it before a peer's expiry part is merged. If the peer has only repeated the expiry of a deleted life, this deletes the
 * expiry on all nodes, so that it does not end the next life. Returns 0, -ENOMEM or -ENOSPC. */
int orphans_before_expiry(struct replica *r, struct moment now, const struct record *rec);

/* Call it before an expired key is dropped, if another node may have dropped the key unconfirmed. Returns 0, -ENOMEM,
 * -ENOSPC, or 1 if it has deleted parts. Unless it returns 0, records that point into the store are no longer valid. */
int orphans_before_drop(struct mesh *mesh, struct moment now, const struct record *expired);

/* Removes an expiry that the sender of a comparison no longer has, unless the key still needs it. Call it after the
 * comparison has deleted the key's other records. gone: the expiry part or the key's own record, as a tombstone with the
 * same stamps; the own record keeps its expires_ms. Must not point into the store. Returns 0, -ENOMEM or -ENOSPC. */
int orphans_remove_expiry(struct mesh *mesh, struct moment now, const struct record *gone);

#endif
