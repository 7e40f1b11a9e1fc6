/* Changes the string in words[1] in place. Usually it writes only the pieces that change: piece.h.
 *
 * A command calls change_open(), change_plan() for each range that it may write, change_begin(), change_write() for
 * each range that it does write, and change_end(). If one of them returns false, it has replied with an error.
 * The command always calls change_close(). */
#ifndef KV_DB_STRING_PATCH_H
#define KV_DB_STRING_PATCH_H

#include "kv/db/string.h"

struct change {
    struct command_call *call;
    struct record key; /* as it was last found */
    struct string_view string;
    uint64_t size; /* of the string after the change */
    uint64_t pieces; /* how many the planned ranges touch */
    uint64_t life; /* `since` of the string; 0 = it has not begun yet */
    uint64_t added_bytes; /* memory that these pieces need; only with --max-memory */
    struct buffer undo; /* if there are several pieces: those that were replaced so far */
    bool
        replaces; /* the caller sets it before change_begin(): write the whole value, however long it is */
    bool torn; /* memory has run out, and it was too short even to restore these */
    bool whole; /* the change is made in string.copy, which replaces the value */
    bool stale; /* a write has made `key` and `string` invalid, except string.size */
    bool changed;
};

bool change_open(struct command_call *call, struct change *c);
void change_close(struct change *c);

/* Notes a range that may be written. The string grows to its end in any case. */
void change_plan(struct change *c, uint64_t offset, uint64_t size);

/* Checks the plan against --max-value and --max-memory. */
bool change_begin(struct change *c);

/* Like string_read(), with what was written so far. */
bool change_read(struct change *c, uint64_t offset, size_t size, uint8_t *to);

/* bytes: must not point into the store. */
bool change_write(struct change *c, uint64_t offset, struct bytes bytes);

/* event: the keyspace event, if the string has changed. */
bool change_end(struct change *c, const char *event);

/* Replies with the error that change_read(), change_write() and change_end() give. */
void change_refuse(const struct change *c);

/* All steps between change_open() and change_close(), for one range. */
bool change_range(struct change *c, uint64_t offset, struct bytes bytes, const char *event);

#endif
