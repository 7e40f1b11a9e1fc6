/* Commands that add and remove the entries of a stream. */
#include "kv/commands/table.h"

const struct command commands_xstream[] = {
    {0},
};
