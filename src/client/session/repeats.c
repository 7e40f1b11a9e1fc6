/* Tells from a command's row whether it may be repeated. */
#include "kv/client/repeats.h"

bool command_may_repeat(const struct command *row)
{
    return row->access != ACCESS_ADMIN && (row->flags & COMMAND_TAKES_OVER) == 0;
}
