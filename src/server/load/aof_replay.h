/* Makes a dump.rdb of the append-only files of Redis, so that the rules for a dump apply to them. */
#ifndef KV_SERVER_LOAD_AOF_REPLAY_H
#define KV_SERVER_LOAD_AOF_REPLAY_H

#include "kv/formats/aof_list.h"

#include "kv/server/progress.h"

/* Replays the files, and writes the result to `out`. Logs what it leaves out. Needs memory for all keys, and frees it.
 * Returns false after setting list->reason. */
bool aof_replay(struct aof_list *list, FILE *out, const struct options *o,
                struct progress *progress);

#endif
