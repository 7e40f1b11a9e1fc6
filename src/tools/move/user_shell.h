/* Checks and runs the command of --then with the Bash of the user's machine.
 *
 * A container has no such Bash. There, kv-cli.sh sets SIMPLE_KV_SHELL to ":", and the program writes its script to
 * $TMPDIR/script and exits with USER_SHELL_LEFT. kv-cli.sh runs the script, appends "STATUS:" to the variable, and starts the
 * program again with the same arguments. The same call then returns that status. */
#ifndef KV_TOOLS_MOVE_USER_SHELL_H
#define KV_TOOLS_MOVE_USER_SHELL_H

#include "../shared/tool.h"

#define USER_SHELL_LEFT 75

/* Returned instead of a status: the program must exit with USER_SHELL_LEFT. */
#define USER_SHELL_PENDING (-1)

struct user_shell {
    const struct tool *tool;
    bool is_outside; /* this program runs in a container */
    struct bytes statuses; /* of earlier runs, which no call has returned yet */
};

struct user_shell user_shell_of(const struct tool *t);

/* Return the exit status, or USER_SHELL_PENDING. The check prints why the command cannot run; "" passes it. */
int user_shell_check(struct user_shell *s, const char *command);
int user_shell_run(struct user_shell *s, const char *command);

/* True if the next call has happened in an earlier run. */
static inline bool user_shell_is_ahead(const struct user_shell *s)
{
    return s->statuses.size > 0;
}

#endif
