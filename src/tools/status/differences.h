/* The lines of `status` about the settings in which one node differs from its peers. */
#ifndef KV_TOOLS_STATUS_DIFFERENCES_H
#define KV_TOOLS_STATUS_DIFFERENCES_H

#include "../shared/remote.h"

/* Prints them with tool_say(), and returns their number. If the node has only just linked, first waits briefly for the
 * reports of its peers. Prints nothing after a failure of `r`.
 *
 * r  connected to the node's local port; its `info` is replaced */
unsigned status_print_differences(struct remote *r);

#endif
