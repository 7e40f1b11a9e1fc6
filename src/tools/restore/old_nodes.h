/* Does for a node before 0.5.0 what newer nodes do themselves in a restore. */
#ifndef KV_TOOLS_RESTORE_OLD_NODES_H
#define KV_TOOLS_RESTORE_OLD_NODES_H

#include "../shared/tool.h"

#include "kv/disk/segment.h"

/* Makes a header for the backup, of the oldest format that can have its records: such a node refuses a newer header.
 * Reads `backup` from its position. Returns 0 or a negative errno. */
int old_nodes_header(FILE *backup, uint8_t header[SEGMENT_HEADER_BYTES],
                     struct allocator *allocator);

/* Before a restore: notes an obstacle if the node has leader ports, but no majority. */
void old_nodes_check_majority(struct tool *t, const struct tool_node *node);

/* After a restore: waits until a majority has the keys, and returns the exit status. Without leader ports, a missing
 * majority only gets a warning. That also holds for a newer node, whose RESTORE has then not waited. */
int old_nodes_await_majority(struct tool *t, const struct tool_node *node, bool is_old);

#endif
