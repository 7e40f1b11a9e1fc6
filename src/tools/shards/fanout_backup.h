/* Joins the backups of all shards into one. Each of them lies in TMPDIR for a while. */
#ifndef KV_TOOLS_SHARDS_FANOUT_BACKUP_H
#define KV_TOOLS_SHARDS_FANOUT_BACKUP_H

#include "../shared/steps.h"

struct fanout_backup {
    struct tool *tool; /* see fanout.h */
    FILE *out;
    const uint64_t *keys_before; /* of each slot, in the file that this one replaces; or NULL */
    bool takes_lost_shards; /* as empty ones */
    /* The results. The first two were also said on stderr: */
    uint64_t strays; /* keys that the backup lacks, because they are on the wrong shard */
    uint32_t shrunk_shards; /* have less than a tenth of their keys_before */
    int write_error, temporary_error; /* an errno of `out`, and of TMPDIR; or 0 */
};

/* Returns the exit status. Any failure but the two errors in `b` is an obstacle in `steps`. */
int fanout_join_backups(struct fanout_backup *b, struct steps *steps);

#endif
