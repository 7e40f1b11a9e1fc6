/* A client that runs single commands on a node's local port, or on the leader's own leader port. */
#ifndef PORT_CLIENT_H
#define PORT_CLIENT_H

#include "sim.h"

struct port_client {
    struct sim *sim;
    struct sim_node *node;
    uint32_t key;
    bool of_leader;
    uint64_t origin, stamp; /* of its last write; stamp 0 = its last request has written nothing */
};

/* Before the nodes first start: gives them their leader ports. */
void port_clients_set_up(struct sim *s);

/* Runs a command, and leaves its reply in s->scratch. Returns false if it has none at once, or an error. The client does not wait
 * for a commit, and reads a reply that only waits for the sync of an earlier write. In the end, the vectors say which writes count. */
bool port_client_run(struct port_client *c, const char *command);

/* All is calm: makes the node answer the checker's reads at once. */
void port_clients_prepare_reads(struct sim_node *n);

#endif
