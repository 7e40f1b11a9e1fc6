/* Which commands may run although an earlier leader may have run them, too.
 *
 * Only the log shows what a leader has done. So a command that acts outside of it, such as SHUTDOWN, must not be repeated. */
#ifndef KV_CLIENT_REPEATS_H
#define KV_CLIENT_REPEATS_H

#include "kv/client/command.h"

/* call: well-formed. */
bool command_may_repeat(const struct command_call *call);

#endif
