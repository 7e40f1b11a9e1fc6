/* The mode `clusters`: production runs beside strangers, copies and empty nodes, and an operator makes mistakes.
 *
 *  65 no record crosses from one cluster into another, and production keeps its keys and its members
 *
 * The name of each key says which cluster has written it. The checker never looks at the nodes' ids. */
#ifndef CLUSTERS_H
#define CLUSTERS_H

#include "sim.h"

/* Takes away the faults and features that the mode does not use. Does nothing in other modes. */
void clusters_limit_plan(struct sim_plan *plan);

void clusters_run(struct sim *s);

/* Call it after each turn of a node. */
void clusters_look(struct sim *s, struct sim_node *n);

#endif
