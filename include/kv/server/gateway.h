/* --gateway: the process around the core of kv/gateway/gateway.h. */
#ifndef KV_SERVER_GATEWAY_H
#define KV_SERVER_GATEWAY_H

#include "kv/options/options.h"

/* Runs the gateway until a signal stops it. Returns the exit status. */
int gateway_run(const struct options *options);

#endif
