/* Adds saved users to a cluster or shard that is *fresh*: it has never had stored users, except the logins of gateway tokens.
 * Those stay as they are, and so do the deleted ones. All lists are sorted, and have the form of node_users.h. */
#ifndef KV_TOOLS_RESTORE_FIRST_USERS_H
#define KV_TOOLS_RESTORE_FIRST_USERS_H

#include "../shared/node_users.h"

struct first_users {
    struct node_users now;
    bool is_fresh;
    struct buffer merged; /* the present users, and the saved ones that may return */
};

/* The caller closes `f`, also after a failure. */
void first_users_read(struct first_users *f, struct remote *node, struct bytes saved);
void first_users_close(struct first_users *f);

/* Returns why `merged` lacks a saved user. */
const char *first_users_refusal(const struct first_users *f);

/* Fails unless the cluster is still fresh. With an empty list, it changes nothing, and only proves the tool's rights.
 * leader: a connection of the leader port. */
void first_users_store(struct remote *leader, struct bytes saved);

#endif
