/* Writes the state at a recovery point as a backup. The functions return like chain_load(). */
#ifndef KV_TOOLS_HISTORY_REWOUND_H
#define KV_TOOLS_HISTORY_REWOUND_H

#include "chains.h"

/* Loads the recovery point, writes it to shard->backup, sets the shard's keys, slots and users, and describes the keys on standard error.
 * After -ENOENT, nothing was written. */
int rewound_write(struct chain *c, const struct rewind_point *point, struct moment now,
                  struct recall_shard *shard);

/* Loads the recovery point only to count its keys. */
int rewound_count(struct chain *c, const struct rewind_point *point, struct moment now,
                  uint64_t *keys);

#endif
