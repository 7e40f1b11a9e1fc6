/* What CLUSTER shows of this shard, for INFO and ROLE. Only for a sharded client. */
#ifndef KV_COMMANDS_SERVER_SLOTS_H
#define KV_COMMANDS_SERVER_SLOTS_H

#include "places.h"

struct command_call;

/* Lists the master, and then the replicas that are up. Returns how many nodes it has listed.
 * places: room for SHARD_NODES_MAX. */
uint32_t slots_list_running(const struct command_call *call, struct place *places);

/* Returns the replication offset of all nodes. */
uint64_t slots_offset(const struct command_call *call);

#endif
