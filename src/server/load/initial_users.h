/* A dump has no users. If it replaces the data of a lone node, the stored users stay, as those of an aclfile do in Redis. */
#ifndef KV_SERVER_LOAD_INITIAL_USERS_H
#define KV_SERVER_LOAD_INITIAL_USERS_H

#include "kv/base/buffer.h"
#include "kv/data/record.h"

#include <stdio.h>

struct store;

/* The search for the newest record of stored users, in all segments and snapshots of a node. */
struct initial_users {
    struct store *store; /* owned; has only the records of users. NULL = out of memory */
    struct record newest; /* after initial_users_finish(): the whole table; points into `table` */
    struct buffer table;
    uint64_t first_segment, last_segment; /* the numbers that the files need; 0 = none */
    struct buffer segments; /* the numbers of those that were read, as uint64_t */
    bool is_in_doubt; /* a later change may be missing */
};

void initial_users_init(struct initial_users *u, struct allocator *allocator);
void initial_users_close(struct initial_users *u);

/* Reads one segment or snapshot; their order does not matter. file: borrowed; NULL = it cannot be opened. */
void initial_users_read(struct initial_users *u, FILE *file);

/* Call it after all files. True if `newest` is the node's last table. Otherwise it may have a user that was deleted. */
bool initial_users_finish(struct initial_users *u);

#endif
