/* Hashes in a cache: clients fill them after a miss, and update them after a hit, while nodes evict them. Invariant 33. */
#ifndef EVICTIONS_H
#define EVICTIONS_H

#include "sim.h"

/* True if the run has these clients: half of those with --mode cache. */
bool evictions_planned(const struct sim *s);

/* A client of the node uses a hash, or the node evicts one. */
void evictions_step(struct sim *s, struct sim_node *n);

/* All is calm: each hash is whole or gone. */
void evictions_check(struct sim *s);

#endif
