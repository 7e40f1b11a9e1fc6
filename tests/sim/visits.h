/* Visits: each one adds to a stream, a HyperLogLog or a bitmap, on any node. Invariant 33. */
#ifndef VISITS_H
#define VISITS_H

#include "sim.h"

#define VISITS_DATABASE   3u
#define VISITS_LINE_BYTES 4096u

/* Runs lines as a client of the node. The replies are in s->scratch, with a NUL. Returns the stamp of the last write. */
[[gnu::format(printf, 3, 4)]] uint64_t visits_ask(struct sim *s, struct sim_node *n,
                                                  const char *format, ...);

/* A client of the node notes a visit, or changes other keys of these kinds in any way. */
void visits_step(struct sim *s, struct sim_node *n);

/* All is calm: every node has every visit, and clients read the same on all of them. */
void visits_check(struct sim *s);

#endif
