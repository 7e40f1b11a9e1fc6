/* Flattens a backup with changes (dump.h): gives the records of its last moment, with those of each key together.
 *
 * The caller reads the backup twice. In the first pass, flatten_survey() notes which keys have changed. In the second
 * pass, flatten_filter() lets the other keys through, and merges the changed ones into a store of its own. Then
 * flatten_next() returns the records of this store. So memory is needed only for the changed keys.
 *
 * If these exceed round_bytes, the second pass only measures them. The caller then repeats the pass in *rounds*, and each
 * round gives some of the changed keys, or a section of a large one (flatten_rounds.h). */
#ifndef KV_DISK_FLATTEN_H
#define KV_DISK_FLATTEN_H

#include "kv/base/hash_set.h"
#include "kv/data/shown.h"
#include "kv/data/store.h"
#include "kv/disk/flatten_rounds.h"
#include "kv/disk/segment.h"

struct flatten {
    struct allocator *allocator;
    struct hash_set
        changed; /* of keys. A key with the same hash takes the same way, which does no harm */
    struct store *store; /* NULL = nothing has changed */

    /* The first pass: */
    bool in_changes;
    struct shown keys; /* of the walk */
    struct hash_set walked; /* the keys of the partition that the walk is in */
    uint32_t walked_partition;

    /* The second pass: */
    uint64_t round_bytes; /* the caller may set it before the pass; 0 = no rounds */
    uint64_t changed_bytes; /* of the records of all changed keys */
    uint64_t round; /* from 1; 0 = none has begun */
    struct rounds rounds;
    bool is_flushed[STORE_DATABASES]; /* during the backup: all its keys count as changed */

    /* flatten_next(): */
    struct store_cursor cursor; /* without a store before the first call */
    bool key_follows; /* the last call has returned the expiry part of `key` */
    struct record key;
    uint8_t expiry[EXPIRY_VALUE_BYTES];
};

/* allocator: borrowed until flatten_close(). */
void flatten_init(struct flatten *f, struct allocator *allocator);
void flatten_close(struct flatten *f);

/* Takes each entry of the first pass. Returns 0 or -ENOMEM. */
[[nodiscard]] int flatten_survey(struct flatten *f, const struct segment_entry *e);

/* After the first pass: true if the backup is flat as it is. */
static inline bool flatten_is_needless(const struct flatten *f)
{
    return f->store == nullptr;
}

/* FLATTEN_NONE: there is no record this time; the caller counts the work and goes on. */
enum flatten_step { FLATTEN_END, FLATTEN_RECORD, FLATTEN_NONE };

/* Takes each record of the second pass. Returns FLATTEN_RECORD if the record is final, FLATTEN_NONE, or -ENOMEM. */
[[nodiscard]] int flatten_filter(struct flatten *f, const struct record *rec);

/* After the second pass: returns the records of the changed keys. *rec is borrowed until the next call. */
enum flatten_step flatten_next(struct flatten *f, struct record *rec);

/* After FLATTEN_END: true if changed keys are left. */
bool flatten_needs_round(const struct flatten *f);

/* Then call this, and repeat the second pass and flatten_next(). Returns 0 or -ENOMEM. */
[[nodiscard]] int flatten_begin_round(struct flatten *f);

#endif
