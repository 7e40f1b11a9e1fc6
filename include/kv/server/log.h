/* The log: writes each event as one line, with one write(), to standard error.
 *
 *   text   2026-11-22T21:36:12.123Z INFO  listening on 127.0.0.1:8080
 *   json   {"time":"2026-11-22T21:36:12.123Z","level":"info","message":"listening on …"} */
#ifndef KV_SERVER_LOG_H
#define KV_SERVER_LOG_H

#include "kv/base/notice.h"
#include "kv/options/options.h"

#define LOG_LINE_BYTES_MAX 1024 /* including the newline */

/* A plain value without resources: it can be copied, and needs no cleanup. */
struct log {
    _Atomic enum log_level level; /* less severe events are not written. Other threads read it */
    enum log_format format;
    int fd; /* borrowed; usually STDERR_FILENO */
};

/* Writes one event with the time in UTC. Events below log->level are ignored.
 *
 * format   as for printf, without a trailing newline. Control bytes and invalid UTF-8 are escaped.
 *          A line longer than LOG_LINE_BYTES_MAX is cut and ends in an ellipsis (still valid JSON).
 * Errors   none. If the descriptor is closed or a full pipe, the event is lost: logging never
 *          blocks the event loop. errno is preserved. The process must ignore SIGPIPE. */
[[gnu::format(printf, 3, 4)]] void log_write(const struct log *log, enum log_level level,
                                             const char *format, ...);

void log_notice(const struct log *log, const struct notice *notice);

/* Takes all notices, and writes them. */
void log_notices(const struct log *log, struct notices *notices);

#endif
