/* Stored users: those of ACL SETUSER. One record has all of them (data/acl_record.h), and each node keeps its users equal
 * to the newest record that is committed.
 *
 * The record has a line for each user, in the order of the names:
 *
 *     NAME BIRTH RULES\n
 *
 * RULES are those of user_describe(), with hashes for passwords. BIRTH is the version of the record that has created the
 * user, in decimal digits. A node can skip versions, and must still notice that a name was deleted and used again. */
#ifndef KV_CLIENT_STORED_USERS_H
#define KV_CLIENT_STORED_USERS_H

#include "kv/base/buffer.h"
#include "kv/data/oplog.h"

#define STORED_USERS_BYTES_MAX (1u << 20)

/* How long the reply to a change waits at most until the node that has forwarded it has the table. */
#define STORED_USERS_WAIT_MS 5000u

struct clients;
struct command_call;

struct stored_users {
    const uint64_t *changes; /* cluster_records_changes() */
    uint64_t seen; /* *changes when the users were made */
    const struct oplog *log; /* borrowed */
    struct buffer table; /* the value of the record from which the users were made */
    bool are_missing; /* memory has run out, so the node has no stored users for now */
};

/* A line of the table. All of it is borrowed. */
struct stored_line {
    struct bytes whole; /* with its \n */
    struct bytes name, birth, rules;
};

/* Takes the first line from a table. If the table is empty, so is the line. */
struct stored_line stored_users_take_line(struct bytes *table);

/* Finds a user's line. If there is none, `whole` is empty, and points to where the line belongs. */
struct stored_line stored_users_find_line(struct bytes table, struct bytes name);

/* For commands that promise to save the users. If no journal has them, replies with an error and returns true. */
bool stored_users_refuse_save(struct command_call *call);

/* The slow path of stored_users_follow(). */
void stored_users_update(struct clients *clients);

/* Brings the users up to date, which can close sessions. A joining node has no stored users: its disk may have deleted ones.
 * Call it after the store may have merged a record, before a command runs or a reply leaves. */
static inline void stored_users_follow(const struct stored_users *s, struct clients *clients)
{
    if (*s->changes != s->seen || s->are_missing || oplog_lacks_users(s->log))
        stored_users_update(clients);
}

#endif
