/* Writes the state at a cut as a backup. */
#ifndef KV_TOOLS_HISTORY_REWOUND_H
#define KV_TOOLS_HISTORY_REWOUND_H

#include "chains.h"

/* Loads the cut, writes the backup to standard output, and describes it on standard error. Returns like chain_load();
 * after -ENOENT, nothing was written. */
int rewound_write(struct chain *c, const struct rewind_cut *cut, struct moment now);

#endif
