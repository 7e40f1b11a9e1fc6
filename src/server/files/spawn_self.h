/* Starts this program again, as a child process. */
#ifndef KV_SERVER_FILES_SPAWN_SELF_H
#define KV_SERVER_FILES_SPAWN_SELF_H

#include <sys/types.h>

/* The child gets only `input`, `output` and standard error. Returns 0 or an errno. */
int spawn_self(pid_t *pid, int input, int output, char *const arguments[]);

#endif
