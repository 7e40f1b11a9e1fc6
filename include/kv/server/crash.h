/* Logs a crash: a fatal signal or a failed CHECK. The process then ends by that signal, or by SIGABRT.
 *
 *   crash: simple-kv 0.12.0 (node), build id 9f3c…
 *   crash: cause: SIGSEGV, code 1, address 0x18
 *   crash: command: SET
 *   crash: #0 simple-kv+0x5d1a2
 *   crash: #1 libuv.so.1+0xf9d4 (uv_run)
 *   crash: please report this …
 *
 * Users publish these lines, so they contain nothing that a client has sent. */
#ifndef KV_SERVER_CRASH_H
#define KV_SERVER_CRASH_H

#include "kv/options/options.h"

struct command;

/* Handles SIGSEGV, SIGBUS, SIGILL, SIGFPE and SIGABRT, except those that AddressSanitizer handles. Call it before the first thread starts. */
void crash_install(void);

/* Says what the process is, such as "node" or "backup". role: borrowed for ever. */
void crash_set_role(const char *role);

/* Sets the format of the report, also for child processes. Call it before the first thread starts. */
void crash_set_format(enum log_format format);

/* Says where the calling thread notes the command that it runs. running: borrowed until the next call; NULL = nowhere. */
void crash_watch(const struct command *const *running);

/* Gives the calling thread a second stack, unless it has one. Without it, an overflow of the thread's stack ends the process
 * without a report. Threads that only wait and tick need none. The stack is never freed. */
void crash_guard_thread(void);

/* Reports a failed CHECK. */
[[noreturn]] void crash_check_failed(const char *condition, const char *file, int line);

#endif
