/* Turns one value in the format of Redis and Valkey into records. The bytes may come from anybody. */
#ifndef KV_RDB_READ_VALUE_H
#define KV_RDB_READ_VALUE_H

#include "kv/base/allocator.h"
#include "kv/data/record.h"

/* Takes the records of a value.
 *
 * A string is one record of the kind RECORD_KEY. Any other value is a record for each part. Only
 * `kind`, `part`, `value` and the `expires_ms` of a field are set; their bytes are borrowed during the call. They are valid for
 * the kind, and fit into a record. The items of a list come from left to right, and have no
 * position yet. Other parts have no order, and a name can occur twice.
 *
 * The records of a stream can be far larger than its bytes, because entries share field names. So
 * take() must count what it keeps. It returns 0, or a negative error that ends the reading. */
struct rdb_sink {
    int (*take)(void *context, struct record *rec);
    void *context;
    /* Gets the size of a compressed string before it is unpacked, and returns like take(). NULL = any size.
     * is_packed: it holds several elements. */
    int (*admit)(void *context, uint64_t size, bool is_packed);
};

/* Returns true if a reply of DUMP ends with the right checksum. Any version is accepted. */
bool rdb_payload_is_intact(struct bytes payload);

/* Reads a reply of DUMP, without verifying its checksum. The sink can get records before an error is
 * found: to change nothing then, collect them, or read the payload twice.
 *
 * why      out: for -ENOTSUP and -E2BIG, a constant text such as "a value of a module"
 * Returns  0 after at least one record;
 *          -EBADMSG if the bytes are malformed, of an unknown type, or an empty collection;
 *          -ENOTSUP if simple-kv lacks the type;
 *          -E2BIG if a part does not fit into a record;
 *          -ENOMEM, or the error of the sink.
 * Memory   a multiple of payload.size, because LZF unpacks to at most 88 times its size. All of it
 *          is freed before the function returns. */
int rdb_read_payload(struct bytes payload, struct allocator *allocator, const struct rdb_sink *sink,
                     const char **why);

#endif
