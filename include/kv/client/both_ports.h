/* Notices clients of the local port in a cluster with leader ports. They need each commit at once, and must not write the keys of
 * the leader port: see kv/data/wrong_port.h.
 *
 * The node checks only the first commands after each tick, as one of clients.observers. So the other commands cost nothing more. */
#ifndef KV_CLIENT_BOTH_PORTS_H
#define KV_CLIENT_BOTH_PORTS_H

#include "kv/client/command.h"

#define BOTH_PORTS_CHECKS 256U /* commands for each tick */

void both_ports_tick(struct clients *clients);

/* Call it before an observed command runs. */
void both_ports_check(const struct command_call *call);

#endif
