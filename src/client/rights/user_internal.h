/* The parts of a user that only this folder knows. */
#ifndef KV_CLIENT_RIGHTS_USER_INTERNAL_H
#define KV_CLIENT_RIGHTS_USER_INTERNAL_H

#include "selector.h"

static inline struct selector *user_selector(const struct user *u, size_t index)
{
    return (struct selector *)(void *)u->selectors.data + index;
}

/* Appends a selector without commands and keys. Returns it, or NULL if out of memory. */
struct selector *user_add_selector(struct user *u);

/* Frees all selectors but the first `count`. */
void user_keep_selectors(struct user *u, size_t count);

/* Adds a word to u->lines. */
void user_note_word(struct user *u, struct bytes word);

/* Sets the fields of a user that follow from its selectors. Call it after changing one. */
void user_summarize(struct user *u);

static inline const uint8_t *user_digest(const struct user *u, size_t index)
{
    return u->digests.data + index * USER_DIGEST_BYTES;
}

/* Adds a password by its hash, unless the user has it. Returns false if out of memory. */
bool user_add_digest(struct user *u, const uint8_t digest[USER_DIGEST_BYTES]);

/* Returns the index of the password, or USER_NO_PASSWORD. Takes the same time for every digest. */
uint32_t user_find_digest(const struct user *u, const uint8_t digest[USER_DIGEST_BYTES]);

/* Reads 64 hexadecimal digits in any case. */
bool user_read_digest(struct bytes word, uint8_t digest[USER_DIGEST_BYTES]);

/* Walks over the users token-ID-app, at a cost that does not grow with the other users. after: NULL = the first. NULL at the end. */
const struct user *user_table_next_token_app(const struct user_table *t, const struct user *after);

/* Finds the user who has this name and password, also if it is off. "default" may be the cluster's user. A user with
 * "nopass" has no password. found: out, the index of the password. */
const struct user *users_find_by_digest(const struct users *u, struct bytes name,
                                        const uint8_t digest[USER_DIGEST_BYTES], uint32_t *found);

#endif
