/* CONFIG REWRITE. It answers OK only if each setting of CONFIG SET has its current value after a restart.
 *
 * A setting for all nodes is already in the file `members` (peer/settings.h). Any other change goes into the node's
 * redis.conf, and so becomes the node's option. */
#ifndef KV_COMMANDS_SERVER_CONFIG_REWRITE_H
#define KV_COMMANDS_SERVER_CONFIG_REWRITE_H

#include "kv/client/tuning.h"

void cmd_config_rewrite(struct command_call *call);

/* Like tuning_print(), but for every setting. */
const char *config_print_setting(const struct clients *clients, enum setting_id id,
                                 char text[TUNING_TEXT_BYTES]);

#endif
