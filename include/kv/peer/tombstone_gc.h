/* Drops tombstones that are no longer needed. docs/internals/replication.md has all rules and reasons.
 *
 * A tombstone only carries the message of the delete. It is dropped once all of these are true:
 *   - It is older than clocks may differ.
 *   - Every member has it permanently, so no member has the deleted record, even after a crash.
 *   - This node has everything that each member had when it confirmed the tombstone, so nothing older
 *     will come.
 *   - No delta is being served or received, which could contain something older.
 *
 * From then on, the vector alone keeps the key deleted: see store_merge.
 *
 * A member that stays away is forgotten, so that it does not keep all tombstones. Beyond
 * --tombstone-memory, tombstones are dropped unconfirmed ("by force") once they are old enough. The
 * dropped vector notes every drop. A receiver whose vector does not cover it compares lists.
 *
 * A node with --max-memory has no room for the tombstones of some seconds. So beyond --tombstone-memory, the
 * tombstone of a delete also counts as old enough once all linked members have confirmed it.
 *
 * An expired key that an absent member may have renewed stays (renewals.h), unless --max-memory has no room for it.
 *
 * Some drops must wait. The receiver of a delta takes over the vector that the sender had when the
 * delta began. If this vector covers a tombstone, the delta must pass its partition before the drop,
 * because the tombstone may have beaten a record that came meanwhile. Newer tombstones need not wait.
 * Snapshots and backups contain the vector of their beginning, too. For them, even confirmed drops wait,
 * because a crash could otherwise bring the deleted record back. */
#ifndef KV_PEER_TOMBSTONE_GC_H
#define KV_PEER_TOMBSTONE_GC_H

#include "kv/base/moment.h"

#include <stdint.h>

struct mesh;
struct record;

/* Drops some tombstones that are no longer needed. Returns true if there is more to do soon. */
bool tombstone_gc(struct mesh *mesh, struct moment now);

/* Beyond --tombstone-memory, drops tombstones faster than they come. Call it in each turn; its work grows with the
 * deletes of the turn. Sets mesh->pass.hurries if the next turn should come at once. */
void tombstone_gc_hurry(struct mesh *mesh, struct moment now);

/* Call it for a tombstone that a comparison has just merged. If memory is short, drops it at once, as the sender has
 * done. A comparison can delete all keys of a cache, while the delta brings as many new ones. */
void tombstone_gc_compared(struct mesh *mesh, const struct record *rec);

/* True if this node will soon need new confirmations to drop young tombstones. Its peers then need them, too. */
bool tombstone_gc_wants_news(const struct mesh *mesh);

/* Returns a number that grows with each new tombstone. */
uint64_t tombstone_gc_made(const struct mesh *mesh);

#endif
