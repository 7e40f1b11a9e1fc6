/* The settings that CONFIG SET can also change on one node: the rows of data/settings_table.h without is_always_shared.
 *
 * The leader port is one Redis, so a change there holds for all nodes, as settings.h says. A change on
 * the local port holds for this node, until it stops or the next change for all nodes arrives. */
#ifndef KV_CLIENT_TUNING_H
#define KV_CLIENT_TUNING_H

#include "kv/client/clients.h"
#include "kv/peer/settings.h"

#define TUNING_TEXT_BYTES   (SETTING_TEXT_BYTES + 1u)
#define TUNING_REASON_BYTES 400u

/* Writes the value as CONFIG GET shows it. Returns text. */
const char *tuning_print(const struct clients *clients, enum setting_id id,
                         char text[TUNING_TEXT_BYTES]);

/* Returns true if the value is valid, and can have its effect. Otherwise `reason` says what would be right. */
bool tuning_check(const struct command_call *call, enum setting_id id, struct bytes value,
                  char reason[TUNING_REASON_BYTES]);

/* value: has passed tuning_check(). */
void tuning_set(struct command_call *call, enum setting_id id, struct bytes value);

/* Gives its default to each setting that has no option, unless the node's config has set it. */
void tuning_use_defaults(struct clients *clients);

/* Sets a number of the redis.conf, or the nearest one that is valid. */
void tuning_start_with(struct clients *clients, enum setting_id id, int64_t number);

/* Applies the settings that have arrived from peers or from the disk. */
void tuning_follow(struct clients *clients);

/* Switches a redis-server that is no longer alone to appendfsync always, unless the operator has chosen a mode. */
void tuning_follow_growth(struct clients *clients);

#endif
