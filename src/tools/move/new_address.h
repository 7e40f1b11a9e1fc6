/* Finds the address to which the applications must go after a move into the cluster. */
#ifndef KV_TOOLS_MOVE_NEW_ADDRESS_H
#define KV_TOOLS_MOVE_NEW_ADDRESS_H

#include "../shared/tool.h"

#define NEW_ADDRESS_BYTES 2048u

/* Writes words that can follow "Redirect the applications to". host: of the node, as the user knows it. */
void new_address_find(struct tool *t, const struct tool_node *node, struct bytes host,
                      char words[NEW_ADDRESS_BYTES]);

#endif
