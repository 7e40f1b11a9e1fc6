/* Invariant 57: each kind of export has what the node's clients see. Without --with exports, this does nothing. */
#ifndef EXPORTS_H
#define EXPORTS_H

#include "sim.h"

/* Call it after each turn. It compares now and then. */
void exports_turn(struct sim *s, struct sim_node *n);

#endif
