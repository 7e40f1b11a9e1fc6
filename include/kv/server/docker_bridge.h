/* Finds Docker's bridges on this machine, without privileges and without netlink, which the systemd unit forbids. */
#ifndef KV_SERVER_DOCKER_BRIDGE_H
#define KV_SERVER_DOCKER_BRIDGE_H

#include <net/if.h>
#include <netinet/in.h>

#define DOCKER_BRIDGE "docker0"

/* The containers of Swarm's overlay networks reach their machine through this one. */
#define DOCKER_SWARM_BRIDGE "docker_gwbridge"

/* Writes the IPv4 address of DOCKER_BRIDGE, at which the containers of all bridges reach this machine. False if there is none. */
bool docker_bridge_address(char ip[INET_ADDRSTRLEN]);

/* True if this accepted IPv4 connection has arrived on one of Docker's bridges.
 * interface  returns where it has arrived; "?" if that is unknown */
bool docker_bridge_carries(int fd, char interface[IF_NAMESIZE]);

#endif
