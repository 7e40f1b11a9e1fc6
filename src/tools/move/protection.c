#include "protection.h"

#include "../shared/approach.h"

enum protection protection_find(const struct upstream_address *node, const char *name)
{
    struct allocator allocator = allocator_of_c_library();
    struct remote r;
    remote_init(&r, name, &allocator);
    r.address = *node;
    approach_prepared(&r, APPROACH_WITHOUT_LOGIN, nullptr);
    const enum protection found = remote_run(&r, "COUNT")             ? PROTECTION_NONE
                                  : remote_refused_with(&r, "NOAUTH") ? PROTECTION_LOGIN
                                                                      : PROTECTION_UNKNOWN;
    remote_close(&r);
    return found;
}

/* A node keeps the settings with which it was started, and one without a password accepts any login. */
void protection_check(struct steps *steps, const struct upstream_address *redis,
                      const struct upstream_address *node, const char *node_name)
{
    if ((redis->password[0] == '\0' && redis->user[0] == '\0') ||
        protection_find(node, node_name) != PROTECTION_NONE)
        return;
    if (node->password != nullptr && node->password[0] != '\0')
        steps_object(steps, STATUS_FAILED, nullptr,
                     "%s has a password, but %s runs without the one in KV_PASSWORD_FILE "
                     "(restart the nodes with that variable)",
                     redis->url, node_name);
    else
        tool_say("%s has a password, but %s has none: every program that reaches it can read the "
                 "copy. docs/guide/from-redis.md shows how to set one.",
                 redis->url, node_name);
}
