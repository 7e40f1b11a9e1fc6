/* Tells from a command's row whether it may be repeated. */
#include "kv/client/repeats.h"

#include "kv/client/pause.h"

/* A command that a reader may run changes only its own connection. Any other must be known to go through the log. */
bool command_may_repeat(const struct command_call *call)
{
    const struct command *row = command_row_of(call);
    if ((row->flags & COMMAND_TAKES_OVER) != 0)
        return false;
    return (row->access != ACCESS_ADMIN && row->access != ACCESS_WRITE) ||
           (row->flags & COMMAND_REPEATS) != 0 || pause_counts_as_write(call);
}
