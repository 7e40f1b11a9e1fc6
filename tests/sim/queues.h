/* Queues: two groups work on the jobs in a stream, and delete them with XACKDEL, XDELEX and trims. One stream has only clients of
 * the leader port, which also set a status with IFNE. The other stream has clients of all ports. Invariant 56. */
#ifndef QUEUES_H
#define QUEUES_H

#include "sim.h"

/* A client of the node adds, takes, acknowledges or deletes jobs. */
void queues_step(struct sim *s, struct sim_node *n);

/* All is calm: no job is lost or back. */
void queues_check(struct sim *s);

#endif
