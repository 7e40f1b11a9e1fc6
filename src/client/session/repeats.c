/* Tells from a command's row whether it may be repeated. */
#include "kv/client/repeats.h"

#include "kv/client/pause.h"
#include "kv/client/route.h"

/* A script or a transaction must not stop halfway, so it counts whatever it contains. */
static bool may_publish(const struct command *c)
{
    return (c->flags & (COMMAND_PUBLISHES | COMMAND_EXECABORT)) != 0 || command_runs_script(c);
}

/* A command that a reader may run changes only its own connection. Any other must be known to go through the log. */
bool command_may_repeat(const struct command_call *call)
{
    const struct command *row = command_row_of(call);
    if ((row->flags & COMMAND_TAKES_OVER) != 0)
        return false;
    return (row->access != ACCESS_ADMIN && row->access != ACCESS_WRITE) ||
           (row->flags & COMMAND_REPEATS) != 0 || pause_counts_as_write(call);
}

enum obstacle command_repeat_obstacle(const struct command_call *call)
{
    if (call->session->route->receipts.may_lack_publish && may_publish(call->command))
        return OBSTACLE_DOUBT;
    return command_may_repeat(call) ? OBSTACLE_NONE : OBSTACLE_REPEAT;
}
