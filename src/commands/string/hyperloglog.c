/* PFADD, PFCOUNT and PFMERGE. */
#include "kv/commands/table.h"

const struct command commands_hyperloglog[] = {
    {0},
};
