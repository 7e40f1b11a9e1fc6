/* Finds the parts of a command line that were written for Redis.
 *
 *     simple-kv [redis-server] [redis.conf] [-] [--setting value…]…
 *
 * The dash stands for settings on standard input. As in Redis, it may also be the last argument.
 * Settings of Redis and our options may be mixed. Some names, such as --port, exist in both. They
 * are ours, unless the command line begins with redis-server or a file. */
#ifndef KV_OPTIONS_REDIS_COMMAND_H
#define KV_OPTIONS_REDIS_COMMAND_H

#include "redis_conf.h"

struct redis_command {
    int argc; /* without a last "-" */
    char **argv; /* borrowed */
    int first; /* index of the first option */
    const char *path; /* of the redis.conf; NULL = none */
    bool reads_stdin;
    bool is_server; /* it begins like that of Redis, so the defaults of Redis apply */
};

void redis_command_init(struct redis_command *c, int argc, char **argv);

/* Returns the index after the setting of Redis at argv[i]; i if there is none. */
int redis_command_setting_end(const struct redis_command *c, int i);

/* Returns the index after the settings of Redis that begin at argv[i]; i if there is none. */
int redis_command_skip(const struct redis_command *c, int i);

/* Reads the next setting of Redis from argv[*i] on, and moves *i after it. False if there is none. */
bool redis_command_next(const struct redis_command *c, int *i, struct redis_line *line);

#endif
