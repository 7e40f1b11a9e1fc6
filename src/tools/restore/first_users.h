/* Adds saved users to a cluster or shard that is *fresh*, which means that it cannot have deleted one unnoticed:
 *
 * - It *succeeds* the backup: it was born later, has only added users since, and has got no newer backup
 *   (kv/client/added_users.h).
 * - Or it has never had stored users, except the logins of gateway tokens. It knows which of those it has deleted.
 *
 * Present users stay as they are, except the logins that `init --again` has stored in a successor: their token is older than
 * the backup, and may have a replaced password. All lists are sorted, and have the form of node_users.h. */
#ifndef KV_TOOLS_RESTORE_FIRST_USERS_H
#define KV_TOOLS_RESTORE_FIRST_USERS_H

#include "../shared/node_users.h"

struct first_users {
    struct node_users now;
    bool is_fresh;
    struct buffer staying; /* the present users that no saved one replaces */
    struct buffer merged; /* those, and the saved ones that may return */
};

/* made_ms: the Unix time of the backup, here and below; 0 = unknown. */
bool first_users_succeed(struct remote *node, uint64_t made_ms);

/* From now on, the cluster succeeds no older backup. Ignores a refusal, because the keys need no right to change users. */
void first_users_note_backup(struct remote *leader, uint64_t made_ms);

/* The caller closes `f`, also after a failure. */
void first_users_read(struct first_users *f, struct remote *node, struct bytes saved,
                      uint64_t made_ms);
void first_users_close(struct first_users *f);

/* Returns why `merged` lacks a saved user. */
const char *first_users_refusal(const struct first_users *f);

/* Fails unless the cluster is still fresh. With an empty list, it changes nothing, and only proves the tool's rights.
 * leader: a connection of the leader port. */
void first_users_store(struct remote *leader, struct bytes saved, uint64_t made_ms);

#endif
