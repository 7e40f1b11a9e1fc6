/* The settings' part of saved_users.h. They return only into a cluster or shard that succeeds the backup (first_users.h), or has
 * never had a CONFIG SET. None replaces a setting that CONFIG SET has stored there. */
#ifndef KV_TOOLS_RESTORE_SAVED_SETTINGS_H
#define KV_TOOLS_RESTORE_SAVED_SETTINGS_H

#include "../shards/visit.h"
#include "saved_users.h"

/* Says which settings of the visited shard come back, and which do not. Changes nothing. */
void saved_settings_plan(struct saved_users *u, const struct visit *v);

/* After the plan: if a value of the inputs is too long for the cluster, asks, and writes proto-max-bulk-len ahead of the keys.
 * Returns the exit status. */
int saved_settings_admit_values(struct saved_users *u, const struct input *inputs, size_t count);

/* The same for cache-keys, if the cluster has a memory limit. */
int saved_settings_admit_cache(struct saved_users *u);

/* Writes the planned settings. One that the node refuses gets only a warning. */
void saved_settings_write(struct saved_users *u, const struct visit *v);

#endif
