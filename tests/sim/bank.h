/* A bank: each request moves amounts between keys, so that their sum stays 0. Invariant 27. */
#ifndef BANK_H
#define BANK_H

#include "sim.h"

#define BANK_DATABASE 2u

/* bank.c */
/* A client of the node sends a request. */
void bank_step(struct sim *s, struct sim_node *n);

/* bank_audit.c */
/* A run of the node begins, or is about to end. */
void bank_open(struct sim *s, struct sim_node *n);
void bank_close(struct sim_node *n);

/* Returns the sum of all amounts, which whole requests leave at 0. */
int64_t bank_sum(struct store *store);

/* After each turn: checks the sum on the node, and now and then on its disk and in a backup. */
void bank_audit(struct sim *s, struct sim_node *n);

#endif
