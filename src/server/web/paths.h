/* What a node answers on --http-port. Nothing here changes data.
 *
 *     /          the status page
 *     /livez     200 while the event loop runs
 *     /readyz    200 if the node accepts reads and writes, otherwise 503; with ?verbose, says why
 *     /metrics   for Prometheus
 *
 * /livez and /readyz are open to everyone. The others need a user if the node has a password. Users from
 * other machines cannot log in as "default": HTTP is not encrypted, and that password is also the
 * secret of the peers. The answer to a wrong password is delayed, as for other clients. */
#ifndef KV_SERVER_WEB_PATHS_H
#define KV_SERVER_WEB_PATHS_H

#include "http.h"

/* For http_open(). The node must exist. */
http_respond paths_respond;

#endif
