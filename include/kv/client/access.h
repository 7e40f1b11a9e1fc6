/* Users: who may run which commands on which keys. docs/guide/security.md explains both files.
 *
 * The password file contains the password of the user "default", who may do everything. Peers prove
 * to each other that they know it, too. The client password file adds a password of "default" that
 * peers never use, and that may therefore be short. The users file adds users with fewer rights. */
#ifndef KV_CLIENT_ACCESS_H
#define KV_CLIENT_ACCESS_H

#include "kv/base/buffer.h"
#include "kv/base/moment.h"

/* What a command needs. Each of monitor, read, write and admin includes the classes before it. A
 * row of the command table without a class needs ACCESS_ADMIN. */
enum access_class {
    ACCESS_ADMIN,
    ACCESS_ANYBODY, /* before the login, too */
    ACCESS_MONITOR, /* sees no keys */
    ACCESS_READ,
    ACCESS_WRITE
};

#define ACCESS_PASSWORDS_MAX      2u /* lines of the password file */
#define ACCESS_DIGESTS_MAX        (2 * ACCESS_PASSWORDS_MAX) /* with the client password file */
#define ACCESS_PASSWORD_BYTES_MIN 16u
#define ACCESS_PASSWORD_BYTES_MAX 512u
#define ACCESS_FILE_BYTES_MAX     (1u << 20)
#define ACCESS_ERROR_BYTES        200u
#define ACCESS_DIGEST_BYTES       32u /* SHA-256 */

/* Limits of a command before the login, as in Redis. */
#define ACCESS_STRANGER_WORDS 10u
#define ACCESS_STRANGER_BYTES (16u << 10)

/* A wrong password delays the reply; after so many, the connection ends. */
#define ACCESS_WRONG_DELAY_MS   1000u
#define ACCESS_WRONG_LOGINS_MAX 5u

struct clients;
struct command_call;
struct session;

/* The lines of the password file. */
struct passwords {
    struct bytes list[ACCESS_PASSWORDS_MAX]; /* borrowed from the text */
    uint32_t count; /* 0 = no password is needed */
    bool none; /* the line "none": connections without a password are accepted, too */
    bool none_first; /* it is the first line: peers are dialled without a password */
};

struct user {
    struct bytes name;
    enum access_class may;
    bool unlimited; /* may run every command on every key */
    uint8_t digests[ACCESS_DIGESTS_MAX][ACCESS_DIGEST_BYTES]; /* any of these passwords is right */
    uint32_t digest_count;
    const struct bytes *prefixes; /* of the keys that the user may access */
    size_t prefix_count; /* 0 = every key */
};

/* Begins zeroed: then every connection belongs to the user "default". */
struct users {
    struct user standard; /* "default" */
    bool closed; /* connections have to log in */
    struct buffer text; /* of the users file; the names and prefixes point into it */
    struct buffer list; /* struct user */
    struct buffer prefixes; /* struct bytes */
};

/* Reads the text of a password file: one or two lines, each a password or "none". An empty text is
 * valid: no password is needed. Returns false and an error that says what is wrong. */
bool passwords_read(struct passwords *p, struct bytes text, char error[ACCESS_ERROR_BYTES]);

/* The same for a client password file. Its passwords may be short, and "none" is an error. */
bool passwords_read_clients(struct passwords *p, struct bytes text, char error[ACCESS_ERROR_BYTES]);

/* Creates the users from the passwords and the text of a users file, which is copied. Returns false
 * and an error; u must be closed even then. */
bool users_read(struct users *u, struct allocator *allocator, const struct passwords *passwords,
                struct bytes text, char error[ACCESS_ERROR_BYTES]);
void users_close(struct users *u);

/* Lets "default" log in with these passwords, too. May be called once, after users_read(). */
void users_add_passwords(struct users *u, const struct passwords *passwords);

/* The users of the users file. */
static inline const struct user *users_list(const struct users *u)
{
    return (const struct user *)(const void *)buffer_bytes(&u->list).data;
}
static inline size_t users_count(const struct users *u)
{
    return buffer_size(&u->list) / sizeof(struct user);
}

/* NULL if there is no such user. */
const struct user *users_find(const struct users *u, struct bytes name);

/* Returns the user with this name and password, or NULL. Takes the same time for unknown names. found:
 * out, the index of the password; NULL = not wanted. */
const struct user *users_check(const struct users *u, struct bytes name, struct bytes password,
                               uint32_t *found);

/* Replaces the users, and takes `users`. Each session continues as the user of the same name if the
 * password that it had used is still valid. Otherwise it is closed. */
void access_replace(struct clients *clients, struct users *users);

/* Sets the session's user to the one before any login. */
void access_log_out(struct session *s);

/* Logs the session in, or replies with an error and returns false. Then nothing has changed. */
bool access_log_in(struct command_call *call, struct bytes name, struct bytes password);

/* Why a user may not run a call. */
enum access_refusal {
    ACCESS_GRANTED,
    ACCESS_REFUSES_STRANGER, /* not logged in */
    ACCESS_REFUSES_COMMAND,
    ACCESS_REFUSES_KEY
};

/* Checks whether the session's user may run the call, which must be well-formed. */
enum access_refusal access_refusal(const struct command_call *call);

/* Returns Redis' words for a refusal, which may be in `text`. */
#define ACCESS_REFUSAL_BYTES 256u
const char *access_refusal_text(const struct command_call *call, enum access_refusal refusal,
                                char text[ACCESS_REFUSAL_BYTES]);

/* The same, but replies with an error and returns false. */
bool access_check(struct command_call *call);

/* True if the user may access the key. */
bool access_has_key(const struct user *u, struct bytes key);

/* True if the user may see every key, such as those in the slow log. */
bool access_sees_keys(const struct user *u);

#endif
