/* Redis' `user` lines and its `aclfile`. The server reads their rules, because only it knows the commands. */
#ifndef KV_OPTIONS_REDIS_USERS_H
#define KV_OPTIONS_REDIS_USERS_H

#include "redis_conf.h"
#include "redis_translation.h"

/* Adds the line to options.user_lines. Returns 0 or -EINVAL. */
int redis_users_take(struct redis_translation *t, const struct redis_line *line);

/* Sets --acl-file. Returns 0 or -EINVAL. */
int redis_users_finish(struct redis_translation *t);

#endif
