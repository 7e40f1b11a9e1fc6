/* What clients see of one key in a store, and the words for it. Names and values are quoted, escaped and cut. */
#ifndef KV_TOOLS_LOG_SIGHT_H
#define KV_TOOLS_LOG_SIGHT_H

#include "kv/data/piece.h"
#include "kv/data/store.h"
#include "kv/data/type.h"

/* The texts are borrowed. */
struct viewer {
    struct store *store;
    struct bytes key;
    uint8_t database;
    uint64_t now_ms; /* at which clients look */
};

struct key_sight {
    const struct type *type; /* NULL = the key does not exist */
    uint64_t expires_ms;
    uint64_t size; /* the bytes of a string, or the elements of a collection */
    uint64_t digest; /* of a string, but not of its pieces */
};

/* An element, a piece of a string, or another part. */
struct part_sight {
    bool exists;
    uint64_t deadline_ms;
    uint64_t digest;
    size_t size;
    uint8_t head[PIECE_BYTES]; /* the beginning of its value */
};

struct key_sight sight_of_key(const struct viewer *v);

/* of: only its kind and its name are used. */
void sight_of_part(const struct viewer *v, const struct record *of, struct part_sight *seen);

/* The functions below append to `out`. */

/* The whole string, or the text of the element that `of` names; nothing if there is none. out: empty. */
void sight_copy_text(const struct viewer *v, const struct record *of, struct buffer *out);

/* Where two such texts differ, if they look alike once they are cut. */
void sight_describe_difference(const char *lead, struct bytes before, struct bytes after,
                               struct buffer *out);

/* Call it after showing an element. An element that replaces nothing is compared with the last one that was cut.
 * text: its name, or an item's value. last_cut: begins empty, and gets a copy of the text if that was cut. */
void sight_describe_likeness(uint8_t kind, struct bytes text, struct buffer *last_cut,
                             struct buffer *out);

/* The whole key, which exists: a string's value, or the type and the first elements. */
void sight_describe(const struct viewer *v, struct buffer *last_cut, struct buffer *out);

/* Such as "3 fields". */
void sight_describe_size(const struct key_sight *seen, struct buffer *out);

/* The bytes in which two states of a piece differ. */
void sight_describe_piece(const struct record *of, const struct part_sight *before,
                          const struct part_sight *after, struct buffer *out);

/* The part that `of` names. Of a part that is gone, only what identifies it. */
void sight_describe_part(const struct record *of, const struct part_sight *seen, bool is_gone,
                         struct buffer *out);

/* The names of the fields that have this deadline; nothing if the hash is too large to search. */
void sight_describe_due(const struct viewer *v, uint64_t deadline_ms, struct buffer *last_cut,
                        struct buffer *out);

#endif
