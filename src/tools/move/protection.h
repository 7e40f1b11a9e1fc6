/* Data that Redis keeps behind a password must not get into an open node unnoticed. */
#ifndef KV_TOOLS_MOVE_PROTECTION_H
#define KV_TOOLS_MOVE_PROTECTION_H

#include "../shared/steps.h"

/* If Redis needs a login and the node needs none, warns. If KV_PASSWORD_FILE shows that the user has meant to set a
 * password, notes an obstacle instead. Opens a connection of its own. */
void protection_check(struct steps *steps, const struct upstream_address *redis,
                      const struct upstream_address *node, const char *node_name);

#endif
