/* Which options a gateway takes, and how they must fit together. */
#ifndef KV_OPTIONS_OPTIONS_GATEWAY_H
#define KV_OPTIONS_OPTIONS_GATEWAY_H

#include "options_table.h"
#include "redis_command.h"

/* True if a gateway may be given the option, with its value in `o`. */
bool options_gateway_takes(const struct options *o, enum option_id id, bool is_variable);

/* Returns what a gateway expects in place of an option that it does not take. */
const char *options_gateway_instead(enum option_id id);

/* Of the settings of Redis, a gateway takes only those of the unix socket. Returns 0, or -EINVAL and an error. */
int options_gateway_check_redis(const struct redis_command *command, char *error,
                                size_t error_bytes);

/* Sets the defaults of a gateway. Returns 0, or -EINVAL and an error. */
int options_gateway_finish(struct options *o, bool has_port, char *error, size_t error_bytes);

#endif
