/* Runs with shards: up to three clusters of three nodes, a gateway, and Cluster clients behind it. An operator adds shards, moves
 * slots and removes shards, while leaders fail. The clients make all checks, because those of checker.h assume one cluster. */
#ifndef SHARDED_H
#define SHARDED_H

#include "sim.h"

/* These do nothing in other modes. The first completes a drawn plan. The second takes away what this mode lacks, also if it
 * was given. */
void sharded_draw_plan(struct sim_plan *plan);
void sharded_limit_plan(struct sim_plan *plan);

/* The whole run. Afterwards, all nodes are down. */
void sharded_run(struct sim *s);

/* The world calls these if s->sharded is set. The first gives a new node its file of --shards. */
void sharded_give_file(struct sim *s, struct sim_node *n);
void sharded_stopped(struct sim *s, const struct sim_node *n);
void sharded_reply(struct sim *s, struct sim_node *n, struct session *session);

#endif
