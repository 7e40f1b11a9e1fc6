/* Whether a stored line replaces the user of the same name in this node's files.
 *
 * A command's change holds on a node until the user's lines in that node's files change, as a CONFIG SET holds until the
 * option changes (peer/settings.h). So each node makes a *note* of the lines that it had when it got the change. Its notes
 * are the cluster record "acl-notes:NODE". They survive a restart, and its peers have them if it loses its disk:
 *
 *     NAME CHANGE LINES HOLDS\n      CHANGE is a hash of the stored line, LINES is user.lines, HOLDS is 1 or 0
 *
 * A user that the files lack stays absent: a line with `replaces` never creates one. */
#ifndef KV_CLIENT_REPLACED_USERS_H
#define KV_CLIENT_REPLACED_USERS_H

#include "kv/base/buffer.h"
#include "kv/base/moment.h"

struct clients;

struct replaced_users {
    struct buffer notes; /* the node's own; only valid if notes_are_due */
    bool notes_are_due; /* the record lacks them */
    /* Of the users that yield, each with a \n. Without a table, they cannot log in. The server keeps a copy for the next
     * start: acl_file.keep_replaced. */
    struct buffer names;
};

/* Sets user.yields for the users of the files, by clients->stored.table. The caller must then continue the sessions.
 * before: the table that the node had until now; the present one if it had none.
 * Returns false if memory has run out; the users are right all the same. */
bool replaced_users_decide(struct clients *clients, struct bytes before);

/* True if the notes of another node call for a new decision. */
bool replaced_users_are_outdated(const struct clients *clients);

/* Writes the notes if the store is free. Call it while notes_are_due. */
void replaced_users_write_notes(struct clients *clients, struct moment now);

/* True if some node has noted that a stored line replaces its user of this name. */
bool replaced_users_has_any_node(const struct clients *clients, struct bytes name);

#endif
