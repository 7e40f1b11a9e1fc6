/* When a key expires. docs/internals/replication.md ("Expiry") has the rules and their reasons.
 *
 * A string has its expiry in its own record. A key with parts has it in a part of its own (RECORD_EXPIRY), so that
 * EXPIRE does not share the fate of an older life of the key. Without such a part, the expiry in the key's own record
 * counts. EXPIRE also gives a long string such a part, so that it need not write the value again. The value of the part:
 *
 *     offset  bytes
 *          0      8  expires_ms  0 = never; at most RECORD_EXPIRES_MAX
 *          8      8  begun       at most the record's stamp
 *        (16      8  the origin of the dependency)
 *        (24      8  its stamp)
 *
 * The dependency is an element that the writer had, and that other nodes may get only after the expiry. For a long
 * string, it can also be the first expiry part, which came with the value. A repeated expiry can name the record
 * that it repeats: peer/sync/orphans.h.
 */
#ifndef KV_DATA_EXPIRY_H
#define KV_DATA_EXPIRY_H

#include "kv/base/bytes.h"
#include "kv/data/stamp.h"

#define EXPIRY_VALUE_BYTES     16u
#define EXPIRY_DEPENDENT_BYTES 32u

/* Unless it renews a session, EXPIRE writes a string up to this size again. A part would keep its value in memory for
 * seconds after the expiry. */
#define EXPIRY_REWRITE_BYTES_MAX (128u << 10)

/* The expiry that counts for a key. All zeros = it has none. */
struct expiry {
    uint64_t expires_ms; /* Unix ms; 0 = never */
    uint64_t since, stamp, origin; /* of the record that has it */
    uint64_t begun; /* no element of the key that the writer knew had begun before this stamp */
    uint64_t dependency_origin, dependency_stamp; /* 0 = it has no dependency */
    bool is_part;
    bool is_hidden; /* the sweep has found the key expired */
    bool is_left_over; /* the key has neither a value nor an element */
};

/* Sets expires_ms, begun and the dependency from the value of the part. */
static inline void expiry_read(struct expiry *x, struct bytes value)
{
    x->expires_ms = get_u64(value.data);
    x->begun = get_u64(value.data + sizeof x->expires_ms);
    bool has_dependency = value.size == EXPIRY_DEPENDENT_BYTES;
    x->dependency_origin = has_dependency ? get_u64(value.data + EXPIRY_VALUE_BYTES) : 0;
    x->dependency_stamp =
        has_dependency ? get_u64(value.data + EXPIRY_VALUE_BYTES + sizeof x->dependency_origin) : 0;
}

/* Writes the value of the part to `at`, without a dependency, and returns it. */
static inline struct bytes expiry_write(const struct expiry *x, uint8_t at[EXPIRY_VALUE_BYTES])
{
    put_u64(at, x->expires_ms);
    put_u64(at + sizeof x->expires_ms, x->begun);
    return bytes_of(at, EXPIRY_VALUE_BYTES);
}

/* The same with the dependency, if there is one. */
static inline struct bytes expiry_write_dependent(const struct expiry *x,
                                                  uint8_t at[EXPIRY_DEPENDENT_BYTES])
{
    put_u64(at + EXPIRY_VALUE_BYTES, x->dependency_origin);
    put_u64(at + EXPIRY_VALUE_BYTES + sizeof x->dependency_origin, x->dependency_stamp);
    struct bytes value = expiry_write(x, at);
    return x->dependency_origin == 0 ? value : bytes_of(at, EXPIRY_DEPENDENT_BYTES);
}

/* Returns the least `since` of a part that outlives an expiry. stamp: of the record with the expiry. Stamps can be
 * ahead of the clock by which the key expires. */
static inline uint64_t expiry_end(uint64_t expires_ms, uint64_t stamp)
{
    uint64_t end = stamp_of_wall(expires_ms);
    return stamp < end ? end : stamp + 1;
}

/* Returns a time of expiry that a clock has made while it was ahead, corrected. */
static inline uint64_t expiry_shifted(uint64_t expires_ms, const struct stamp_shift *shift)
{
    uint64_t by_ms = shift->keeps_expiries ? 0 : stamp_wall_ms(shift->by);
    return expires_ms == 0 ? 0 : expires_ms > by_ms ? expires_ms - by_ms : 1;
}

#endif
