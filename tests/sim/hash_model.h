/* Two models of a hash whose fields expire: as records that merge, and as one Redis has it. They share no rule with the
 * store. The fields are called 0 and 1, and their values are numbers above 0. */
#ifndef HASH_MODEL_H
#define HASH_MODEL_H

#include "kv/data/store.h"

#define HASH_FIELDS     2u
#define HASH_SHARES_MAX 64u

/* In a view: the field shows 0, because only the deadline of its counter has arrived. */
#define HASH_ZERO (UINT64_C(1) << 62)

/* What clients see. 0 = there is no such field, or no deadline. */
struct hash_view {
    uint64_t values[HASH_FIELDS], deadlines_ms[HASH_FIELDS];
};

/* --- records --- */

/* All zero = there is none. */
struct hash_record {
    uint64_t since, stamp, origin, share;
    uint64_t expires_ms, value;
    uint8_t kind, field;
    bool lives;
};

struct hash_records {
    struct hash_record key, expiry, fields[HASH_FIELDS], shares[HASH_SHARES_MAX];
    unsigned share_count;
};

struct hash_record hash_record_of(const struct record *rec);
void hash_merge(struct hash_records *h, struct hash_record x);

/* Sets *h to the records that a store has of a key, hidden or not. */
void hash_load(struct hash_records *h, struct store *store, uint8_t database, const char *key);

static inline bool hash_is_due(const struct hash_record *x, uint64_t now_ms)
{
    return x->lives && x->expires_ms != 0 && x->expires_ms <= now_ms;
}

/* Returns the record whose deadline counts for the field. */
const struct hash_record *hash_deadline(const struct hash_records *h, unsigned field);

/* Returns the sum of the field's records that began at `since` or later. */
uint64_t hash_stored(const struct hash_records *h, unsigned field, uint64_t since);
struct hash_view hash_shown(const struct hash_records *h, uint64_t now_ms);

/* --- one Redis --- */

/* As letters, so that a text can list them. */
enum hash_verb {
    VERB_HSET = 's',
    VERB_HSETEX = 'x',
    VERB_HEXPIRE = 'e',
    VERB_HEXPIRE_NX = 'n',
    VERB_HPERSIST = 'p',
    VERB_HDEL = 'd',
    VERB_HINCRBY = 'i',
    VERB_HGET = 'g',
    VERB_DEL = 'D',
    VERB_EXPIRE = 'E'
};

struct hash_command {
    enum hash_verb verb;
    unsigned field;
    uint64_t value, deadline_ms;
};

struct plain_hash {
    struct hash_view view;
    uint64_t expires_ms;
};

/* Returns the hash without what has expired. */
struct plain_hash plain_hash_at(struct plain_hash h, uint64_t now_ms);
void plain_hash_run(struct plain_hash *h, const struct hash_command *c, uint64_t now_ms);

/* Returns the number of fields. */
unsigned hash_view_count(const struct hash_view *view);

#endif
