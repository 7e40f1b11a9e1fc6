/* The users of --acl-file or of Redis' `user` lines, and how their "default" combines with the node's passwords. */
#ifndef KV_SERVER_CREDENTIALS_ACL_USERS_H
#define KV_SERVER_CREDENTIALS_ACL_USERS_H

#include "kv/client/acl_file.h"
#include "kv/options/options.h"

/* With the place of a `user` line. */
#define ACL_USERS_ERROR_BYTES (2 * ACCESS_ERROR_BYTES + 40)

/* Reads options.user_lines. Returns false and an error that names the line. */
bool acl_users_read_lines(struct acl_reader *r, const struct options *o,
                          char error[ACL_USERS_ERROR_BYTES]);

/* Must be called before users_finish(). Never makes a node more open than its passwords alone, or than Redis:
 * - Any password of the node cancels the `nopass` of "default".
 * - Passwords that the rules give to "default" replace requirepass, which is then removed from `clients`.
 * Returns a static warning for the log, or NULL. */
const char *acl_users_combine(struct users *users, const struct options *o,
                              const struct passwords *cluster, struct passwords *clients);

#endif
