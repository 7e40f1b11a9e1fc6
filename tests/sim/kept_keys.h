/* The mode `cache-keys`: a cache turns over beside other keys, on both ports, while nodes fail and the network splits.
 *
 *  66 no key outside cache-keys is evicted, and in a calm cluster no write lacks memory
 *
 * No client deletes a *kept* key. So each tombstone of one is a fault, and so is each that is missing after its commit or sync. */
#ifndef KEPT_KEYS_H
#define KEPT_KEYS_H

#include "sim.h"

/* Takes away the faults and features that the mode does not use. Does nothing in other modes. */
void kept_keys_limit_plan(struct sim_plan *plan);

void kept_keys_run(struct sim *s);

#endif
