/* --reshard: moves keys to the shards that own their slots in a new map. docs/guide/sharding.md describes the steps. */
#ifndef KV_TOOLS_RESHARD_H
#define KV_TOOLS_RESHARD_H

#include <stdio.h>

/* Reads the map from `in`, and connects to the leader ports in it. Reads the variables that
 * docs/reference/tools.md lists. Keeps its state on the shards, so it can run again after any failure.
 *
 * step      "live"; "even", which computes the slots, and prints the map; "copy", which only checks; or "finish", which
 *           also brings strays to their owners. "keep-new" and "drop-strays" are "finish" with these options of
 *           kv-cli.sh. ":SECONDS" after a step sets the longest pause
 * out       gets a line for each key that needs attention, and a summary
 * messages  gets the progress, and the reason of a failure
 * Returns   the exit status: 0; 1 if the step is not complete; 2 for a wrong step or map; 3 if a connection fails; 4 if a
 *           node refuses
 * Cost      memory for twice the largest value, or for a few MiB. */
int reshard_run(const char *step, FILE *in, FILE *out, FILE *messages);

#endif
