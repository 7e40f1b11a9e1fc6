/* The tips of COMMAND INFO. They tell a Cluster client which shards get a command, and how to combine the replies. */
#ifndef KV_COMMANDS_TIPS_H
#define KV_COMMANDS_TIPS_H

#include "kv/client/command.h"

/* Replies with the set of tips that Redis has for this row of a command index. Most rows have none. */
void tips_reply(struct reply *r, const struct command *c);

#endif
