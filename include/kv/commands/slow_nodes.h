/* Which node an operator should repair: one that stays late, rests (leader/lateness.h), or holds back writers
 * (client/throttle.h). The status, its page and the metrics share these rules. */
#ifndef KV_COMMANDS_SLOW_NODES_H
#define KV_COMMANDS_SLOW_NODES_H

#include "kv/leader/lateness.h"
#include "kv/leader/regions.h"

/* Like lateness_of(), but a member that is down or forgotten is neither late nor resting. */
struct lateness_report slow_nodes_report(const struct mesh *mesh, const struct member *m,
                                         struct moment now);

/* True if no single node is to blame: most nodes are late, or one rests and the next leader is late too. */
bool slow_nodes_blame_load(const struct mesh *mesh, struct moment now);

/* Like regions_short_timeouts(), but returns 0 if a slow node, and not the distance, makes the round trip long. */
size_t slow_nodes_short_timeouts(const struct mesh *mesh, struct moment now,
                                 struct short_timeout found[REGIONS_TIMEOUTS]);

/* Returns the cause as a sentence names it: "disk", "network" or "CPU". */
const char *slow_nodes_cause_text(enum late_cause cause);

#endif
