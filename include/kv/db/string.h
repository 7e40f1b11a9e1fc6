/* Strings: also numbers, bitmaps and HyperLogLogs. The store keeps a string in one of several forms, and these functions
 * read and write all of them. string_patch.h changes a range of a string.
 *
 * A function that takes a `struct db_key` replies with WRONGTYPE if the key holds something else. */
#ifndef KV_DB_STRING_H
#define KV_DB_STRING_H

#include "kv/data/parts.h"
#include "kv/db/key.h"

/* --- whole strings --------------------------------------------------------------------------- */

/* Replies with the string, that the key is missing, or with an error. */
void db_string_reply(struct command_call *call, const struct db_key *key);

/* The same as the last step of a command, and not in a list: sends a long string without copying it. */
void db_string_send(struct command_call *call, const struct db_key *key);

/* Copies the string, so that it outlives a write, or replies with an error. The caller always closes the copy. */
bool db_string_copy(struct command_call *call, const struct db_key *key, struct buffer *copy);

/* Returns the string of a key that db_find() has just found. Never replies. copy: has the string if the store keeps it in
 * another form, and has failed if out of memory. The caller closes it. */
struct bytes db_string_peek(struct command_call *call, const struct db_key *key,
                            struct buffer *copy);

/* Returns 1 if the key has this value, 0 if it has another one or is missing, or -1 after replying with an error. */
int db_string_equals(struct command_call *call, const struct db_key *key, struct bytes value);

/* Replaces a key of any type by a string, or replies with an error. value: must not point into the store.
 * expires_ms: Unix ms, 0 = never. If that has passed, deletes the key. */
bool db_string_write(struct command_call *call, struct bytes name, struct bytes value,
                     uint64_t expires_ms);

/* The two steps of db_string_write(), for a command that checks the limits before it has its values, or before it
 * writes the first one. db_string_put() does not reply: it returns 0, or -ENOMEM with nothing changed. */
bool db_string_admits(struct command_call *call, struct bytes name, uint64_t value_bytes,
                      uint64_t expires_ms);
int db_string_put(struct command_call *call, struct bytes name, struct bytes value,
                  uint64_t expires_ms);

/* Adds to the integer in a key, or replies with an error. A missing key counts as 0. Increments on several nodes add up. */
bool db_string_add(struct command_call *call, struct bytes name, int64_t delta, int64_t *sum);

/* --- ranges of a string ---------------------------------------------------------------------- */

/* Valid until the next write. */
struct db_string {
    uint64_t size;
    struct {
        struct bytes base; /* what the pieces overlay */
        struct parts pieces; /* counted */
        uint64_t found_end; /* of the piece that was last looked for; 0 = none was */
        struct part found; /* all zeros = it is missing */
        struct buffer copy; /* if it is not empty, it has `base` */
    } inside; /* only for src/db */
};

/* Opens a string, or replies with an error. A missing key has an empty one. After an error, it need not be closed. */
bool db_string_open(struct command_call *call, const struct db_key *key, struct db_string *s);
void db_string_close(struct db_string *s);

/* Copies bytes of the string. Those after its end are 0. */
void db_string_read(struct db_string *s, uint64_t offset, size_t size, uint8_t *to);

/* Returns all bytes in one block, which is valid while the string is open. False, without a reply, if out of memory. */
bool db_string_whole(struct db_string *s, struct bytes *whole);

/* Replies with a range of the string, which must have all of it. */
void db_string_reply_range(struct command_call *call, struct db_string *s, uint64_t offset,
                           size_t size);

struct db_span {
    uint64_t offset;
    struct bytes bytes; /* not empty. data NULL = so many zeros */
};

#define DB_STRING_PIECES_AHEAD 64u

/* A walk over a range, without a copy. Its fields are only for src/db. */
struct db_string_walk {
    const struct db_string *string;
    uint64_t at, end;
    struct parts_walk pieces; /* after those in `ahead`; parts NULL = the range has no more */
    size_t next, count; /* in `ahead` */
    struct parts_piece ahead[DB_STRING_PIECES_AHEAD];
};

/* Begins a walk from `offset` to before `end`. Bytes after the end of the string are 0. */
void db_string_walk(struct db_string *s, uint64_t offset, uint64_t end, struct db_string_walk *w);

/* False at the end. */
bool db_string_next(struct db_string_walk *w, struct db_span *span);

/* --- HyperLogLogs: each function replies with an error if a key holds another string ---------- */

/* Creates the key if it is missing. Returns 1 if it has changed, 0 if not, or -1 after an error. */
int db_hll_add(struct command_call *call, struct bytes name, const struct bytes *elements,
               size_t count);

/* Estimates how many different elements the keys have together. */
bool db_hll_count(struct command_call *call, const struct bytes *names, size_t count,
                  int64_t *estimate);

/* Adds the elements of the other keys to names[0], which is created if it is missing. */
bool db_hll_merge(struct command_call *call, const struct bytes *names, size_t count);

#endif
