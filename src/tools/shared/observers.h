/* Asks the other nodes of KV_NODES whether a node has their writes, where TRANSFER CONFIRM cannot tell. */
#ifndef KV_TOOLS_SHARED_OBSERVERS_H
#define KV_TOOLS_SHARED_OBSERVERS_H

#include "tool.h"

struct observation {
    size_t count; /* of the peers that have answered */
    bool shows_lag; /* the node may lack writes that one of them had when it was first asked */
    bool has_failing_disk; /* one of them */
};

/* node: after tool_look(). */
bool observers_disk_fails(const struct remote *node);

/* Needs only the right to run INFO, and is more precise with PEERS. Gives a node whose disk works a few seconds to catch
 * up. node: after tool_look(). Afterwards, it may have newer fields, or have failed. */
struct observation observers_ask(struct tool *t, struct remote *node);

#endif
