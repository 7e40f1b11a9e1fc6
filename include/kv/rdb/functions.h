/* Libraries of functions in the format of Redis 7.0 and later. Each is the byte 245, and its code as a string.
 * A reply of FUNCTION DUMP has any number of them, the version (2 bytes), and a checksum (8). */
#ifndef KV_RDB_FUNCTIONS_H
#define KV_RDB_FUNCTIONS_H

#include "kv/base/buffer.h"

/* The size of a reply without libraries. */
#define RDB_NO_LIBRARIES_BYTES 10

struct store;

/* Append one library, or all of a store. In a dump.rdb, they can stand wherever a key can. */
void rdb_write_library(struct buffer *out, struct bytes code);
void rdb_write_libraries(struct buffer *out, const struct store *s);

/* Appends the reply of FUNCTION DUMP. out: empty. */
void rdb_dump_libraries(struct buffer *out, const struct store *s);

struct rdb_libraries_size {
    uint64_t longest_bytes, all_bytes; /* of the codes */
};

/* Checks such a reply, and measures it. Allocates nothing: the codes can be 88 times as large as the reply. Returns NULL,
 * or a constant text that says what is wrong. */
const char *rdb_measure_libraries(struct bytes payload, struct rdb_libraries_size *size);

/* Adds the codes to a list of data/libraries.h. payload: has passed rdb_measure_libraries(). Returns the same. */
const char *rdb_read_libraries(struct bytes payload, struct buffer *list);

#endif
