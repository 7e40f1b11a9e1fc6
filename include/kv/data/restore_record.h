/* The cluster record that has a value from the first key of a RESTORE to its last: see peer/unfinished_restore.h. */
#ifndef KV_DATA_RESTORE_RECORD_H
#define KV_DATA_RESTORE_RECORD_H

#define RESTORE_RECORD_NAME  "restore"
#define RESTORE_RECORD_BYTES 8u

/* Has a value while a cluster waits for a restore: see client/data_loss.h. It does not count as data. */
#define CLUSTER_RECORD_LOST "lost"

#endif
