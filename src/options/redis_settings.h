/* Translates the settings of Redis, from a redis.conf and the command line, into our options.
 *
 * They override the environment and --config. Our own options on the command line override them. */
#ifndef KV_OPTIONS_REDIS_SETTINGS_H
#define KV_OPTIONS_REDIS_SETTINGS_H

#include "options_table.h"
#include "redis_command.h"

#define REDIS_PORT 6379

/* o       has the options from all other sources. Gets the translations, and o->notes.
 * given   the options that are on the command line under our names.
 * error   on -EINVAL: one line, not escaped. It never contains a password.
 * Returns 0 or -EINVAL. */
int redis_settings_read(struct options *o, const struct redis_command *command,
                        const bool given[OPTION_COUNT], char *error, size_t error_bytes);

#endif
