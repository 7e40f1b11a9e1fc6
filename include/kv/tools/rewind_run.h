/* --rewind: lists a history, or writes a backup of an earlier moment to standard output. */
#ifndef KV_TOOLS_REWIND_RUN_H
#define KV_TOOLS_REWIND_RUN_H

#include "kv/options/options.h"

enum rewind_status { REWIND_DONE = 0, REWIND_REFUSED = 1, REWIND_FAILED = 2 };

/* Returns the exit status, an enum rewind_status. */
int rewind_run(const struct options *o);

/* For --check: prints the range and the flushes of a data directory. */
void rewind_print_history(const char *path);

#endif
