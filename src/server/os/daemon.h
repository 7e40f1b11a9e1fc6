/* What start scripts expect of a Redis: its settings daemonize, logfile and pidfile.
 *
 * Call the functions in the order of this file. Without these settings, they do nothing. */
#ifndef KV_SERVER_OS_DAEMON_H
#define KV_SERVER_OS_DAEMON_H

#include "kv/server/log.h"

struct daemon {
    const struct options *options; /* borrowed, like the log */
    const struct log *log;
    int starter; /* a pipe to the process that waits for the start; -1 = none waits */
    int terminal; /* standard error from before the log file, until the node has started; else -1 */
    bool has_log_file, has_pid_file;
};

/* Continues in the background. The first process exits in this call: with 0 once the node listens, or else with the
 * node's status. Must be called before any thread exists. Returns false after logging an error. */
bool daemon_detach(struct daemon *d, const struct options *o, const struct log *log);

/* Makes the log file the standard error. If it cannot be opened, logs a warning. */
void daemon_open_log(struct daemon *d);

/* Call it once the node listens. Writes the pid file, and lets the first process exit. */
void daemon_started(struct daemon *d);

/* Opens the log file again if logrotate has moved it. Redis needs no signal for that, so none comes. */
void daemon_tick(const struct daemon *d);

/* Removes the pid file. After a failed start, says on the terminal where the log is. */
void daemon_close(struct daemon *d);

#endif
