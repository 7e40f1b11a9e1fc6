#include "../shared/tool.h"

static int not_yet(struct tool *t)
{
    return tool_fail(t, STATUS_USAGE, "use %s %s", t->cli, t->command->name);
}

const struct subcommand backup_subcommand = {.name = "backup", .summary = "", .run = not_yet};

const struct subcommand export_subcommand = {.name = "export", .summary = "", .run = not_yet};
