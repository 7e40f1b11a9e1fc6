/* Translates Redis' setting `bind`, which has several addresses. One becomes --bind: peers and the health check
 * use it. The others become options.more_binds. */
#ifndef KV_OPTIONS_REDIS_BIND_H
#define KV_OPTIONS_REDIS_BIND_H

#include "redis_conf.h"
#include "redis_translation.h"

/* list: its words are the addresses. Returns 0 or -EINVAL. */
int redis_bind_take(struct redis_translation *t, const struct redis_line *list);

/* Leaves out optional addresses on which the node must not listen without a password. Must be called after
 * redis_translation_finish(). */
void redis_bind_finish(struct redis_translation *t);

#endif
