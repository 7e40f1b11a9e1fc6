/* A look-up: one place where this node finds peers. It is a host name, SRV records, or etcd. */
#ifndef KV_SERVER_DISCOVER_LOOK_UP_H
#define KV_SERVER_DISCOVER_LOOK_UP_H

#include "kv/server/loop.h"

struct look_up {
    struct loop *loop; /* borrowed */
    uint8_t number; /* for members_begin_list() */
    const char *name; /* what is looked up; borrowed */
    /* Must be called once for each start, after the addresses were listed. error: borrowed; NULL =
     * there was an answer. */
    void (*ended)(struct look_up *l, const char *error);
};

#endif
