/* What the options know about the settings of Redis, for CONFIG in a running node. */
#ifndef KV_OPTIONS_RUNNING_H
#define KV_OPTIONS_RUNNING_H

#include "kv/options/options.h"

/* Judges a setting that a running node cannot change. If the start accepts this value without an effect and without a
 * warning, returns why it has no effect, or "" if the node behaves so anyway. Otherwise returns NULL. */
const char *options_no_effect(struct bytes name, struct bytes value);

/* Writes the value of a setting as CONFIG GET shows it. name: one that commands/server/config.c marks with is_of_host. */
void options_describe(const struct options *o, const char *name, char *text, size_t size);

/* New values, as CONFIG GET shows them. NULL = leave this setting alone. */
struct options_changes {
    const char *const *values; /* by enum setting_id */
    const char *append_only;
};

/* Replaces the redis.conf by one with other values. Keeps all other lines. Blocks until the file is on the disk.
 *
 * env     as for options_parse()
 * reason  on error: what is wrong, and what to do
 * Returns 0 only if the next start gets these values. Otherwise a negative errno. */
int options_rewrite(const struct options *o, char **env, struct options_changes changes,
                    char *reason, size_t size);

#endif
