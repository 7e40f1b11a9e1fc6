/* The one report that a key has changed: by a client, a peer, expiry, eviction or a flush.
 *
 * The data makes this report by itself, so no command can forget it. A command adds only what the data cannot know: the
 * name of its keyspace event (kv/client/events.h). */
#ifndef KV_DB_CHANGED_H
#define KV_DB_CHANGED_H

#include "kv/data/change.h"

/* The function `report` of struct key_changes. owner: the node's struct clients. */
void db_key_changed(void *owner, enum key_change change, const struct record *rec);

#endif
