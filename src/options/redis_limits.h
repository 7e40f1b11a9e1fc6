/* Redis' limits for unsent replies: client-output-buffer-limit and maxmemory-clients. */
#ifndef KV_OPTIONS_REDIS_LIMITS_H
#define KV_OPTIONS_REDIS_LIMITS_H

#include "redis_conf.h"
#include "redis_translation.h"

/* list: the values of client-output-buffer-limit, four for each class of clients. Returns 0 or -EINVAL. */
int redis_limits_take(struct redis_translation *t, const struct redis_line *list);

/* Chooses --max-output-total after all settings are read. Returns 0 or -EINVAL. */
int redis_limits_finish(struct redis_translation *t);

#endif
