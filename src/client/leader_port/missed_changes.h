/* At the next leader: finds out whether a resumed connection's watched keys have changed since its last checkpoint. */
#ifndef KV_CLIENT_LEADER_PORT_MISSED_CHANGES_H
#define KV_CLIENT_LEADER_PORT_MISSED_CHANGES_H

#include "kv/client/session.h"
#include "kv/peer/checkpoint.h"

/* The session's transaction must have its watches again, and `intact` and `change` as the last leader knew them. Corrects `change`.
 * Returns an obstacle if this leader cannot tell whether EXEC must abort. */
enum obstacle missed_changes_find(struct session *s, struct moment now);

#endif
