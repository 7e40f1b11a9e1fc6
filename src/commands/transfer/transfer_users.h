/* The subcommands of TRANSFER with which move and reshard carry users. */
#ifndef KV_COMMANDS_TRANSFER_TRANSFER_USERS_H
#define KV_COMMANDS_TRANSFER_TRANSFER_USERS_H

#include "kv/client/command.h"

void cmd_transfer_leader(struct command_call *call);
void cmd_transfer_users(struct command_call *call);

#endif
