/* The master and the replicas that INFO and ROLE show to a client. */
#ifndef KV_COMMANDS_SERVER_ROLES_H
#define KV_COMMANDS_SERVER_ROLES_H

#include "facts.h"

/* Prints the role and the replicas, for INFO. Returns the replication offset. f: has a call. */
uint64_t roles_tell(const struct facts *f);

/* ROLE */
void roles_reply(struct command_call *call);

#endif
