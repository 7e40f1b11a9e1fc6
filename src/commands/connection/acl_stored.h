/* The subcommands of ACL that change and list the stored users. */
#ifndef KV_COMMANDS_CONNECTION_ACL_STORED_H
#define KV_COMMANDS_CONNECTION_ACL_STORED_H

#include "kv/client/command.h"
#include "kv/client/stored_lines.h"

void cmd_acl_setuser(struct command_call *call);
void cmd_acl_deluser(struct command_call *call);
void cmd_acl_stored(struct command_call *call);

/* CONFIG SET requirepass: gives "default" this password alone; empty = none. Returns false after replying with an error. */
bool acl_stored_set_password(struct command_call *call, struct bytes password);

/* True for the change of a user of the files that no longer holds on this node. */
bool acl_stored_is_obsolete(const struct command_call *call, const struct stored_line *line);

/* For other commands that use the table (client/stored_users.h). All return false after replying with an error.
 * acl_stored_read() initializes `table`, which the caller must close in any case.
 * added_since_ms: as in client/added_users.h; 0 = the table may lack a user that the cluster has had. */
bool acl_stored_read(struct command_call *call, struct buffer *table);
bool acl_stored_may_change(struct command_call *call);
bool acl_stored_write(struct command_call *call, const struct buffer *table, uint64_t version,
                      uint64_t added_since_ms);

/* For our own commands that do the job of a subcommand of ACL. Rules written for Redis, such as "+@all -acl|list", do not
 * name them. Returns false after replying with an error. */
bool acl_stored_may_run(struct command_call *call, const char *subcommand);

#endif
