/* Invariant 58: a run of a node announces each expiry once. Without --with events, these functions do nothing. */
#ifndef ANNOUNCED_H
#define ANNOUNCED_H

#include "sim.h"

/* Returns the classes of events that the nodes must send. */
unsigned announced_classes(const struct sim *s);

/* Call them right after node_new(), and after node_free(). */
void announced_open(struct sim *s, struct sim_node *n);
void announced_close(struct sim_node *n);

#endif
