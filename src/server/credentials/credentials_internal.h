/* The parts of credentials.h. Only credentials.c uses all of them. */
#ifndef KV_SERVER_CREDENTIALS_CREDENTIALS_INTERNAL_H
#define KV_SERVER_CREDENTIALS_CREDENTIALS_INTERNAL_H

#include "credentials.h"

/* --- credentials_files.c --- */

/* docker-compose.yml names /dev/null for each file that there is not. */
bool credentials_is_null_device(const char *path);

/* Returns "" if there is no such file. */
const char *credentials_path(const struct options *o, enum credentials_file file);

/* Marks the file as invalid, and logs the reason. Returns false. */
[[gnu::format(printf, 3, 4)]] bool
credentials_refuse(struct credentials *c, enum credentials_file file, const char *format, ...);

/* Returns 0 or a negative errno. text: empty. */
int credentials_read_file(const char *path, struct buffer *text);

/* Reads the file of an option. text: empty. Returns false after credentials_refuse(). */
bool credentials_read_option(struct credentials *c, enum credentials_file file,
                             struct buffer *text);

/* Reads all files into `texts`, and notes which have changed. Returns false if one cannot be read. */
bool credentials_read_files(struct credentials *c, struct buffer texts[CREDENTIALS_FILES]);

/* Overwrites the text, and frees it. */
void credentials_close_text(struct buffer *text);

/* For the start: warns of pipes, and of secrets that every user of the machine can read. */
void credentials_warn_of_files(const struct credentials *c);

/* Logs which files have a new content. */
void credentials_log_changes(const struct credentials *c);

/* --- credentials_access.c --- */

/* If a file of passwords or users has changed, reads them all, and sets c->access_read. On success, takes their texts. */
void credentials_load_access(struct credentials *c, struct buffer texts[CREDENTIALS_FILES]);

/* Reads only the ACL file again, so that it also works while a thread uses the text of the password file. text: empty.
 * Returns false after credentials_refuse(). */
bool credentials_reread_acl(struct credentials *c, struct buffer *text);

/* See kv/server/contact.h. The node must exist. */
void credentials_write_contact(const struct credentials *c);

/* The same for a gateway that listens on this port. Returns the file, or -1. */
int credentials_write_gateway_contact(struct loop *l, uint16_t port);

void credentials_add_shard_port(int contact, uint16_t port);

/* True if the password of peers is c->unknown_password. */
bool credentials_have_unknown_password(const struct credentials *c);

/* --- credentials_installation.c --- */

/* Sets clients.installation_id, if the file has a valid one. The node must exist. */
void credentials_read_installation(const struct loop *l);

/* Sets c->rotation. Call it before reading the other files, which `init --rotate` writes first. */
void credentials_read_rotation(struct credentials *c);

/* Lets the node show c->rotation, if the passwords and the certificate are in effect. */
void credentials_show_rotation(const struct credentials *c);

/* --- credentials_keys.c --- */

/* Starts the thread. The new keys take effect when it has finished. */
void credentials_start_deriving(struct credentials *c);

/* Gives c->bus_keys to the bus. A node without a password needs no thread for that. */
void credentials_apply_bus_keys(const struct credentials *c);

/* --- credentials_exposure.c --- */

/* If other machines could use the node without a password, and no option allows it, logs an error and returns false. */
bool credentials_are_private(const struct credentials *c);

/* Notes in the data directory whether the node has a password. */
void credentials_note_password(const struct loop *l);

/* Keep and read replaced_users.names in the data directory. So a starting node refuses the replaced passwords before it has
 * loaded its stored users. owner: the credentials. */
void credentials_keep_replaced(void *owner, struct bytes names);
void credentials_read_replaced(const struct loop *l, struct buffer *names);

/* If the node had a password before, and no setting says that it is to have none, logs an error and returns true. */
bool credentials_have_lost_password(const struct credentials *c);

#endif
