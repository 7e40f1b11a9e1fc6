/* Tells clients in the network of a container from those that come through its published ports. */
#ifndef KV_SERVER_OS_NEIGHBOUR_H
#define KV_SERVER_OS_NEIGHBOUR_H

/* True if the IP address is in a network of this machine, and is not that network's gateway. Docker gives the first
 * address to the gateway, and connections from the host come from there. */
bool neighbour_is(const char *ip);

#endif
