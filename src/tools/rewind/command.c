#include "../shared/tool.h"

static int not_yet(struct tool *t)
{
    return tool_fail(t, STATUS_USAGE, "use %s %s", t->cli, t->command->name);
}

const struct subcommand rewind_subcommand = {.name = "rewind", .summary = "", .run = not_yet};
