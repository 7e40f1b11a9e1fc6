/* The private node in which append-only files are replayed, and an export tries its libraries. It has no peers,
 * no disk and no limits.
 *
 * No key expires in it, as in a Redis that loads: a later command can still extend the expiry, and the file has a DEL for
 * each key that did expire. */
#ifndef KV_SERVER_AOF_NODE_H
#define KV_SERVER_AOF_NODE_H

#include "kv/node.h"

#include <stdio.h>

struct aof_node {
    struct node *node; /* owned */
    struct session session;
    struct moment now;
    struct buffer reply; /* of the last command */
    uint64_t commands; /* that have run */
};

/* False if out of memory; the node is closed then. */
bool aof_node_open(struct aof_node *a, struct allocator *allocator);
void aof_node_close(struct aof_node *a);

/* Writes a record of redis_dump.take. Returns 0 or -ENOMEM. */
int aof_node_put(struct aof_node *a, const struct record *given);

/* Runs a command. Returns 0, -ENOMEM, or -ENOTSUP with the error in *why, which is valid until the next call. */
int aof_node_run(struct aof_node *a, const struct bytes *words, size_t count, struct bytes *why);

/* Writes all keys as a dump.rdb, also those whose time has passed. Returns 0, -ENOMEM, or the error of a write. */
int aof_node_dump(struct aof_node *a, FILE *out);

#endif
