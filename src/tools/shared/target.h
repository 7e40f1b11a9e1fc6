/* Tells the user which cluster a tool acts on, and keeps that cluster in the tool's advice. */
#ifndef KV_TOOLS_SHARED_TARGET_H
#define KV_TOOLS_SHARED_TARGET_H

#include "tool.h"

#define TARGET_TEXT_BYTES 1400u

/* Sets t->candidates, and t->local if the choice is clear. Gateways count only on a machine without a node. */
void target_find(struct tool *t);

/* If several nodes could be the local one, lists them, each with its command. Also refuses a gateway that cannot serve
 * this tool. Returns the exit status. */
int target_require_one(const struct tool *t);

/* Asks the node, writes such as `cluster "shop" at localhost:8080`, and returns `out`. */
const char *target_describe(struct tool *t, const struct tool_node *node,
                            char out[TARGET_TEXT_BYTES]);

/* Says "Target: " and that description. */
void target_tell(struct tool *t, const struct tool_node *node);

/* Writes the user's command with sudo, and returns `out`.
 * has_answered: the tool has logged in to its node. The command then names that node, because root may find another. */
const char *target_sudo_command(const struct tool *t, bool has_answered,
                                char out[TOOL_COMMAND_BYTES]);

#endif
