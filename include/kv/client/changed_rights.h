/* Finds the users whose rules have had another effect since 0.6.0, so that a starting node can warn of them. */
#ifndef KV_CLIENT_CHANGED_RIGHTS_H
#define KV_CLIENT_CHANGED_RIGHTS_H

#include "kv/client/user.h"

/* Both return the index of the first selector that needs another rule, or SIZE_MAX if there is none. */

/* The user may list or change users, but lacks some keys. "-@admin" forbids that. */
size_t changed_rights_gained_acl(const struct user *u, const struct command_index *commands);

/* Only a rule against SYNC or PSYNC keeps the user from BACKUP. "+backup" allows it. */
size_t changed_rights_lost_backup(const struct user *u, const struct command_index *commands);

#endif
