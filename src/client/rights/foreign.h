/* Names that Redis 8.8, its modules or Valkey 9.1 have, and the command table lacks. Rules may contain them, so that a
 * team's ACL works as it is, while a typo is still refused. All functions ignore the case. */
#ifndef KV_CLIENT_RIGHTS_FOREIGN_H
#define KV_CLIENT_RIGHTS_FOREIGN_H

#include "kv/base/bytes.h"

bool foreign_has_category(struct bytes name);
bool foreign_has_command(struct bytes name);
bool foreign_has_subcommand(struct bytes command, struct bytes name);
bool foreign_has_subcommands(struct bytes command);

#endif
