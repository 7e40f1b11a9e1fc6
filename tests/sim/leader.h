/* Runs with a leader port: applications that must see one Redis, beside the ordinary clients of the local port.
 * docs/guide/guarantees.md has the promises. In other runs, these functions do nothing. */
#ifndef LEADER_H
#define LEADER_H

#include "sim.h"

/* Takes the faults away for which the leader port promises nothing. */
void leader_plan(struct sim_plan *plan);

/* Starts the nodes, and runs the faults and their end. Afterwards the leader ports have no clients. */
void leader_run(struct sim *s);
/* Once the nodes have converged: checks their data. */
void leader_check(struct sim *s);
void leader_free(struct sim *s);

/* Before the nodes first start: gives them their ports and disks. */
void leader_set_up(struct sim *s);

void leader_started(struct sim *s, struct sim_node *n);
/* The node is about to end. */
void leader_stopped(struct sim *s, struct sim_node *n);
/* The node's disk was harmed, or is an older one. */
void leader_disk_void(struct sim *s, const struct sim_node *n);

/* Takes the replies of a session of the leader port. */
void leader_reply(struct sim *s, struct sim_node *n, struct session *session);
/* After each turn that the node has survived: its clients read what was taken. */
void leader_turn(struct sim *s, struct sim_node *n);

/* After each tick: checks that the sweep has run, or has not waited for too long. */
void leader_ticked(struct sim *s, const struct sim_node *n);

/* Call it when the node has found that it must set its data aside. It starts again, empty. */
void leader_set_aside(struct sim *s, struct sim_node *n);

#endif
