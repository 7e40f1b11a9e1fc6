/* Recognizes a data directory over which an operator has unpacked an older copy. Such a copy overwrites the files that it has,
 * and leaves the newer segments and snapshots, so a start would load the newer data.
 *
 * Either of two signs shows this:
 *
 * 1. ARRIVALS_NOTE is that of an earlier run than the last segment. This needs no birth times, and holds for every tool.
 * 2. Older files of the node were born after it wrote its newest file in this place. This also shows a copy of the same run,
 *    and one whose note names no run. */
#ifndef KV_SERVER_MIXTURE_H
#define KV_SERVER_MIXTURE_H

#include "kv/server/arrivals.h"

#define MIXTURE_TEXT_BYTES 1024U

/* Returns true if the directory is such a mixture. text: out, the finding and the steps to either state. Blocks, and changes no
 * file. Call it before a start changes any. */
bool mixture_find(const struct arrivals *a, struct file_disk *d, char text[MIXTURE_TEXT_BYTES]);

#endif
