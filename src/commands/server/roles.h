/* The master and the replicas that INFO and ROLE show to a client. */
#ifndef KV_COMMANDS_SERVER_ROLES_H
#define KV_COMMANDS_SERVER_ROLES_H

#include "facts.h"
#include "places.h"

/* Returns the replication offset: the bytes of the records that this node has written. */
uint64_t roles_offset(const struct command_call *call);

/* Prints the role and the replicas, for INFO. Returns the replication offset. */
uint64_t roles_tell(const struct facts *f);

/* ROLE */
void roles_reply(struct command_call *call);

/* slots.c, for a sharded client: lists the master of this shard, and then the replicas that are up. Returns how many nodes
 * it has listed. places: room for SHARD_NODES_MAX. */
uint32_t slots_list_running(const struct command_call *call, struct place *places);

#endif
