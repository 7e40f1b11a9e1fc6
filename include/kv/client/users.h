/* The users of a node. docs/guide/security.md explains the files.
 *
 * The password file contains the cluster password. Peers prove to each other that they know it. It logs in under the
 * name "default", but always with all rights. The client password file adds passwords of the user "default", which peers
 * never use, and which may therefore be short. All other users come from files, or are stored in the cluster. */
#ifndef KV_CLIENT_USERS_H
#define KV_CLIENT_USERS_H

#include "kv/client/user.h"

#define ACCESS_PASSWORDS_MAX      2u /* lines of the password file */
#define ACCESS_PASSWORD_BYTES_MIN 16u
#define ACCESS_PASSWORD_BYTES_MAX 512u
#define ACCESS_FILE_BYTES_MAX     (1u << 20)
#define ACCESS_ERROR_BYTES        200u

/* --- the password files ----------------------------------------------------------------------- */

/* The lines of the password file. */
struct passwords {
    struct bytes list[ACCESS_PASSWORDS_MAX]; /* borrowed from the text */
    uint32_t count; /* 0 = no password is needed */
    bool none; /* the line "none": connections without a password are accepted, too */
    bool none_first; /* it is the first line: peers are dialled without a password */
};

/* Reads the text of a password file: one or two lines, each a password or "none". An empty text is
 * valid: no password is needed. Returns false and an error that says what is wrong. */
bool passwords_read(struct passwords *p, struct bytes text, char error[ACCESS_ERROR_BYTES]);

/* The same for a client password file. Its passwords may be short, and "none" is an error. */
bool passwords_read_clients(struct passwords *p, struct bytes text, char error[ACCESS_ERROR_BYTES]);

/* --- a table of users, by name ---------------------------------------------------------------- */

/* Begins zeroed. It owns its users. */
struct user_table {
    struct user *oldest, *newest; /* walk: for (u = t->oldest; u != NULL; u = u->newer) */
    size_t count;
    struct allocator *allocator; /* that of its users */
    struct user **buckets;
    size_t bucket_count; /* 0, or a power of two */
};

/* Frees the users. The table is then empty and can be used again. */
void user_table_close(struct user_table *t);

/* NULL if there is no such user. */
struct user *user_table_find(const struct user_table *t, struct bytes name);

/* Takes the user, also on error. The table must not have its name. Returns false if out of memory. */
bool user_table_add(struct user_table *t, struct user *u);

/* Returns the user to the caller, who must free it. */
void user_table_remove(struct user_table *t, struct user *u);

/* --- all users -------------------------------------------------------------------------------- */

/* Begins zeroed. To build one: add users to `of_files`, with users_read_file() or user_table_add(); call users_finish();
 * pass it to access_replace(). After an error, call users_close() instead: nothing else has changed. */
struct users {
    struct user_table of_files; /* after users_finish(), with "default" */
    struct user_table
        stored; /* a user of the files hides the one of its name here, unless it yields */
    struct user
        *standard; /* "default". If it yields to a user that is absent, that of `of_files`. */
    struct user *cluster; /* owned: who logs in with the cluster password. No list shows it. */
    bool closed; /* connections have to log in */
    bool closed_by_files; /* they would without stored users, too. No command changes this. */
};

void users_close(struct users *u);

struct users_file_notes {
    char error[ACCESS_ERROR_BYTES]; /* names the line */
    char warning
        [2 * ACCESS_ERROR_BYTES]; /* empty, or about the first prefix that looks like a pattern */
};

/* Translates a users file into users of `of_files`. Returns false and an error. */
bool users_read_file(struct users *u, struct allocator *allocator,
                     const struct command_index *commands, struct bytes text,
                     struct users_file_notes *notes);

/* Adds "default" with all rights, unless rules have described it, and the passwords of both password files.
 * Connections need no login if the rules of "default" say "on" and "nopass"; without such rules, if `cluster` asks for no
 * password. Returns false if out of memory. */
bool users_finish(struct users *u, struct allocator *allocator, const struct passwords *cluster,
                  const struct passwords *clients);

/* Renews `standard` and `closed`. Call it after a change of the stored users, or of user.yields. */
void users_settle(struct users *u);

/* NULL if there is no such user. Never returns `cluster`. */
const struct user *users_find(const struct users *u, struct bytes name);

/* Walks over all users that users_find() finds: those of the files first. after: NULL = the first. NULL at the end. */
const struct user *users_next(const struct users *u, const struct user *after);

/* The index of a password, for a login that has needed none. */
#define USER_NO_PASSWORD UINT32_MAX

/* Returns the user with this name and password if it is on, or NULL. Hashes the password for unknown names, too.
 * found: out, the index of the password; NULL = not wanted. */
const struct user *users_check(const struct users *u, struct bytes name, struct bytes password,
                               uint32_t *found);

#endif
