#include "../shared/tool.h"

static int not_yet(struct tool *t)
{
    return tool_fail(t, STATUS_USAGE, "use %s %s", t->cli, t->command->name);
}

const struct subcommand restore_subcommand = {.name = "restore", .summary = "", .run = not_yet};

const struct subcommand import_subcommand = {.name = "import", .summary = "", .run = not_yet};
