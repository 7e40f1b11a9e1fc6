/* Counts the nodes that have the keys of a restore. */
#ifndef KV_TOOLS_RESTORE_COPIES_H
#define KV_TOOLS_RESTORE_COPIES_H

#include "../shared/tool.h"

/* Call it after a restore. A node without leader ports answers RESTORE also if it reaches no majority. Then this waits
 * for the peers that still catch up, and warns unless a majority has the keys. */
void copies_await_majority(struct tool *t, const struct tool_node *node);

#endif
