/* One RESTORE: a connection that takes a backup, gets one reply, and ends. */
#ifndef KV_TOOLS_RESTORE_RECIPIENT_H
#define KV_TOOLS_RESTORE_RECIPIENT_H

#include "../shared/tool.h"

struct recipient {
    struct remote *remote; /* borrowed; gets the failure */
    struct meter *meter; /* borrowed, or NULL */
    bool is_open; /* RESTORE was sent */
    bool is_cut; /* the node takes no more; its reply says why */
};

/* Sends the line READY or BEGIN (docs/internals/wire.md). The caller reads its reply from the remote. */
void recipient_announce(struct recipient *r, const char *word);

/* Returns a stream for the backup, which borrows `r`, and which the caller closes before it reads the reply from the
 * remote. NULL after a failure. A write to the stream never fails, so that other recipients get their keys.
 * is_trial: the node only goes through the backup. */
FILE *recipient_begin(struct recipient *r, bool is_trial);

#endif
