/* Refuses a start that would hide keys or ignore a file that Redis would load, and names the operator's choices. */
#ifndef KV_SERVER_LOAD_INITIAL_CHOICE_H
#define KV_SERVER_LOAD_INITIAL_CHOICE_H

#include "kv/server/initial_backup.h"

#include <stdio.h>

/* True if neither the options nor the directory know of other nodes. */
bool initial_choice_is_lone(const struct file_disk *d, const struct options *o);

/* For a file that has come into a directory with data. Returns true if it may replace the data; otherwise logs why not.
 * is_meant: it is the dump that Redis would load, and the operator has certainly put it there. */
bool initial_choice_may_replace(const struct file_disk *d, const struct options *o,
                                const char *name, bool is_meant, struct log *log);

/* Logs that a new dump is ignored because of `appendonly yes`, and how to load it. */
void initial_choice_tell_ignored(const struct file_disk *d, const struct options *o,
                                 struct log *log);

/* Logs that a file with the bytes of the last save is ignored, although an operator may have put it back. */
void initial_choice_tell_unsure(const struct file_disk *d, const struct options *o,
                                const char *name, struct log *log);

/* Returns true if the backup has the slots of the node's shard; otherwise logs that it has others. Damage is no error here.
 * name: for the log. */
bool initial_choice_fits_shard(FILE *backup, const char *name, const struct shard_map *map,
                               struct allocator *allocator, struct log *log);

#endif
