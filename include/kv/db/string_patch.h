/* Changes ranges of a string in place. Nodes that change different ranges at once keep both changes.
 *
 * A command calls db_patch_open(), then db_patch_range() or db_patch_append(), and always db_patch_close(). If a
 * function returns false, it has replied with an error. */
#ifndef KV_DB_STRING_PATCH_H
#define KV_DB_STRING_PATCH_H

#include "kv/db/string.h"

struct db_patch {
    struct command_call *call;
    uint64_t size; /* of the string after the change. The fields below are only for src/db */
    struct db_key key; /* as it was last found */
    struct db_string string;
    uint64_t pieces; /* how many the planned ranges touch */
    uint64_t life; /* `since` of the string; 0 = it has not begun yet */
    uint64_t added_bytes; /* memory that these pieces need; only with --max-memory */
    struct buffer undo; /* if there are several pieces: those that were replaced so far */
    bool replaces; /* write the whole value, however long it is */
    bool torn; /* memory has run out, and it was too short even to restore these */
    bool whole; /* the change is made in the copy of `string`, which replaces the value */
    bool stale; /* a write has made `key` and `string` invalid, except string.size */
    bool changed;
};

bool db_patch_open(struct command_call *call, struct bytes name, struct db_patch *c);
void db_patch_close(struct db_patch *c);

/* Like db_string_read(), with what was written so far. */
bool db_patch_read(struct db_patch *c, uint64_t offset, size_t size, uint8_t *to);

/* Write one range, and send the keyspace event. bytes: must not point into the store. */
bool db_patch_range(struct db_patch *c, uint64_t offset, struct bytes bytes, const char *event);
bool db_patch_append(struct db_patch *c, struct bytes bytes, const char *event);

/* --- the steps of db_patch_range(), for several ranges ---------------------------------------- */

/* Notes a range that may be written. The string grows to its end in any case. */
void db_patch_plan(struct db_patch *c, uint64_t offset, uint64_t size);

/* Checks the plan against --max-value and --max-memory. */
bool db_patch_begin(struct db_patch *c);

bool db_patch_write(struct db_patch *c, uint64_t offset, struct bytes bytes);

/* event: is sent if the string has changed; NULL = none. */
bool db_patch_end(struct db_patch *c, const char *event);

/* Replies with the error that db_patch_read(), db_patch_write() and db_patch_end() give. */
void db_patch_refuse(const struct db_patch *c);

#endif
