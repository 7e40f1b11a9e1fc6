/* `check`: verifies a data directory or a file. */
#include "../shared/tool.h"

#include "kv/tools/verify.h"

#include <stdlib.h>

static const char CHECK_USAGE[] =
    "Usage: simple-kv check [OPTION]… PATH\n"
    "\n"
    "Verifies a backup, a dump.rdb or a data directory, even that of a running node,\n"
    "and prints what it contains.\n"
    "\n"
    "  --repair-tail       remove a journal write that a crash left incomplete (a\n"
    "                      torn tail); stop the node first\n"
    "  --skip-unsupported  list the unsupported parts of a dump.rdb, and do not fail\n"
    "\n"
    "Exit status: 0 intact, 1 damaged, 2 cannot be read\n";

/* Returns the exit status. */
static int read_check_words(struct tool *t, struct options *o)
{
    size_t paths = 0;
    for (char **at = t->words; *at != NULL; at++) {
        if (strcmp(*at, "--help") == 0 || strcmp(*at, "-h") == 0) {
            o->show_help = true;
            return 0;
        }
        if (strcmp(*at, "--repair-tail") == 0)
            o->repair_tail = true;
        else if (strcmp(*at, "--skip-unsupported") == 0)
            o->skip_unsupported = true;
        else if ((*at)[0] == '-')
            return tool_unknown_word(t, *at);
        else if (paths++ == 0 &&
                 snprintf(o->check, sizeof o->check, "%s", *at) >= (int)sizeof o->check)
            return tool_misused(t, "check takes a path of at most %zu bytes", sizeof o->check - 1);
    }
    return paths == 1 ? 0 : tool_misused(t, "check takes one data directory, backup or dump.rdb");
}

static int run_check(struct tool *t)
{
    struct options *o = calloc(1, sizeof *o);
    if (o == NULL)
        return tool_fail(t, VERIFY_UNREADABLE, "out of memory");
    int status = read_check_words(t, o);
    if (status == 0 && o->show_help)
        fputs(CHECK_USAGE, stdout);
    else if (status == 0)
        status = verify_run(o);
    free(o);
    return status;
}

const struct subcommand check_subcommand = {.name = "check",
                                            .summary =
                                                "verify a data directory, a backup or a dump.rdb",
                                            .holds_data = true,
                                            .run = run_check};
