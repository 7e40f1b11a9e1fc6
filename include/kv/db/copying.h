/* Writes a key again: with another name, or in another database. */
#ifndef KV_DB_COPYING_H
#define KV_DB_COPYING_H

#include "kv/client/command.h"
#include "kv/data/parts.h"

/* Appends a record to `copy`, to be written later. Its bytes may belong to the store. */
void copying_add(struct buffer *copy, const struct record *rec);

/* Appends a key as clients see it: one record, but a key with parts has one without a value, which ends what is there,
 * and then its parts. */
void copying_add_key(struct buffer *copy, struct store *s, const struct record *rec);

/* Takes the next record of a copy. Its bytes are borrowed. False at the end. */
bool copying_next(struct bytes *copy, struct record *rec);

/* Where a key goes. */
struct destination {
    struct bytes key;
    uint8_t database;
    bool moves; /* deletes the key that was copied */
    bool says_ok; /* the reply is OK, not 1 */
};

/* Copies words[1], and replies: 1, OK, or an error. Does not check --max-memory. rec: just found. */
void command_copy_key(struct command_call *call, const struct record *rec,
                      const struct destination *to);

#endif
