#include "../shared/tool.h"

static int not_yet(struct tool *t)
{
    return tool_fail(t, STATUS_USAGE, "use %s %s", t->cli, t->command->name);
}

const struct subcommand move_subcommand = {.name = "move", .summary = "", .run = not_yet};
