/* Compares a user of one server with the user of the same name on another one. */
#ifndef KV_TOOLS_MOVE_USER_COMPARISON_H
#define KV_TOOLS_MOVE_USER_COMPARISON_H

#include "../shared/remote.h"

#include "kv/client/command.h"
#include "kv/client/user.h"

struct user_comparison {
    struct command_index commands;
    /* Redis 7.0 rewrites rules into others, which are equal only for the commands that it has. */
    bool is_in_redis[COMMAND_COUNT_MAX];
};

/* Asks Redis for its commands. */
void user_comparison_init(struct user_comparison *c, struct remote *redis);

bool user_comparison_may_log_in(const struct user *u);
bool user_comparison_has_digest(const struct user *u, const uint8_t digest[USER_DIGEST_BYTES]);

/* True if `to` accepts each password of `from`. The flags on and off do not count. */
bool user_comparison_keeps_passwords(const struct user *from, const struct user *to);

/* True if `to` has the commands and the patterns of `from`. Patterns count as texts: "a*" does not include "ab*". */
bool user_comparison_keeps_rights(const struct user_comparison *c, const struct user *from,
                                  const struct user *to);

#endif
