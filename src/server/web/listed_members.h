/* Notices that the members have changed since `init` or `join` has written the configuration. That matters to
 * a node that does not keep them in a --members-file. */
#ifndef KV_SERVER_WEB_LISTED_MEMBERS_H
#define KV_SERVER_WEB_LISTED_MEMBERS_H

#include "kv/server/loop.h"

/* True if the file lacks a voter, or lists a forgotten node. Then writes the command that corrects it. */
bool listed_members_are_outdated(const struct loop *l, char *command, size_t size);

#endif
