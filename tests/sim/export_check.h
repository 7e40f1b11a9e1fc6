/* Exports a node's data in each form, loads the export into an empty node, and compares what clients see on the two. */
#ifndef EXPORT_CHECK_H
#define EXPORT_CHECK_H

#include "kv/node.h"

#define EXPORT_CHECK_TEXT_BYTES 240u

/* Returns how many keys it has compared. difference: gets the first one, or "". */
uint64_t export_check(struct node *node, struct moment now,
                      char difference[EXPORT_CHECK_TEXT_BYTES]);

#endif
