/* Lets a tool ask the other members while the package's node is stopped. */
#ifndef KV_TOOLS_SHARED_STOPPED_NODE_H
#define KV_TOOLS_SHARED_STOPPED_NODE_H

#include "tool.h"

/* If t->local is the stopped service, appends the other members to t->nodes, and gives t->local the node's password and
 * certificates. t->nodes must have room for OPTIONS_PEERS_MAX more. */
void stopped_node_add_members(struct tool *t);

#endif
