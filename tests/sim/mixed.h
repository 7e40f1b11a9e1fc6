/* The one exception to invariant 27. A delta brings single records. So a node is *mixed* from the beginning of a delta until
 * one is complete, and its vector covers all that it has. Its disk is mixed until that state is synced. A scrub can pass
 * the single records of a mixed node on. A node with a damaged disk is mixed from its start, and refuses clients until its delta.
 * A node is also mixed if lost files end its journal within a delta or the walk of a snapshot.
 * A node also catches up record by record if an allocation fails in the middle of a committed entry. */
#ifndef MIXED_H
#define MIXED_H

#include "sim.h"

/* A run of the node begins. */
void mixed_open(struct sim_node *n);

/* Updates n->mixed. Call it after each turn. */
void mixed_look(struct sim *s, struct sim_node *n);

#endif
