/* What initial_backup.c does with the files of Redis in a data directory. */
#ifndef KV_SERVER_FILES_INITIAL_DUMP_H
#define KV_SERVER_FILES_INITIAL_DUMP_H

#include "initial_backup.h"

#include <stdio.h>

/* True for the name of an append-only file, or of the manifest in an appendonlydir. */
bool initial_dump_is_aof_name(const char *name);

/* True for the name of a dump that Redis has not finished. */
bool initial_dump_is_unfinished(const char *name);

/* Converts a dump.rdb to a synced backup with the name INITIAL_BACKUP_NAME. Returns false after logging why it cannot;
 * the directory is unchanged then. */
bool initial_dump_convert(struct file_disk *d, FILE *dump, const char *name,
                          const struct options *o, struct log *log);

#endif
