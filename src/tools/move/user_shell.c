#include "user_shell.h"

#include "../shared/container.h"

#include <errno.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/wait.h>

extern char **environ;
static const char then_check_sh[] = {
#embed "then_check.sh" suffix(, 0)
};

struct user_shell user_shell_of(const struct tool *t)
{
    const char *text = getenv("SIMPLE_KV_SHELL");
    bool is_outside = text != nullptr && text[0] == ':';
    return (struct user_shell){t, is_outside, bytes_text(is_outside ? text + 1 : "")};
}

static int run_bash(const struct user_shell *s, char *script)
{
    char name[] = "bash", option[] = "-c";
    posix_spawnattr_t attributes;
    sigset_t ignored; /* by each subcommand */
    pid_t child;
    int status = 0;
    sigemptyset(&ignored);
    sigaddset(&ignored, SIGPIPE);
    sigaddset(&ignored, SIGXFSZ);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigdefault(&attributes, &ignored);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGDEF);
    container_toggle_limits(s->tool);
    int error = posix_spawnp(&child, name, nullptr, &attributes,
                             (char *[]){name, option, script, nullptr}, environ);
    container_toggle_limits(s->tool);
    posix_spawnattr_destroy(&attributes);
    if (error != 0 || waitpid(child, &status, 0) != child)
        return tool_fail(s->tool, STATUS_FAILED, "--then needs bash: %s",
                         strerror(error != 0 ? error : errno));
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

static int leave_script(const struct user_shell *s, const char *script)
{
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/script", tool_temporary_directory());
    FILE *file = fopen(path, "we");
    bool is_written = file != nullptr && fputs(script, file) >= 0;
    if (file == nullptr || fclose(file) != 0 || !is_written)
        return tool_cannot_copy(s->tool, "the command of --then", errno, "");
    return USER_SHELL_PENDING;
}

static void put_variable(struct buffer *script, const char *name, const char *value)
{
    buffer_printf(script, "%s='", name);
    for (; *value != '\0'; value++)
        buffer_append(script, *value == '\'' ? bytes_text("'\\''") : bytes_of(value, 1));
    buffer_append_text(script, "'\n");
}

static int run_script(struct user_shell *s, const char *command, const char *body)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer script;
    uint64_t earlier;
    if (bytes_parse_u64(bytes_take_until(&s->statuses, ':'), &earlier))
        return (int)(earlier & UINT8_MAX);
    buffer_init(&script, &allocator);
    buffer_append_text(&script, "unset REDIS_PASSWORD SIMPLE_KV_SHELL " UPSTREAM_URL_PASSWORD "\n");
    put_variable(&script, "THEN", command);
    put_variable(&script, "SPEAKER", s->tool->speaker);
    buffer_append(&script, bytes_of(body, strlen(body) + 1));
    char *text = (char *)script.data;
    int status = buffer_failed(&script) ? tool_fail(s->tool, STATUS_FAILED, "out of memory")
                 : s->is_outside        ? leave_script(s, text)
                                        : run_bash(s, text);
    buffer_close(&script);
    return status;
}

int user_shell_check(struct user_shell *s, const char *command)
{
    /* kv-cli.sh gives its input only to the run after the check. */
    return command[0] != '\0' || s->is_outside ? run_script(s, command, then_check_sh) : 0;
}

int user_shell_run(struct user_shell *s, const char *command)
{
    return run_script(s, command, "exec bash -c \"$THEN\"\n");
}
