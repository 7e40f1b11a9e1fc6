/* Redis' client-output-buffer-limit: for each class of clients, a hard limit, a soft limit and seconds. Only subscribers have
 * such limits here. The node pauses another client that does not read, and a slow peer catches up later. */
#ifndef KV_CLIENT_SETTINGS_OUTPUT_LIMIT_H
#define KV_CLIENT_SETTINGS_OUTPUT_LIMIT_H

#include "kv/base/bytes.h"
#include "kv/data/config.h"

/* Writes the value as CONFIG GET shows it. */
void output_limit_print(const struct node_config *config, char *text, size_t size);

/* Finds the limit of subscribers after a CONFIG SET with this value. Returns NULL, or why the value is refused. */
const char *output_limit_parse(const struct node_config *config, struct bytes value,
                               struct unread_limit *limit);

#endif
