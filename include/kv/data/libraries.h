/* Libraries of functions, as data. The folder `script` compiles and runs them.
 *
 * A library is the cluster record "library:NAME". Its value is the code, which begins with the line "#!lua name=NAME".
 * A deleted library has no code. */
#ifndef KV_DATA_LIBRARIES_H
#define KV_DATA_LIBRARIES_H

#include "kv/base/buffer.h"
#include "kv/data/cluster_records.h"

#define LIBRARY_PREFIX         "library:"
#define LIBRARY_NAME_BYTES_MAX 1024u
#define LIBRARY_NAME_RULE                                                                          \
    "Library names can only contain letters, numbers, or underscores(_) and must be at least one " \
    "character long"

/* A library that is in no store yet. */
struct library {
    struct record record; /* without a stamp; points to `part` and to the code */
    char part[sizeof LIBRARY_PREFIX + LIBRARY_NAME_BYTES_MAX]; /* ends with a NUL */
    char error[200]; /* in Redis' words */
};

/* Reads the first line of the code. code: borrowed. Returns false after setting l->error. */
bool library_read(struct library *l, struct bytes code);

/* True for a valid name of a library or a function. */
bool library_name_is_valid(struct bytes name);

/* True for the record of a library, also of a deleted one. */
bool record_is_library(const struct record *rec);
/* True for that of a library with code. */
bool library_is_live(const struct record *rec);

static inline struct bytes library_name(const struct record *rec)
{
    return bytes_after(rec->part, strlen(LIBRARY_PREFIX));
}

/* These three skip deleted libraries. *rec points into the store until the next change of a cluster record. */
bool libraries_find(const struct store *s, struct bytes name, struct record *rec);
size_t libraries_count(const struct store *s);
/* Replaces *rec by the next newer library. Begin with a zeroed record. */
bool libraries_next(const struct store *s, struct record *rec);

/* Deletes one library, or all. rec: from the store. Return the result of replica_write(). */
[[nodiscard]] int libraries_delete(struct replica *r, struct moment now, const struct record *rec);
[[nodiscard]] int libraries_flush(struct replica *r, struct moment now);

/* A list of codes has for each its size (8 bytes) and its bytes. */
static inline void library_list_add(struct buffer *list, struct bytes code)
{
    uint64_t size = code.size;
    buffer_append(list, bytes_of(&size, sizeof size));
    buffer_append(list, code);
}

/* list: not empty. */
static inline struct bytes library_list_take(struct bytes *list)
{
    struct bytes code = bytes_of(list->data + sizeof(uint64_t), get_u64(list->data));
    *list = bytes_after(*list, sizeof(uint64_t) + code.size);
    return code;
}

#endif
