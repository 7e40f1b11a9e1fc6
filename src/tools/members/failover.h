#ifndef KV_TOOLS_MEMBERS_FAILOVER_H
#define KV_TOOLS_MEMBERS_FAILOVER_H

#include "survey.h"

/* After a FAILOVER, renews the view until it has another leader: a leader port replies before the lead moves. Returns the exit
 * status. */
int failover_await(struct tool *t, struct node_view *v);

#endif
