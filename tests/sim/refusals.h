/* What the operator does about nodes that refuse each other, once the faults are over. Nodes that have lost their data, and
 * have taken writes apart, are a cluster of their own. */
#ifndef REFUSALS_H
#define REFUSALS_H

#include "sim.h"

/* Restarts the node without its data, and with all others as its peers. */
void refusals_empty_node(struct sim *s, struct sim_node *n, const char *why);

/* Empties one side of each refusal, as the runbook says. Within the promises of the leader port, it does nothing, so that a
 * refusal fails the run. */
void refusals_mend(struct sim *s);

#endif
