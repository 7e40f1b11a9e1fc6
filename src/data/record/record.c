/* Comparing, encoding and decoding records. */
#include "kv/data/record.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/data/position.h"
#include "kv/data/score.h"
#include "kv/data/stamp.h"

#include <errno.h>

enum {
    AT_CHECKSUM = 0,
    AT_VALUE_BYTES = 4,
    AT_KEY_BYTES = 8,
    AT_FLAGS = RECORD_AT_FLAGS,
    AT_DATABASE = 11,
    AT_STAMP = 12,
    AT_ORIGIN = 20,
    AT_EXPIRES = 28
};
static_assert(AT_EXPIRES == RECORD_HEADER_BYTES, "the expiry follows the header");

#define PART_IS_SHARE 0x80u

static int order(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

int record_compare(const struct record *a, const struct record *b)
{
    if (a->since == 0 && a->stamp > b->stamp) /* a new write, in the most frequent case */
        return 1;
    if (record_since(a) != record_since(b))
        return order(record_since(a), record_since(b));
    if (a->stamp != b->stamp)
        return order(a->stamp, b->stamp);
    if (a->origin != b->origin)
        return order(a->origin, b->origin);
    if (a->tombstone != b->tombstone)
        return a->tombstone ? 1 : -1;
    if (a->expires_ms != b->expires_ms)
        return order(a->expires_ms, b->expires_ms);
    return bytes_compare(a->value, b->value);
}

/* Returns where the value of the part begins. */
static uint8_t *put_part(const struct record *rec, uint8_t *at)
{
    *at++ = (uint8_t)(rec->kind | (rec->share != 0 ? PART_IS_SHARE : 0));
    put_u32(at, (uint32_t)rec->part.size);
    at += sizeof(uint32_t);
    if (rec->share != 0) {
        put_u64(at, rec->share);
        at += RECORD_SHARE_BYTES;
    }
    if (rec->part.size > 0)
        memcpy(at, rec->part.data, rec->part.size);
    return at + rec->part.size;
}

static bool expiry_is_valid(const struct record *rec)
{
    struct expiry x;
    if (rec->value.size != EXPIRY_VALUE_BYTES && rec->value.size != EXPIRY_DEPENDENT_BYTES)
        return false;
    expiry_read(&x, rec->value);
    return x.expires_ms <= RECORD_EXPIRES_MAX && x.begun <= rec->stamp;
}

/* Takes the part from the front of the value. False if it is malformed. */
static bool take_part(struct record *rec)
{
    if (rec->value.size < RECORD_PART_HEAD)
        return false;
    const uint8_t *at = rec->value.data;
    bool share = (at[0] & PART_IS_SHARE) != 0;
    size_t head = RECORD_PART_HEAD + (share ? RECORD_SHARE_BYTES : 0), size = get_u32(at + 1);
    rec->kind = (uint8_t)(at[0] & ~PART_IS_SHARE);
    if (rec->kind == RECORD_KEY || rec->kind > RECORD_CLUSTER ||
        record_kinds[rec->kind].format == 0 || size > RECORD_PART_BYTES_MAX ||
        rec->value.size < head || rec->value.size - head < size)
        return false;
    rec->share = share ? get_u64(at + RECORD_PART_HEAD) : 0;
    rec->part = bytes_of(at + head, size);
    rec->value = bytes_after(rec->value, head + size);
    if ((share && (rec->share == 0 || record_kinds[rec->kind].merge == KIND_NEWEST_WINS)) ||
        (rec->expires_ms != 0 && (share || rec->kind != RECORD_FIELD)) ||
        (rec->kind == RECORD_COUNT && (!share || size != 0)) ||
        (rec->kind == RECORD_ITEM && size < POSITION_BYTES))
        return false;
    if (record_is_deadline_share(rec) && rec->value.size == RECORD_SHARE_BYTES &&
        (get_u64(rec->value.data) == 0 || get_u64(rec->value.data) > RECORD_EXPIRES_MAX))
        return false;
    const struct kind *kind = &record_kinds[rec->kind];
    if (kind->is_valid != nullptr &&
        !kind->is_valid(rec->part, rec->tombstone ? nullptr : &rec->value))
        return false;
    if (rec->kind == RECORD_CLUSTER)
        return rec->key.size == 0 && rec->database == 0 && !rec->tombstone && !rec->first;
    if (rec->kind == RECORD_EXPIRY && !rec->tombstone)
        return size == 0 && expiry_is_valid(rec);
    if (rec->kind == RECORD_SCORE && !share && !rec->tombstone)
        return score_is_valid(rec->value);
    return rec->tombstone ? rec->value.size == 0 : !share || rec->value.size == sizeof(uint64_t);
}

/* Writes all but the checksum and the value. Returns where the value begins. */
[[gnu::always_inline]] static inline uint8_t *put_head(const struct record *rec, uint8_t *at)
{
    CHECK(rec->key.size <= RECORD_KEY_BYTES_MAX);
    CHECK(rec->tombstone || !(rec->flush || rec->drop));
    CHECK(rec->value.size <= RECORD_VALUE_BYTES_MAX);
    CHECK(rec->stamp != 0 && rec->origin != 0); /* record_decode() refuses these */
    CHECK(!rec->tombstone || rec->value.size == 0);
    CHECK(rec->kind == RECORD_KEY || ((rec->expires_ms == 0 || rec->kind == RECORD_FIELD) &&
                                      rec->part.size <= RECORD_PART_BYTES_MAX));
    CHECK(rec->kind == RECORD_KEY || rec->share == 0 || rec->tombstone ||
          rec->value.size == sizeof(uint64_t));
    CHECK(rec->expires_ms <= RECORD_EXPIRES_MAX && rec->since <= rec->stamp);
    put_u32(at + AT_VALUE_BYTES, (uint32_t)(record_part_bytes(rec) + rec->value.size));
    put_u16(at + AT_KEY_BYTES, (uint16_t)rec->key.size);
    at[AT_FLAGS] =
        (uint8_t)((rec->tombstone ? RECORD_TOMBSTONE : 0) |
                  (rec->expires_ms != 0 ? RECORD_EXPIRES : 0) |
                  (rec->since != 0 ? RECORD_SINCE : 0) |
                  (rec->kind != RECORD_KEY ? RECORD_PART : 0) |
                  (rec->key.size == 0 && !rec->flush ? RECORD_EMPTY_KEY : 0) |
                  (rec->drop ? RECORD_DROP : 0) | (record_is_eviction(rec) ? RECORD_EVICTED : 0) |
                  (rec->first ? RECORD_FIRST : 0));
    at[AT_DATABASE] = rec->database;
    put_u64(at + AT_STAMP, rec->stamp);
    put_u64(at + AT_ORIGIN, rec->origin);
    uint8_t *body = at + RECORD_HEADER_BYTES;
    if (rec->expires_ms != 0) {
        put_u64(body, rec->expires_ms);
        body += RECORD_EXPIRY_BYTES;
    }
    if (rec->since != 0) {
        put_u64(body, rec->since);
        body += RECORD_SINCE_BYTES;
    }
    if (rec->key.size > 0)
        memcpy(body, rec->key.data, rec->key.size);
    body += rec->key.size;
    return rec->kind != RECORD_KEY ? put_part(rec, body) : body;
}

void record_encode(const struct record *rec, uint8_t *at)
{
    uint8_t *value = put_head(rec, at);
    size_t size = (size_t)(value - at) + rec->value.size;
    if (rec->value.size > 0)
        memcpy(value, rec->value.data, rec->value.size);
    put_u32(at, hash_checksum(bytes_of(at + AT_VALUE_BYTES, size - AT_VALUE_BYTES)));
}

size_t record_encode_head(const struct record *rec, uint8_t *at)
{
    size_t size = (size_t)(put_head(rec, at) - at);
    struct bytes head = bytes_of(at + AT_VALUE_BYTES, size - AT_VALUE_BYTES);
    put_u32(at, hash_checksum_joined(head, rec->value));
    return size;
}

/* Returns the offset of the key. */
static size_t key_at(const uint8_t *from)
{
    return RECORD_HEADER_BYTES + ((from[AT_FLAGS] & RECORD_EXPIRES) ? RECORD_EXPIRY_BYTES : 0) +
           ((from[AT_FLAGS] & RECORD_SINCE) ? RECORD_SINCE_BYTES : 0);
}

size_t record_size_at(const uint8_t *from)
{
    return key_at(from) + (size_t)get_u16(from + AT_KEY_BYTES) +
           (size_t)get_u32(from + AT_VALUE_BYTES);
}

struct bytes record_key_at(const uint8_t *from)
{
    return bytes_of(from + key_at(from), get_u16(from + AT_KEY_BYTES));
}

bool record_read_key(struct record *rec, struct bytes from)
{
    if (from.size < key_at(from.data) + get_u16(from.data + AT_KEY_BYTES))
        return false;
    *rec = (struct record){.key = record_key_at(from.data), .database = from.data[AT_DATABASE]};
    return true;
}

uint64_t record_stamp_at(const uint8_t *from)
{
    return get_u64(from + AT_STAMP);
}

static bool flags_are_valid(uint8_t flags, size_t key_bytes)
{
    bool is_empty = (flags & RECORD_EMPTY_KEY) != 0, is_flush = flags == RECORD_TOMBSTONE;
    bool may_be_eviction = (flags & (RECORD_TOMBSTONE | RECORD_SINCE | RECORD_PART)) ==
                           (RECORD_TOMBSTONE | RECORD_SINCE);
    bool may_be_first = (flags & (RECORD_TOMBSTONE | RECORD_PART)) == RECORD_PART;
    if ((flags & RECORD_EVICTED) != 0 && !may_be_eviction && !may_be_first)
        return false;
    return flags < 2 * RECORD_EVICTED && (key_bytes == 0 ? is_empty || is_flush : !is_empty) &&
           (flags & (RECORD_DROP | RECORD_TOMBSTONE)) != RECORD_DROP;
}

static bool checksum_is_right(const uint8_t *at, size_t size)
{
    return hash_checksum(bytes_of(at + AT_VALUE_BYTES, size - AT_VALUE_BYTES)) == get_u32(at);
}

int64_t record_read(struct record *rec, struct bytes from)
{
    if (from.size < RECORD_HEADER_BYTES)
        return 0;
    const uint8_t *at = from.data;
    uint8_t flags = at[AT_FLAGS];
    size_t key_bytes = get_u16(at + AT_KEY_BYTES);
    size_t value_bytes = get_u32(at + AT_VALUE_BYTES);
    *rec = (struct record){.stamp = get_u64(at + AT_STAMP),
                           .origin = get_u64(at + AT_ORIGIN),
                           .database = at[AT_DATABASE],
                           .tombstone = (flags & RECORD_TOMBSTONE) != 0,
                           .flush = key_bytes == 0 && flags == RECORD_TOMBSTONE,
                           .drop = (flags & RECORD_DROP) != 0,
                           .evicted = (flags & (RECORD_EVICTED | RECORD_PART)) == RECORD_EVICTED,
                           .first = (flags & (RECORD_FIRST | RECORD_PART)) ==
                                    (RECORD_FIRST | RECORD_PART)};
    /* Checked first: with a damaged size, the caller would wait forever for the rest. */
    if (!flags_are_valid(flags, key_bytes) || value_bytes > RECORD_VALUE_BYTES_MAX ||
        (rec->tombstone && (flags & RECORD_PART) == 0 && value_bytes != 0) || rec->stamp == 0 ||
        rec->stamp > STAMP_MAX || rec->origin == 0)
        return -EBADMSG;
    size_t size = record_size_at(at);
    if (from.size < size)
        return 0;
    const uint8_t *body = at + RECORD_HEADER_BYTES;
    if (flags & RECORD_EXPIRES) {
        rec->expires_ms = get_u64(body);
        if (rec->expires_ms == 0 || rec->expires_ms > RECORD_EXPIRES_MAX)
            return -EBADMSG;
        body += RECORD_EXPIRY_BYTES;
    }
    if (flags & RECORD_SINCE) {
        rec->since = get_u64(body);
        if (rec->since == 0 || rec->since > rec->stamp)
            return -EBADMSG;
        body += RECORD_SINCE_BYTES;
    }
    rec->key = bytes_of(body, key_bytes);
    rec->value = bytes_of(body + key_bytes, value_bytes);
    if ((flags & RECORD_PART) != 0 && !take_part(rec))
        return -EBADMSG;
    return (int64_t)size;
}

int64_t record_decode(struct record *rec, struct bytes from)
{
    int64_t size = record_read(rec, from);
    return size <= 0 || checksum_is_right(from.data, (size_t)size) ? size : -EBADMSG;
}

bool record_all_intact(struct bytes from)
{
    while (from.size >= RECORD_HEADER_BYTES) {
        size_t size = record_size_at(from.data);
        if (size > from.size || !checksum_is_right(from.data, size))
            return false;
        from = bytes_after(from, size);
    }
    return from.size == 0;
}

size_t record_keys(struct bytes from, struct bytes *keys, size_t max)
{
    size_t count = 0;
    for (; count < max && from.size > 0; from = bytes_after(from, record_size_at(from.data)))
        keys[count++] = record_key_at(from.data);
    return count;
}
