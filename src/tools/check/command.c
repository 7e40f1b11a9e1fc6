#include "../shared/tool.h"

static int not_yet(struct tool *t)
{
    return tool_fail(t, STATUS_USAGE, "use %s %s", t->cli, t->command->name);
}

const struct subcommand check_subcommand = {.name = "check", .summary = "", .run = not_yet};

const struct subcommand gateway_subcommand = {.name = "gateway", .summary = "", .run = not_yet};

const struct subcommand healthcheck_subcommand = {
    .name = "healthcheck", .summary = "", .run = not_yet};
