/* A history reaches only as far as it proves. Its own files cannot tell an idle cluster from a full disk, so this compares
 * them with the records of a running node. docs/internals/rewind.md has the rule. */
#ifndef KV_TOOLS_HISTORY_REACH_H
#define KV_TOOLS_HISTORY_REACH_H

#include "search.h"

/* Call it after search_choose(). True if the histories of the shard may lack writes from before the moment. `reason` then
 * names the node that has them. */
bool reach_falls_short(struct search *s, const struct shard_search *shard,
                       char reason[RECALL_REASON_BYTES]);

#endif
