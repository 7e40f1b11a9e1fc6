/* Maps of the shards as text, for RESHARD and for the cluster record of migration.h. Each word ends with a space.
 *
 *     7 9184467 5512 \n             epoch, token, digest of the slots
 *     a a1 6379 a2 6379 \n          for each shard: its name, and the host and port of each node
 *     b b1 6379 \n
 *     \n
 *     0 8192 1 16384 \n             runs: a value, here the index of a shard, and the slot after its run */
#ifndef KV_CLIENT_SHARD_TEXT_H
#define KV_CLIENT_SHARD_TEXT_H

#include "kv/base/buffer.h"
#include "kv/client/shard_map.h"

void shard_text_add_map(struct buffer *text, const struct shard_map *map);
void shard_text_add_runs(struct buffer *text, const uint8_t values[SHARD_SLOTS]);

/* These take their part from the front of the text, and return false if it is not valid. */

/* Overwrites the whole map, and seals it. */
bool shard_text_take_map(struct bytes *text, struct shard_map *map);

/* Takes only the first line of a map. Sets all to 0 if it is not valid. */
bool shard_text_take_version(struct bytes *text, struct shard_version *version);

/* limit: each value must be less. */
bool shard_text_take_runs(struct bytes *text, uint8_t values[SHARD_SLOTS], uint32_t limit);

#endif
