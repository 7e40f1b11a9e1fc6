/* MONITOR: clients that get a line for each command that this node runs. They are subscribers (pubsub.h), with the
 * same limit for what they have not read. */
#ifndef KV_CLIENT_MONITOR_H
#define KV_CLIENT_MONITOR_H

#include "kv/client/command.h"

/* Makes the session a monitor, until pubsub_end(). False when out of memory. */
bool monitor_begin(struct session *s);

bool monitor_is_on(const struct session *s);

/* Sends the call to the monitors of other sessions. They see no passwords, and no commands of operators. */
void monitor_show(const struct command_call *call);

#endif
