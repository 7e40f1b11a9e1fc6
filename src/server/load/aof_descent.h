/* Tells how changed append-only files relate to the node's last save. */
#ifndef KV_SERVER_LOAD_AOF_DESCENT_H
#define KV_SERVER_LOAD_AOF_DESCENT_H

#include "kv/server/own_aof.h"

enum aof_descent {
    AOF_FOREIGN, /* from an earlier save, or from a Redis that has started without the last one */
    AOF_DAMAGED, /* a broken save, to which Redis has added nothing */
    AOF_REWRITTEN, /* by a Redis, after the save. Nothing proves that it had loaded the save */
    AOF_CONTINUED /* the save, and commands after it */
};

/* Blocks. own: of the kind OWN_AOF_CHANGED. */
enum aof_descent aof_descent_of(struct aof_list *l, const struct own_aof *own);

/* True if a Redis has created the files without keys, and has added nothing. */
bool aof_descent_is_unused(struct aof_list *l);

/* Needs no note. True if a Redis has continued the save of a node, or has written the base at this time or later. */
bool aof_descent_shows_redis(struct aof_list *l, int64_t since_s);

#endif
