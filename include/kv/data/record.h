/* A record: a key with its value or tombstone, stamp, origin and expiry. Or a part of a key, such as the field
 * of a hash. Or a flush: a tombstone without a key, which ends all keys of the database that began before it.
 *
 * Links, files and backups all use this byte format (little-endian):
 *
 *     offset  bytes
 *          0      4  checksum: hash_checksum() of all that follows
 *          4      4  value_bytes  0 … RECORD_VALUE_BYTES_MAX; 0 for a tombstone
 *          8      2  key_bytes    0 … RECORD_KEY_BYTES_MAX
 *         10      1  flags        1 = tombstone; 2 = has an expiry; 4 = says when its value began; 8 = a part;
 *                                 16 = the key is empty, so this is no flush; 32 = a drop, only in files;
 *                                 64 = in the tombstone of a key, with flag 4: an eviction. In a living part:
 *                                 the first one of its key
 *         11      1  database
 *         12      8  stamp        > 0, at most STAMP_MAX
 *         20      8  origin       > 0
 *        (28      8  expires_ms   1 … 2^63-1; only with flag 2)
 *         (…      8  since        > 0, at most the stamp; only with flag 4)
 *          …         key, value
 *
 * The value of a part begins with these bytes, which value_bytes includes. Of the parts, only a field can have
 * an expiry: its deadline (deadlines.h).
 *
 *          0      1  kind: enum record_kind, and 128 = this is a share
 *          1      4  part_bytes, at most RECORD_PART_BYTES_MAX
 *         (5      8  share, only with 128)
 *          …         name of the part, value of the part; for a share a sum of 8 bytes: an integer, or for a score
 *                    a double. In an even share of a field, it is a deadline
 */
#ifndef KV_DATA_RECORD_H
#define KV_DATA_RECORD_H

#include "kv/base/bytes.h"
#include "kv/base/hash.h"
#include "kv/data/expiry.h"
#include "kv/data/kind.h"
#include "kv/data/stamp.h"
#include "kv/data/xstream.h"

#define RECORD_KEY_BYTES_MAX   65535u
#define RECORD_VALUE_BYTES_MAX (512u << 20)
#define RECORD_HEADER_BYTES    28u
#define RECORD_AT_FLAGS        10u
#define RECORD_EXPIRY_BYTES    8u
#define RECORD_SINCE_BYTES     8u
#define RECORD_BYTES_MAX                                                                           \
    (RECORD_HEADER_BYTES + RECORD_EXPIRY_BYTES + RECORD_SINCE_BYTES + RECORD_KEY_BYTES_MAX +       \
     RECORD_VALUE_BYTES_MAX)

#define RECORD_PART_BYTES_MAX (8u << 20)
#define RECORD_PART_HEAD      5u
#define RECORD_SHARE_BYTES    8u

#define RECORD_EXPIRES_MAX INT64_MAX

/* The expires_ms of a field whose deadline was removed. */
#define RECORD_FIELD_NEVER ((uint64_t)RECORD_EXPIRES_MAX)

enum record_flag {
    RECORD_TOMBSTONE = 1,
    RECORD_EXPIRES = 2,
    RECORD_SINCE = 4,
    RECORD_PART = 8,
    RECORD_EMPTY_KEY = 16,
    RECORD_DROP = 32,
    RECORD_EVICTED = 64, /* of a key */
    RECORD_FIRST = 64 /* of a part */
};

/* The newest format of files, and of the records in them. docs/internals/files.md says what each one has added. */
#define RECORD_FORMAT 7u

struct record {
    struct bytes key; /* borrowed */
    struct bytes value; /* borrowed; empty for a tombstone */
    struct bytes part; /* borrowed; the name, only with a kind */
    uint64_t
        share; /* only with a kind: which node has added this, see replica.h; 0 = it is no share */
    uint64_t stamp; /* see stamp.h */
    uint64_t origin; /* the run of a node that wrote it */
    /* Unix ms, 0 = never. The tombstone of a key can have it: its parts end then. */
    uint64_t expires_ms;
    uint64_t since; /* stamp of the write that began its life, see record_since(); 0 = this one */
    uint8_t database; /* a key can exist in each of them */
    bool tombstone;
    uint8_t kind; /* enum record_kind */
    uint8_t holds; /* from the store: what the living parts of this key say, see kind.h; 0 = none */
    bool flush; /* the tombstone of all keys of the database; its key is empty */
    bool drop; /* the node has dropped this tombstone: see replica_drop() */
    bool
        evicted; /* the key goes whole: see peer/sync/fragments.h. Only in the tombstone of a key, with a `since` */
    /* Of a living part: its sender has nothing older of the key. The store does not keep this. */
    bool first;
};

/* A node's increments have an odd share. Returns the share for the deadline that it gives a counter: deadlines.h. */
static inline uint64_t record_deadline_share(uint64_t share)
{
    return share - 1;
}

static inline bool record_is_deadline_share(const struct record *rec)
{
    return rec->kind == RECORD_FIELD && rec->share != 0 && rec->share % 2 == 0;
}

/* The cluster record with the stored users: acl_record.h. */
#define RECORD_ACL_NAME "acl"

static inline bool record_is_acl(const struct record *rec)
{
    return rec->kind == RECORD_CLUSTER && bytes_equal(rec->part, bytes_text(RECORD_ACL_NAME));
}

static inline bool record_has_users(const struct record *rec)
{
    return record_is_acl(rec) && rec->value.size > 0;
}

/* A record that was made from another one can have `evicted` without the rest. */
static inline bool record_is_eviction(const struct record *rec)
{
    return rec->since != 0 && rec->tombstone && rec->kind == RECORD_KEY && rec->evicted;
}

/* Returns true if the key holds a hash, a list, a set, a sorted set or a stream. key: from the store. */
static inline bool record_is_collection(const struct record *key)
{
    return record_kinds[key->holds].is_element;
}

/* Returns true if the key's parts are its content: a collection, or a string that they change. key: from the store. */
static inline bool record_has_content_parts(const struct record *key)
{
    return record_is_collection(key) || record_kinds[key->holds].apply != nullptr;
}

/* Returns the hash of a key in a database. It orders the keys, and is the same on every node. */
static inline uint64_t record_hash(uint8_t database, struct bytes key)
{
    uint64_t hash = hash_key(key);
    return database == 0 ? hash : hash_mix(hash, database);
}

/* Returns a hash of what the record is about: a key, a part of one, or a share. The same on every node. */
static inline uint64_t record_identity(const struct record *rec)
{
    uint64_t hash = record_hash(rec->database, rec->key);
    return rec->kind == RECORD_KEY
               ? hash
               : hash_mix(hash, hash_mix(hash_key(rec->part), hash_mix(rec->kind, rec->share)));
}

/* Returns the stamp with which the record's life began. A write of a value and a delete begin one. A change
 * of the expiry goes on with the life that it finds. So it loses against a write that it has not seen. */
static inline uint64_t record_since(const struct record *rec)
{
    return rec->since != 0 ? rec->since : rec->stamp;
}

/* Returns < 0, 0 or > 0. Of two records of a key, the greater one wins. Does not compare keys. */
int record_compare(const struct record *a, const struct record *b);

/* Returns a stamp after which nothing is written any more that a tombstone must beat, or hide. */
static inline uint64_t record_ended(const struct record *tombstone)
{
    uint64_t expired = stamp_of_wall(tombstone->expires_ms);
    return expired > tombstone->stamp ? expired : tombstone->stamp;
}

/* Returns the least `since` of a part that outlives the expiry in this record. */
static inline uint64_t record_end(const struct record *key)
{
    return expiry_end(key->expires_ms, key->stamp);
}

/* Returns the deadline of a field as clients see it; 0 = none. */
static inline uint64_t record_deadline(const struct record *field)
{
    return field->expires_ms == RECORD_FIELD_NEVER ? 0 : field->expires_ms;
}

static inline bool record_expired(const struct record *rec, uint64_t wall_ms)
{
    return rec->expires_ms != 0 && rec->expires_ms <= wall_ms;
}

/* Returns how many bytes more than its value the record of a part takes. */
static inline size_t record_part_bytes(const struct record *rec)
{
    return rec->kind == RECORD_KEY
               ? 0
               : RECORD_PART_HEAD + rec->part.size + (rec->share != 0 ? RECORD_SHARE_BYTES : 0);
}

/* Returns the size of the encoded record. */
static inline size_t record_bytes(const struct record *rec)
{
    size_t size = RECORD_HEADER_BYTES + rec->key.size + rec->value.size;
    if ((rec->expires_ms | rec->since | rec->kind) == 0) /* one branch in the most frequent case */
        return size;
    return size + (rec->expires_ms != 0 ? RECORD_EXPIRY_BYTES : 0) +
           (rec->since != 0 ? RECORD_SINCE_BYTES : 0) + record_part_bytes(rec);
}

/* Writes record_bytes(rec) bytes to `at`. The sizes of key and value must be in range. */
void record_encode(const struct record *rec, uint8_t *at);

/* The same without the value, which must follow these bytes. Returns their number. */
size_t record_encode_head(const struct record *rec, uint8_t *at);

/* Decodes the record at the front of `from`. rec->key and rec->value point into `from`. Returns its
 * size in bytes, 0 if `from` does not contain all of it yet, or -EBADMSG if it is damaged. */
int64_t record_decode(struct record *rec, struct bytes from);

/* Returns true if `from` consists of whole records whose checksums are right. */
bool record_all_intact(struct bytes from);

/* Like record_decode(), for records that were checked already: does not verify the checksum again. */
int64_t record_read(struct record *rec, struct bytes from);

/* Returns the size of an encoded record. Reads only its header, which must be valid. */
size_t record_size_at(const uint8_t *from);

/* Returns the key of an encoded record, borrowed. The header must be valid. */
struct bytes record_key_at(const uint8_t *from);

/* Sets the key and the database of *rec from the beginning of a record, whose header must be valid. Returns false if `from`
 * does not contain the key yet. */
bool record_read_key(struct record *rec, struct bytes from);

/* Returns the stamp of an encoded record. */
uint64_t record_stamp_at(const uint8_t *from);

/* Finds the keys of up to `max` records at the front of `from`, which were checked already. The keys are borrowed.
 * Returns how many it has found. */
size_t record_keys(struct bytes from, struct bytes *keys, size_t max);

#endif
