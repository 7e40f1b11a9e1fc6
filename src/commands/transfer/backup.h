/* BACKUP: a job that takes over a client's connection, sends all records in the format of segment.h, and closes it. */
#ifndef KV_COMMANDS_TRANSFER_BACKUP_H
#define KV_COMMANDS_TRANSFER_BACKUP_H

#include "kv/client/job.h"

/* Approximate bytes per turn, for all running backups together. */
#define BACKUP_TURN_BYTES (16u << 10)

/* Starts the session's job. False when out of memory. */
bool backup_begin_job(struct session *s, struct moment now);

/* The `read` of a job with which the connection ends: discards later commands. */
size_t backup_ignore_input(struct job *j, struct session *s, struct moment now, struct bytes from);

#endif
