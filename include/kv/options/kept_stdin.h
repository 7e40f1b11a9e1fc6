/* Keeps the settings of `redis-server -`. A pipe can be read only once. But CONFIG REWRITE reads the settings again, and so does
 * a node that restarts itself, which would otherwise lose its password. */
#ifndef KV_OPTIONS_KEPT_STDIN_H
#define KV_OPTIONS_KEPT_STDIN_H

#define KEPT_STDIN_PATH "/dev/stdin"

/* Reads standard input to its end, and replaces it by a copy in memory, unless it is one already. Each open() of
 * KEPT_STDIN_PATH then reads from the beginning. Returns 0 or a negative errno. */
int kept_stdin_make(void);

/* True if standard input is such a copy, and so must stay open. */
bool kept_stdin_exists(void);

#endif
