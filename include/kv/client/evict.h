/* Evicts keys between requests, and announces them. data/eviction.h chooses the keys. */
#ifndef KV_CLIENT_EVICT_H
#define KV_CLIENT_EVICT_H

#include "kv/client/clients.h"

/* Evicts keys until the data fits --max-memory, but does not keep clients waiting for long.
 *
 * running        the session whose request has just ended, or NULL
 * written_bytes  by this request: a large write may take longer to make room
 * Returns        true if there is more to evict. */
bool evict_some(struct clients *clients, struct moment now, struct session *running,
                uint64_t written_bytes);

#endif
