/* The subcommands of ACL that change and list the stored users. */
#ifndef KV_COMMANDS_CONNECTION_ACL_STORED_H
#define KV_COMMANDS_CONNECTION_ACL_STORED_H

#include "kv/client/command.h"

void cmd_acl_setuser(struct command_call *call);
void cmd_acl_deluser(struct command_call *call);
void cmd_acl_stored(struct command_call *call);

/* For other commands that write a table (client/stored_users.h). Both return false after replying with an error. */
bool acl_stored_may_change(struct command_call *call);
bool acl_stored_write(struct command_call *call, const struct buffer *table, uint64_t version);

/* For our own commands that do the job of a subcommand of ACL. Rules written for Redis, such as "+@all -acl|list", do not
 * name them. Returns false after replying with an error. */
bool acl_stored_may_run(struct command_call *call, const char *subcommand);

#endif
