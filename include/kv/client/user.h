/* A user, as Redis' ACL rules describe it: flags, password hashes and selectors. A selector is a set of commands, key
 * patterns and channel patterns. One selector must grant a whole call. This is the only model of rights.
 *
 * Rules change a user only before it joins a table (users.h). To change it later, replace it by a changed copy. */
#ifndef KV_CLIENT_USER_H
#define KV_CLIENT_USER_H

#include "kv/base/buffer.h"

#define USER_DEFAULT      "default"
#define USER_DIGEST_BYTES 32u /* SHA-256 */
#define USER_ERROR_BYTES  320u
#define USER_NO_LINES     1u /* user.lines of a user that no word has described */

struct command;
struct command_index;

/* The least class of the users file that may run a command. Each of monitor, read, write and admin includes the classes
 * before it. A row of the command table without a class needs ACCESS_ADMIN. */
enum access_class {
    ACCESS_ADMIN,
    ACCESS_ANYBODY, /* before the login, too, and whatever the rules say */
    ACCESS_MONITOR, /* sees no keys */
    ACCESS_READ,
    ACCESS_WRITE
};

/* Returns the word of the users file. */
const char *access_class_name(enum access_class c);
bool access_class_includes(enum access_class has, enum access_class needed);

enum user_source {
    USER_BUILT_IN, /* "default", unless rules describe it */
    USER_OF_USERS_FILE,
    USER_OF_ACL_FILE, /* or of a `user` line */
    USER_STORED /* in the cluster, by ACL SETUSER */
};

struct user {
    bool unlimited; /* may run every command on every key and channel */
    bool may_write; /* may run some command that writes */
    bool is_on; /* may log in */
    bool nopass; /* any password is right */
    bool skips_sanitizing; /* skip-sanitize-payload: only shown, because RESTORE always checks */
    bool begins_with_all_channels; /* see user_begin_with_all_channels() */
    bool yields; /* a user of the files: the stored one of its name counts instead */
    bool outlives_files; /* a stored user: see user_reports.h */
    /* A hash of the words that have described the user. Disks keep it, so no later version may compute another one. */
    uint64_t lines;
    uint64_t replaces; /* a stored user: as in stored_lines.h */
    enum user_source source;
    enum access_class file_class; /* USER_OF_USERS_FILE: for the texts of errors */
    struct bytes name; /* in the user's own memory */
    struct buffer digests; /* of the passwords, USER_DIGEST_BYTES each, the oldest first */
    struct buffer selectors; /* the first has the rules outside parentheses */
    struct user *next; /* in its bucket of a table */
    struct user *older, *newer; /* in its table */
};

/* --- rules ------------------------------------------------------------------------------------ */

/* Returns a user that is off and may do nothing, or NULL if out of memory. name: copied; any bytes. */
struct user *user_new(struct allocator *allocator, struct bytes name, enum user_source source);

/* For "acl-pubsub-default allchannels": gives a new user all channels, and so will "reset" and each new selector. */
void user_begin_with_all_channels(struct user *u);

/* Returns NULL if out of memory. */
struct user *user_copy(const struct user *u);

/* u: may be NULL. */
void user_free(struct user *u);

/* True if Redis accepts the name: it has no blanks or NUL bytes. */
bool user_name_is_valid(struct bytes name);

/* Why rules were refused. */
struct rule_error {
    const char *reason; /* in Redis' words, such as "Syntax error"; static */
    /* The rule, shortened. What may be a password is left out: ">secret" becomes ">...". */
    char rule[80];
    size_t index; /* of its first word among the rules */
    bool
        may_be_password; /* it has no sign, as if a password had lost its ">": no log may show it */
    bool is_unmatched; /* `rule` begins a selector that no rule ends */
    bool is_out_of_memory;
};

/* Applies rules in their order, as ACL SETUSER gets them. A selector may be one rule, "(+get ~a)", or several, "(+get"
 * and "~a)". commands: any index of the command tables; they all number their rows alike. It is not kept.
 * Returns false and an error. The user is then partly changed, and must be freed. */
bool user_apply(struct user *u, const struct command_index *commands, const struct bytes *rules,
                size_t count, struct rule_error *error);

/* The same for rules between blanks: what follows "user NAME" in an ACL file. Quotes mean nothing, as in Redis. */
bool user_apply_line(struct user *u, const struct command_index *commands, struct bytes line,
                     struct rule_error *error);

/* Writes the error as ACL SETUSER words it, without "ERR ". Returns `text`. */
const char *rule_error_text(const struct rule_error *error, char text[USER_ERROR_BYTES]);

/* --- descriptions ----------------------------------------------------------------------------- */

/* Appends the rules, as ACL LIST shows them after "user NAME ". With user_apply_line(), they give the same user. */
void user_describe(const struct user *u, struct buffer *out);

/* The parts of ACL GETUSER. Returns the number of flags; the names are static. */
#define USER_FLAGS_MAX 3u
size_t user_flags(const struct user *u, const char *names[USER_FLAGS_MAX]);

static inline size_t user_password_count(const struct user *u)
{
    return buffer_size(&u->digests) / USER_DIGEST_BYTES;
}

/* Appends the hash of a password in hexadecimal digits. */
void user_describe_password(const struct user *u, size_t index, struct buffer *out);

/* At least 1. Selector 0 has the rules outside parentheses. */
size_t user_selector_count(const struct user *u);

enum selector_part { SELECTOR_COMMANDS, SELECTOR_KEYS, SELECTOR_CHANNELS };
void user_describe_part(const struct user *u, size_t selector, enum selector_part part,
                        struct buffer *out);

/* --- verdicts --------------------------------------------------------------------------------- */

/* If all selectors refuse, the last of these reasons counts, as in Redis. */
enum access_refusal {
    ACCESS_GRANTED,
    ACCESS_REFUSES_STRANGER, /* not logged in */
    ACCESS_REFUSES_COMMAND,
    ACCESS_REFUSES_KEY,
    ACCESS_REFUSES_CHANNEL,
    ACCESS_REFUSES_LOGIN /* only in struct denial */
};

struct verdict {
    enum access_refusal refusal;
    const struct command *row; /* of the command or subcommand */
    size_t
        word; /* position of the refused key or channel; 0 = none, or the command needs all keys */
};

/* Checks a call. It does not matter whether the user is on.
 *
 * u      NULL = not logged in
 * c      from command_find() and command_for_words()
 * words  the call, with the command's name. It may be malformed. */
struct verdict user_check(const struct user *u, const struct command *c, const struct bytes *words,
                          size_t count);

/* What a user may do with a key. Any pattern that matches lets the user know its name. */
enum key_right { KEY_KNOW = 0, KEY_READ = 1, KEY_WRITE = 2, KEY_READ_WRITE = 3 };

/* True if a pattern of any selector gives all these rights on the key. u: may be NULL, like below. */
bool user_has_key(const struct user *u, struct bytes key, unsigned rights);

/* True if a selector gives them on every key. */
bool user_has_all_keys(const struct user *u, unsigned rights);

/* True if `is` has a pattern for each of `was`. */
bool user_keeps_keys(const struct user *was, const struct user *is);

/* True if one selector allows both the call and reading every key. For SORT with BY or GET. */
bool user_reads_all_keys_with(const struct user *u, const struct command *c,
                              const struct bytes *words, size_t count);

enum channel_use {
    CHANNEL_BY_NAME, /* to publish, or a shard channel */
    CHANNEL_SUBSCRIPTION, /* every user may subscribe to the channels of a sentinel */
    CHANNEL_PATTERN /* PSUBSCRIBE: the rules must have this very pattern */
};

bool user_has_channel(const struct user *u, struct bytes name, enum channel_use use);

/* True if a selector allows the command or subcommand, at least with some keys. */
bool user_has_command(const struct user *u, const struct command *row);

#endif
