/* A tool can share the memory limit of a container with a node. If they exceed it together, the kernel kills the node. */
#ifndef KV_TOOLS_SHARED_CONTAINER_H
#define KV_TOOLS_SHARED_CONTAINER_H

#include "tool.h"

/* Runs the subcommand, and returns its exit status. The kernel kills a client of the nodes before it kills a node. If the subcommand
 * holds data, its allocations also fail before the container is full. */
int container_run(struct tool *t);

/* Lifts these limits, so that a program of the user does not inherit them. The next call puts them back. */
void container_toggle_limits(const struct tool *t);

/* Returns the memory that the tool may still take; UINT64_MAX = no limit. */
uint64_t container_room_bytes(void);

/* If the node runs in this container, and cannot hold so much data beside the tool, notes an obstacle in t->steps. */
void container_check_node(struct tool *t, const struct tool_node *node, uint64_t data_bytes);

#endif
