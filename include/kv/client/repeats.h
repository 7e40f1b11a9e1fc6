/* Which commands may run although an earlier leader may have run them, too.
 *
 * Only the log shows what a leader has done. So a command that acts outside of it, such as SHUTDOWN, must not be repeated. */
#ifndef KV_CLIENT_REPEATS_H
#define KV_CLIENT_REPEATS_H

#include "kv/client/command.h"
#include "kv/peer/checkpoint.h"

/* call: well-formed. */
bool command_may_repeat(const struct command_call *call);

/* The same for a call of repeated input, which also must not publish twice. Returns OBSTACLE_NONE if it may run. */
enum obstacle command_repeat_obstacle(const struct command_call *call);

#endif
