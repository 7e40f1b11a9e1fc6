/* Reads the string of a key: the value of its own record, with the changes that its parts make (piece.h). */
#ifndef KV_DB_STRING_H
#define KV_DB_STRING_H

#include "kv/client/command.h"
#include "kv/data/parts.h"

/* Valid until the store changes. All zeros = an empty string. */
struct string_view {
    struct bytes base; /* what the pieces overlay */
    struct parts pieces; /* counted */
    uint64_t size;
    uint64_t
        found_end; /* string_piece() has last looked for the piece before this offset; 0 = for none */
    struct bytes found; /* … and has found this */
    struct buffer copy; /* if it is not empty, it has `base` */
};

/* Returns true if key->value is not the whole string. key: from the store. */
static inline bool string_has_parts(const struct record *key)
{
    return key->holds != RECORD_KEY && record_kinds[key->holds].apply != NULL;
}

/* Opens the string of a key that was just found, or replies with an error: the key holds something else, or memory has
 * run out. Copies no pieces. After an error, the view need not be closed. */
bool string_open(struct command_call *call, const struct record *key, struct string_view *s);
void string_close(struct string_view *s);

/* Returns the piece that has the byte at `offset`, or would have it. Empty if there is none. */
struct bytes string_piece(struct string_view *s, uint64_t offset);

/* Copies bytes of the string. Those after its end are 0. */
void string_read(struct string_view *s, uint64_t offset, size_t size, uint8_t *to);

/* Replies with a range of the string, which must have all of it. */
void string_reply(struct command_call *call, struct string_view *s, uint64_t offset, size_t size);

/* Replies with the whole string of a key that was just found, or with an error if out of memory. */
void string_reply_whole(struct command_call *call, const struct record *key);

/* Copies the whole string of a key that was just found, or replies with an error if out of memory. The caller always
 * closes the copy. */
bool string_copy_whole(struct command_call *call, const struct record *key, struct buffer *copy);

/* --- a walk over a range, without a copy ----------------------------------------------------- */

struct string_span {
    uint64_t offset;
    struct bytes bytes; /* not empty. data NULL = so many zeros */
};

struct string_walk {
    const struct string_view *string;
    uint64_t at, end;
    struct parts_walk pieces;
    struct string_span piece; /* the first one that ends after `at`; offset UINT64_MAX = none */
};

/* Walks from `offset` to before `end`. Bytes after the end of the string are 0. */
struct string_walk string_walk(struct string_view *s, uint64_t offset, uint64_t end);

/* False at the end. */
bool string_next(struct string_walk *w, struct string_span *span);

#endif
