/* --gateway: the process around the core of kv/gateway/gateway.h. */
#ifndef KV_SERVER_GATEWAY_H
#define KV_SERVER_GATEWAY_H

#include "kv/options/options.h"

/* Runs the gateway until a signal stops it. Returns the exit status. */
int gateway_run(const struct options *options);

/* True if the --gateway-members-file of these options has the address, in any shard. Port 0 matches any. Blocks. */
bool gateway_has_learnt(const struct options *o, const struct options_address *a);

#endif
