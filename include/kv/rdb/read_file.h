/* Reads a dump.rdb of Redis or Valkey in one pass, and turns its keys into records. */
#ifndef KV_RDB_READ_FILE_H
#define KV_RDB_READ_FILE_H

#include "kv/rdb/read_value.h"

#define RDB_MAGIC_BYTES 9u

struct rdb_source {
    /* Returns how many bytes it has written to `at`, 0 at the end, or a negative error. */
    int64_t (*read)(void *context, uint8_t *at, size_t size);
    void *context;
};

struct rdb_key {
    struct bytes name; /* borrowed until the next key; at most RECORD_KEY_BYTES_MAX */
    uint64_t database;
    uint64_t expires_ms; /* 0 = never */
};

/* Each function gets the context of the sink. Those with a result return 0, or an error that ends the reading. */
struct rdb_visitor {
    /* A fact about the file, such as "ctime". */
    void (*fact)(void *context, struct bytes name, struct bytes value);
    /* The records that the sink gets next belong to this key. There may be none. */
    int (*key)(void *context, const struct rdb_key *key);
    struct rdb_sink sink;
    /* Something was left out, because simple-kv lacks it. key: NULL if it belongs to none. name: of the module or the
     * library of functions, or empty. */
    void (*lacks)(void *context, const struct rdb_key *key, const char *what, struct bytes name);
    /* Borrowed, and read anew for each key. Hash fields that have expired by then are left out. */
    const uint64_t *now_ms;
    /* Takes the record of a library of functions, without a stamp. NULL = they are skipped. */
    int (*library)(void *context, const struct record *rec);
};

struct rdb_outcome {
    uint64_t offset; /* how far the dump was read; bytes after its end do not count */
    const char
        *why; /* constant; NULL after success, and after an error of the source or the visitor */
    uint8_t type; /* of the last entry */
    bool is_at_end; /* all keys were read */
    bool has_tail; /* bytes follow the end */
};

/* Returns true if a file that begins with these bytes is a dump.rdb, of whichever version. */
bool rdb_is_file(struct bytes beginning);

/* The checksum comes last, so nothing that the visitor gets is certain before this function has returned 0.
 * Bytes after the checksum are ignored, unless they are commands or another dump.
 *
 * Returns  0; -EILSEQ if it is no dump.rdb; -EBADMSG if it is damaged; -ENOTSUP for an unknown type; -E2BIG;
 *          -EMSGSIZE if commands follow, as in an append-only file; -ENOMEM; or an error of source or visitor.
 * Memory   for the longest string, and for the pending entries of one group of a stream. */
int rdb_read_file(const struct rdb_source *source, const struct rdb_visitor *visitor,
                  struct allocator *allocator, struct rdb_outcome *outcome);

#endif
