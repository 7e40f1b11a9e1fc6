/* `check`: verifies a data directory or a file. */
#include "../shared/tool.h"

#include "kv/tools/verify.h"

static const char CHECK_USAGE[] =
    "Usage: simple-kv check [OPTION]… PATH\n"
    "\n"
    "Verifies a backup, a dump.rdb or a data directory, even that of a running node,\n"
    "and prints what it contains.\n"
    "\n";

static const struct flag CHECK_FLAGS[] = {
    FLAG_SWITCH(
        "--repair-tail", struct verify_request, repair_tail,
        "remove a journal write that a crash left incomplete (a torn tail); stop the node first"),
    FLAG_SWITCH("--skip-unsupported", struct verify_request, skip_unsupported,
                "list the unsupported parts of a dump.rdb, and do not fail"),
    FLAGS_END};

static int run_check(struct tool *t)
{
    struct verify_request request = {};
    if (flags_read(t, &request) != 0)
        return STATUS_USAGE;
    if (t->words[0] == nullptr || t->words[1] != nullptr)
        return tool_misused(t, "check takes one data directory, backup or dump.rdb");
    request.path = t->words[0];
    return verify_run(&request);
}

const struct subcommand check_subcommand = {
    .name = "check",
    .summary = "verify a data directory, a backup or a dump.rdb",
    .usage = CHECK_USAGE,
    .flags = CHECK_FLAGS,
    .notes = "\nExit status: 0 intact, 1 damaged, 2 cannot be read\n",
    .ignores_nodes = true,
    .holds_data = true,
    .run = run_check};
