/* Forks into the background, and keeps the log file and the pid file. */
#include "daemon.h"

#include "kv/options/kept_stdin.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* Has the pid of a process in the background. It keeps this pid if it starts again: see files/aside.h. */
#define DAEMON_VARIABLE "SIMPLE_KV_DAEMON"

#define DAEMON_PID_BYTES 24
#define DAEMON_FILE_MODE 0644

static const char *daemon_pid(char text[DAEMON_PID_BYTES])
{
    snprintf(text, DAEMON_PID_BYTES, "%ld", (long)getpid());
    return text;
}

/* --- the background -------------------------------------------------------------------------- */

static bool daemon_is_wanted(const struct daemon *d)
{
    char pid[DAEMON_PID_BYTES];
    const char *detached = getenv(DAEMON_VARIABLE);
    if (!d->options->daemonize || (detached != nullptr && strcmp(detached, daemon_pid(pid)) == 0))
        return false;
    if (getpid() != 1 && getenv("NOTIFY_SOCKET") == nullptr)
        return true;
    log_write(d->log, LOG_LEVEL_WARN,
              "Redis setting daemonize has no effect: %s would stop if this process exited",
              getpid() == 1 ? "the container" : "the service of systemd");
    return false;
}

/* Returns the exit status of the first process. */
static int daemon_await(pid_t child, int from_child)
{
    char byte;
    int status = 0;
    if (read(from_child, &byte, 1) == 1)
        return 0;
    const bool has_exited = waitpid(child, &status, 0) == child && WIFEXITED(status);
    return has_exited ? WEXITSTATUS(status) : 1;
}

bool daemon_detach(struct daemon *d, const struct options *o, const struct log *log)
{
    char pid[DAEMON_PID_BYTES];
    int ends[2] = {-1, -1};
    *d = (struct daemon){.options = o, .log = log, .starter = -1, .terminal = -1};
    if (!daemon_is_wanted(d))
        return true;
    const pid_t child = pipe2(ends, O_CLOEXEC) == 0 ? fork() : -1;
    if (child < 0) {
        log_write(log, LOG_LEVEL_ERROR, "cannot start in the background (daemonize): %s",
                  strerror(errno));
        return false;
    }
    close(ends[child == 0 ? 0 : 1]);
    if (child != 0)
        _exit(daemon_await(child, ends[0]));
    d->starter = ends[1];
    setsid();
    setenv(DAEMON_VARIABLE, daemon_pid(pid), 1);
    return true;
}

/* A script that reads the output of the command waits until every process has closed it. */
static void daemon_release_starter(struct daemon *d)
{
    if (!d->has_log_file)
        log_write(d->log, LOG_LEVEL_INFO,
                  "the node continues in the background, and has no log there; set logfile");
    const int nothing = open("/dev/null", O_RDWR | O_CLOEXEC);
    if (nothing >= 0) {
        if (!kept_stdin_exists())
            dup2(nothing, STDIN_FILENO);
        dup2(nothing, STDOUT_FILENO);
        if (!d->has_log_file)
            dup2(nothing, STDERR_FILENO);
        close(nothing);
    }
    (void)!write(d->starter, "", 1);
    close(d->starter);
    d->starter = -1;
}

/* --- the log file ---------------------------------------------------------------------------- */

/* Returns -1 with errno set. A named pipe without a reader must not block the node. */
static int daemon_open_log_file(const struct daemon *d)
{
    return open(d->options->log_file, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK | O_CLOEXEC,
                DAEMON_FILE_MODE);
}

void daemon_open_log(struct daemon *d)
{
    if (d->options->log_file[0] == '\0')
        return;
    const int file = daemon_open_log_file(d);
    if (file < 0) {
        log_write(d->log, LOG_LEVEL_WARN,
                  "Redis setting logfile has no effect: cannot open \"%s\": %s; the log goes to "
                  "standard error",
                  d->options->log_file, strerror(errno));
        return;
    }
    d->terminal = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    d->has_log_file = dup2(file, STDERR_FILENO) >= 0;
    close(file);
}

void daemon_tick(const struct daemon *d)
{
    struct stat used, named;
    if (!d->has_log_file || fstat(STDERR_FILENO, &used) != 0 || !S_ISREG(used.st_mode) ||
        (stat(d->options->log_file, &named) == 0 && named.st_ino == used.st_ino &&
         named.st_dev == used.st_dev))
        return;
    const int file = daemon_open_log_file(d);
    if (file < 0)
        return;
    dup2(file, STDERR_FILENO);
    close(file);
}

/* --- the start and the end ------------------------------------------------------------------- */

/* The sample file of Redis names a pid file that only root can write, and that only start scripts need. */
static void daemon_write_pid(struct daemon *d)
{
    char pid[DAEMON_PID_BYTES];
    const char *path = d->options->pid_file;
    const int file = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC,
                          DAEMON_FILE_MODE);
    struct stat status;
    if (file < 0 || dprintf(file, "%s\n", daemon_pid(pid)) < 0)
        log_write(d->log, d->options->daemonize ? LOG_LEVEL_WARN : LOG_LEVEL_INFO,
                  "Redis setting pidfile has no effect: cannot write \"%s\": %s", path,
                  strerror(errno));
    if (file < 0)
        return;
    d->has_pid_file = fstat(file, &status) == 0 && S_ISREG(status.st_mode); /* not /dev/null */
    close(file);
}

void daemon_started(struct daemon *d)
{
    if (d->options->pid_file[0] != '\0')
        daemon_write_pid(d);
    if (d->terminal >= 0)
        close(d->terminal);
    d->terminal = -1;
    if (d->starter >= 0)
        daemon_release_starter(d);
}

void daemon_close(struct daemon *d)
{
    if (d->has_pid_file)
        unlink(d->options->pid_file);
    d->has_pid_file = false;
    if (d->terminal < 0)
        return;
    dprintf(d->terminal, "simple-kv: cannot start; the log %s says why\n", d->options->log_file);
    close(d->terminal);
    d->terminal = -1;
}
