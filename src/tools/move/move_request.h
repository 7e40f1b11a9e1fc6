/* The arguments and variables of --move. */
#ifndef KV_TOOLS_MOVE_MOVE_REQUEST_H
#define KV_TOOLS_MOVE_MOVE_REQUEST_H

#include "../shared/upstream.h"

#define MOVE_SKIPPED_USERS_MAX 256u

struct move_request {
    struct upstream_address node, redis;
    const char *node_text; /* borrowed: host:port */
    char node_password[UPSTREAM_PASSWORD_BYTES];
    bool is_inward; /* from Redis to the node */
    bool flushes, switches, retires, cancels, checks, skips_replicas; /* the options */
    uint64_t max_pause_ms, watch_ms;
    const char *skipped_users[MOVE_SKIPPED_USERS_MAX]; /* borrowed: glob patterns */
    size_t skipped_user_count;
};

/* arguments: borrowed, up to a NULL. Returns 0, or -1 with a message in problem->reason. */
int move_request_read(struct move_request *q, char **arguments, struct upstream *problem);

#endif
