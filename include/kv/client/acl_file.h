/* Users as Redis' configuration describes them: in an ACL file, or in `user` lines.
 *
 *     # a comment
 *     user default off
 *     user app on >password ~app:* &app:* +@all -@dangerous */
#ifndef KV_CLIENT_ACL_FILE_H
#define KV_CLIENT_ACL_FILE_H

#include "kv/client/users.h"

/* The ACL file of a running node. The server sets it before the first session. */
struct acl_file {
    const char *path; /* borrowed; NULL = there is none */
    bool all_channels; /* acl-pubsub-default allchannels */
    /* Reads the file, and replaces the users. Returns false and an error, with nothing changed. */
    bool (*load)(void *owner, char error[ACCESS_ERROR_BYTES]);
    /* Keeps replaced_users.names for the next start. names: borrowed. NULL = the node keeps nothing. */
    void (*keep_replaced)(void *owner, struct bytes names);
    void *owner;
};

/* Adds users to users->of_files. After an error, the caller must close `users`. All pointers are borrowed. */
struct acl_reader {
    struct users *users;
    struct allocator *allocator;
    const struct command_index *commands;
    bool all_channels; /* as above */
    char error[ACCESS_ERROR_BYTES]; /* out; it shows no password */
};

/* Reads the text of an ACL file, which may be empty. Returns false and an error that names the line. */
bool acl_read_file(struct acl_reader *r, struct bytes text);

/* Reads the words of a `user` line that follow the name. Returns false and an error. */
bool acl_read_user(struct acl_reader *r, struct bytes name, const struct bytes *rules,
                   size_t count);

/* How far the rules of "default" protect a node from clients that do not log in. */
enum acl_protection {
    ACL_OPEN, /* such a client may do everything */
    ACL_LIMITED, /* it may run some commands */
    ACL_PROTECTED /* it may run only those that need no login */
};

/* standard: the user "default"; NULL = no rules describe it. */
enum acl_protection acl_protection_of(const struct user *standard,
                                      const struct command_index *commands);

#endif
