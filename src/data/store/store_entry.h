/* An entry of the store: a record in memory, in one allocation. Only store_move_some() moves it.
 *
 *     +-------+----------+----------+--------+-------------------+
 *     | stamp | last use | key size | origin | value size, flags | …
 *     +-------+----------+----------+--------+-------------------+
 *         8        4          1         1              2            bytes
 *
 *       +-----------------------------------------------+-----------+---------+---------+------------+-----+-------+
 *     … | (value size, rest of key size, rest of origin) | (expires) | (since) | (parts) | (database) | key | value |
 *       +-----------------------------------------------+-----------+---------+---------+------------+-----+-------+
 *                           4 + 2 + 2                         8          8         8          1
 *
 * The flags tell which fields in brackets there are. Private to the files of the store. */
#ifndef KV_DATA_STORE_ENTRY_H
#define KV_DATA_STORE_ENTRY_H

#include "../tree/page.h"
#include "kv/data/record.h"

struct entry {
    uint64_t stamp;
    uint32_t used; /* see ENTRY_TIME_BITS, and entry_emptied() */
    uint8_t key_bytes; /* with ENTRY_WIDE: the lowest 8 bits */
    uint8_t origin; /* the same of the origin's index in the store */
    uint16_t size_and_flags; /* value size, but with ENTRY_WIDE only flags */
    uint8_t data[];
};
static_assert(offsetof(struct entry, data) == 16, "drawn above");

#define ENTRY_VALUE_BITS 10
enum entry_flag {
    ENTRY_TOMBSTONE = 1 << ENTRY_VALUE_BITS,
    ENTRY_WIDE = 2 << ENTRY_VALUE_BITS, /* a size or the origin does not fit its field */
    ENTRY_EXPIRES = 4 << ENTRY_VALUE_BITS,
    ENTRY_DATABASE = 8 << ENTRY_VALUE_BITS, /* other than 0 */
    ENTRY_SINCE = 16 << ENTRY_VALUE_BITS,
    ENTRY_PARTS = 32 << ENTRY_VALUE_BITS /* it has a place for the root of their tree */
};
#define ENTRY_WIDE_BYTES 8u

/* In `since`: the tombstone is that of an eviction. */
#define ENTRY_EVICTED (UINT64_C(1) << 63)
static_assert(ENTRY_EVICTED > STAMP_MAX, "no stamp has this bit");

/* The low bits of `used` are those of the Unix time of the last use; 0 = none. The high bits are a counter, less
 * ENTRY_COUNT_NEW: see store_uses.c. */
#define ENTRY_TIME_BITS 26
#define ENTRY_TIME_MASK ((UINT32_C(1) << ENTRY_TIME_BITS) - 1)
#define ENTRY_COUNT_NEW 5u
#define ENTRY_COUNT_MAX (UINT32_MAX >> ENTRY_TIME_BITS)

static inline unsigned entry_count(const struct entry *e)
{
    return ((e->used >> ENTRY_TIME_BITS) + ENTRY_COUNT_NEW) & ENTRY_COUNT_MAX;
}

static inline void entry_set_count(struct entry *e, unsigned count)
{
    e->used = (e->used & ENTRY_TIME_MASK) | (count - ENTRY_COUNT_NEW) << ENTRY_TIME_BITS;
}

static inline void entry_set_time(struct entry *e, uint64_t wall_ms)
{
    e->used = (e->used & ~ENTRY_TIME_MASK) | ((uint32_t)(wall_ms / 1000) & ENTRY_TIME_MASK);
}

/* Returns the flags for a record. origin: its index. */
static inline unsigned entry_flags(const struct record *rec, uint32_t origin)
{
    size_t wide = rec->value.size >> ENTRY_VALUE_BITS | rec->key.size >> 8 | origin >> 8;
    if ((wide | rec->expires_ms | rec->since | rec->database | rec->tombstone) == 0)
        return 0; /* one branch in the most frequent case */
    return (wide != 0 ? ENTRY_WIDE : 0u) | (rec->expires_ms != 0 ? ENTRY_EXPIRES : 0u) |
           (rec->since != 0 ? ENTRY_SINCE : 0u) | (rec->database != 0 ? ENTRY_DATABASE : 0u) |
           (rec->tombstone ? ENTRY_TOMBSTONE : 0u);
}

/* Returns the size of all that comes before the key. */
static inline size_t entry_head(unsigned flags)
{
    /* Without and with ENTRY_WIDE, the same with ENTRY_EXPIRES, all that with ENTRY_DATABASE, and all that
     * with ENTRY_SINCE; and all that with ENTRY_PARTS. */
    static const uint8_t heads[] = {16, 24, 24, 32, 17, 25, 25, 33, 24, 32, 32, 40, 25, 33, 33, 41,
                                    24, 32, 32, 40, 25, 33, 33, 41, 32, 40, 40, 48, 33, 41, 41, 49};
    return heads[flags / ENTRY_WIDE % sizeof heads];
}

/* Returns the bytes to allocate. */
static inline size_t entry_room_for(unsigned flags, size_t key_bytes, size_t value_bytes)
{
    return memory_usable(entry_head(flags) + key_bytes + value_bytes);
}

/* Returns the bytes that the store counts. */
static inline size_t entry_bytes_for(unsigned flags, size_t key_bytes, size_t value_bytes)
{
    return memory_counted(entry_head(flags) + key_bytes + value_bytes);
}

static inline const uint8_t *entry_key(const struct entry *e)
{
    return (const uint8_t *)e + entry_head(e->size_and_flags);
}

static inline size_t entry_key_bytes(const struct entry *e)
{
    bool wide = (e->size_and_flags & ENTRY_WIDE) != 0;
    return e->key_bytes + (wide ? (size_t)get_u16(e->data + 4) << 8 : 0);
}

static inline size_t entry_value_bytes(const struct entry *e)
{
    bool wide = (e->size_and_flags & ENTRY_WIDE) != 0;
    return wide ? get_u32(e->data) : e->size_and_flags & ((1u << ENTRY_VALUE_BITS) - 1);
}

static inline uint32_t entry_origin(const struct entry *e)
{
    bool wide = (e->size_and_flags & ENTRY_WIDE) != 0;
    return e->origin + (wide ? (uint32_t)get_u16(e->data + 6) << 8 : 0);
}

static inline uint8_t entry_database(const struct entry *e)
{
    return (e->size_and_flags & ENTRY_DATABASE) != 0 ? entry_key(e)[-1] : 0;
}

/* Returns the place for the root of the key's parts. The entry must have one (ENTRY_PARTS). */
static inline uint8_t *entry_parts(struct entry *e)
{
    return (uint8_t *)e + entry_head(e->size_and_flags) - 8 -
           ((e->size_and_flags & ENTRY_DATABASE) != 0);
}

static inline size_t entry_bytes(const struct entry *e)
{
    return entry_bytes_for(e->size_and_flags, entry_key_bytes(e), entry_value_bytes(e));
}

/* Like memcmp() == 0, but faster for most keys. */
static inline bool entry_same_bytes(const uint8_t *a, const uint8_t *b, size_t size)
{
    if (size < 8 || size > 16)
        return size == 0 || memcmp(a, b, size) == 0;
    const uint8_t *a_end = a + size - 8, *b_end = b + size - 8;
    return ((get_u64(a) ^ get_u64(b)) | (get_u64(a_end) ^ get_u64(b_end))) == 0;
}

/* Inlined, because every lookup runs it. */
[[gnu::always_inline]] static inline bool entry_has_key(const struct entry *e, uint8_t database,
                                                        struct bytes key)
{
    return entry_key_bytes(e) == key.size && entry_database(e) == database &&
           entry_same_bytes(entry_key(e), key.data, key.size);
}

/* Makes the entry one without a record of the key itself, but with a place for parts. It must be a tombstone. */
static inline void entry_forget(struct entry *e)
{
    unsigned flags = e->size_and_flags;
    uint8_t *at = e->data + ((flags & ENTRY_WIDE) != 0 ? ENTRY_WIDE_BYTES : 0);
    e->stamp = 0;
    for (unsigned field = ENTRY_EXPIRES; field <= ENTRY_SINCE;
         field *= ENTRY_SINCE / ENTRY_EXPIRES) {
        if ((flags & field) == 0)
            continue;
        put_u64(at, 0);
        at += sizeof(uint64_t);
    }
}

/* Reads an entry. The record points into it. origins: by index. */
static inline void entry_record(const struct entry *e, const uint64_t *origins, struct record *rec)
{
    const uint8_t *key = entry_key(e);
    unsigned flags = e->size_and_flags;
    rec->key = bytes_of(key, entry_key_bytes(e));
    rec->value = bytes_of(key + rec->key.size, entry_value_bytes(e));
    rec->stamp = e->stamp;
    rec->origin = origins[entry_origin(e)];
    rec->expires_ms = rec->since = 0;
    rec->flush = rec->drop = rec->first = rec->evicted = false;
    if ((flags & (ENTRY_EXPIRES | ENTRY_SINCE)) != 0) {
        const uint8_t *at = e->data + ((flags & ENTRY_WIDE) != 0 ? ENTRY_WIDE_BYTES : 0);
        if ((flags & ENTRY_EXPIRES) != 0) {
            rec->expires_ms = get_u64(at);
            at += RECORD_EXPIRY_BYTES;
        }
        uint64_t since = (flags & ENTRY_SINCE) != 0 ? get_u64(at) : 0;
        rec->since = since & ~ENTRY_EVICTED;
        rec->evicted = (since & ENTRY_EVICTED) != 0;
    }
    rec->database = entry_database(e);
    rec->tombstone = (flags & ENTRY_TOMBSTONE) != 0;
    rec->kind = rec->holds = 0;
}

/* Returns true if entry_write() can put a record of the same key into this entry. */
static inline bool entry_fits(const struct entry *e, const struct record *rec, unsigned flags)
{
    return entry_head(flags) == entry_head(e->size_and_flags) &&
           (rec->value.size == entry_value_bytes(e) ||
            entry_room_for(flags, rec->key.size, rec->value.size) ==
                entry_room_for(flags, rec->key.size, entry_value_bytes(e)));
}

/* Writes everything but the key, the last use and the parts. The value may overlap the entry's own value.
 * flags: entry_flags(), and perhaps ENTRY_PARTS. */
static inline void entry_write(struct entry *e, const struct record *rec, uint32_t origin,
                               unsigned flags)
{
    uint8_t *at = e->data, *key = (uint8_t *)e + entry_head(flags);
    if (rec->value.size > 0)
        memmove(key + rec->key.size, rec->value.data, rec->value.size);
    e->stamp = rec->stamp;
    e->key_bytes = (uint8_t)rec->key.size;
    e->origin = (uint8_t)origin;
    e->size_and_flags = (uint16_t)flags;
    if ((flags & ENTRY_WIDE) != 0) {
        put_u32(at, (uint32_t)rec->value.size);
        put_u16(at + 4, (uint16_t)(rec->key.size >> 8));
        put_u16(at + 6, (uint16_t)(origin >> 8));
        at += ENTRY_WIDE_BYTES;
    } else {
        e->size_and_flags |= (uint16_t)rec->value.size;
    }
    if (rec->expires_ms != 0) {
        put_u64(at, rec->expires_ms);
        at += RECORD_EXPIRY_BYTES;
    }
    if (rec->since != 0)
        put_u64(at, rec->since | (record_is_eviction(rec) ? ENTRY_EVICTED : 0));
    if (rec->database != 0)
        key[-1] = rec->database;
}

#endif
