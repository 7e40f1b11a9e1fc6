/* The subcommands of CLIENT for client-side caching. client.c has their rows. */
#ifndef KV_COMMANDS_CONNECTION_CLIENT_TRACKING_H
#define KV_COMMANDS_CONNECTION_CLIENT_TRACKING_H

#include "kv/client/command.h"

void cmd_client_tracking(struct command_call *call);
void cmd_client_caching(struct command_call *call);
void cmd_client_getredir(struct command_call *call);
void cmd_client_trackinginfo(struct command_call *call);

/* Returns the id to which the session redirects; 0 if it does not, and -1 if its tracking is off. */
int64_t client_redirect(const struct session *s);

#endif
