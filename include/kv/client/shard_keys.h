/* Says whether a key belongs to this node's shard. */
#ifndef KV_CLIENT_SHARD_KEYS_H
#define KV_CLIENT_SHARD_KEYS_H

#include "kv/client/clients.h"

/* True if the key belongs to this node's shard. */
static inline bool shards_have(const struct clients *clients, struct bytes key)
{
    return clients->shards->owners[shard_slot_of(key)] == clients->shards->own;
}

/* True if the session must be sent to another shard for this key. For any session: only our tools are exempt. */
static inline bool shards_is_foreign(const struct session *s, uint8_t database, struct bytes key)
{
    return s->clients->shards != nullptr && database == 0 && !shards_have(s->clients, key) &&
           (s->is_sharded || (!s->is_tool && !s->moves_keys));
}

/* True if clients must not see the key or its events: a live move has not brought its slot yet, or has taken it away.
 * Also for a node without shards. */
static inline bool shards_hide(const struct clients *clients, uint8_t database, struct bytes key)
{
    const struct shard_map *map = clients->shards;
    return map != nullptr && map->version.epoch != 0 && database == 0 &&
           map->roles[shard_slot_of(key)] >= SLOT_EXPECTED;
}

#endif
