/* Formats log events and writes them without blocking. */
#include "kv/server/log.h"

#include "kv/options/escape.h"

#include <errno.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define TIME_BYTES_MAX 64

static const struct {
    const char *text, *json;
} LEVELS[] = {
    [LOG_LEVEL_DEBUG] = {"DEBUG", "debug"},
    [LOG_LEVEL_INFO] = {"INFO ", "info"},
    [LOG_LEVEL_WARN] = {"WARN ", "warn"},
    [LOG_LEVEL_ERROR] = {"ERROR", "error"},
};

static void format_time(char out[TIME_BYTES_MAX])
{
    struct timespec now;
    struct tm day;
    char seconds[TIME_BYTES_MAX - 8];
    clock_gettime(CLOCK_REALTIME, &now);
    gmtime_r(&now.tv_sec, &day);
    strftime(seconds, sizeof seconds, "%Y-%m-%dT%H:%M:%S", &day);
    snprintf(out, TIME_BYTES_MAX, "%s.%03uZ", seconds, (unsigned)(now.tv_nsec / 1000000) % 1000);
}

/* Writes the whole line with its newline. Returns its size, at most LOG_LINE_BYTES_MAX. */
static size_t compose(char line[LOG_LINE_BYTES_MAX + 1], const struct log *log,
                      enum log_level level, const char *message)
{
    const int json = log->format == LOG_FORMAT_JSON;
    const char *tail = json ? "\"}\n" : "\n";
    const size_t bytes_max = LOG_LINE_BYTES_MAX + 1 - strlen(tail);
    char now[TIME_BYTES_MAX];
    format_time(now);
    int head = json ? snprintf(line, bytes_max, "{\"time\":\"%s\",\"level\":\"%s\",\"message\":\"",
                               now, LEVELS[level].json)
                    : snprintf(line, bytes_max, "%s %s ", now, LEVELS[level].text);
    size_t used = (size_t)head;
    used += escape_text(line + used, bytes_max - used, message, strlen(message),
                        json ? ESCAPE_JSON : ESCAPE_TEXT);
    memcpy(line + used, tail, strlen(tail) + 1);
    return used + strlen(tail);
}

/* Drops the line if writing would block. A writable pipe has room for PIPE_BUF: enough. */
static void log_deliver(int fd, const char *line, size_t bytes)
{
    struct pollfd ready = {.fd = fd, .events = POLLOUT};
    if (poll(&ready, 1, 0) != 1 || (ready.revents & POLLOUT) == 0)
        return;
    ssize_t written;
    do {
        written = write(fd, line, bytes);
    } while (written < 0 && errno == EINTR);
}

void log_write(const struct log *log, enum log_level level, const char *format, ...)
{
    if (level < log->level)
        return;
    const int saved_errno = errno;
    /* If vsnprintf cuts the message, compose() cuts it again and adds the ellipsis. */
    char message[LOG_LINE_BYTES_MAX];
    char line[LOG_LINE_BYTES_MAX + 1];
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(message, sizeof message, format, arguments);
    va_end(arguments);
    size_t bytes = compose(line, log, level, size < 0 ? format : message);
    log_deliver(log->fd, line, bytes);
    errno = saved_errno;
}

void log_notice(const struct log *log, const struct notice *notice)
{
    static const enum log_level levels[] = {[NOTICE_DEBUG] = LOG_LEVEL_DEBUG,
                                            [NOTICE_INFO] = LOG_LEVEL_INFO,
                                            [NOTICE_WARN] = LOG_LEVEL_WARN};
    log_write(log, levels[notice->level], "%s", notice->text);
}

void log_notices(const struct log *log, struct notices *notices)
{
    struct notice notice;
    while (notice_take(notices, &notice))
        log_notice(log, &notice);
}
