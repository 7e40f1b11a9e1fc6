/* The trial of a restore: takes the records that RESTORE would write, and changes nothing. It notes the obstacles, the
 * memory that the keys need, and what they would overwrite. docs/internals/wire.md has its reply. */
#ifndef KV_COMMANDS_TRANSFER_RESTORE_TRIAL_H
#define KV_COMMANDS_TRANSFER_RESTORE_TRIAL_H

#include "kv/client/reply.h"
#include "kv/data/replica.h"
#include "same_keys.h"

#define RESTORE_KEY_TEXT_BYTES 160u

struct restore_trial {
    struct replica *replica; /* borrowed */
    struct buffer obstacles; /* lines of the reply */
    bool has_long_value;
    bool has_deletes; /* the backup; set by the caller */
    unsigned databases; /* that the records need */
    uint64_t overwritten, newer; /* keys; those of them that were written after the backup */
    struct same_keys same;
    uint64_t libraries; /* that would be replaced */
    char example[RESTORE_KEY_TEXT_BYTES]; /* of an overwritten key */

    uint64_t limit_bytes; /* the lowest --max-memory of all nodes; UINT64_MAX = none */
    char limited_peer[ROSTER_NAME_BYTES + 1]; /* that has this limit; "" = this node */

    /* The size of a collection depends on its pages, so each key is built and measured. */
    struct replica *scratch; /* owned; NULL = none yet */
    bool is_scratch_empty; /* also within a large key, which the caller must then begin again */
    uint64_t scratch_bytes; /* of its entries, after the last record */
    uint64_t added_bytes, freed_bytes, added_keys, deleted_keys;
    uint64_t parts_bytes; /* those of added_bytes that collections take */
    uint64_t needed_bytes; /* the greatest memory that did not fit; 0 = all fits */
};

struct mesh;

/* mesh: only read now, for the limits of the linked peers. */
void trial_init(struct restore_trial *t, struct replica *r, const struct mesh *mesh);
void trial_close(struct restore_trial *t);

/* Notes an obstacle: one line. */
void trial_object(struct restore_trial *t, const char *text);

/* The same for a value over --max-value. Only the first one is noted. */
void trial_object_to_value(struct restore_trial *t, const char *text);

/* Takes each record before it would be written. is_first: of its key.
 * *into    out: where the caller must write the record, and then call trial_measure(); NULL = nowhere
 * Returns  0 or -ENOMEM. */
int trial_take(struct restore_trial *t, struct moment now, const struct record *rec, bool is_first,
               struct replica **into);
void trial_measure(struct restore_trial *t, const struct record *rec);

/* In place of trial_take(), for a record of a key that the node may evict. It needs no room. */
void trial_take_evictable(struct restore_trial *t, struct moment now, const struct record *rec,
                          bool is_first);

/* Notes what the key of a record would overwrite. made_ms: when the backup was made. */
void trial_note_key(struct restore_trial *t, struct moment now, const struct record *rec,
                    uint64_t made_ms);

/* Notes the obstacles that only all records together show. */
void trial_finish(struct restore_trial *t);

/* keys: of the backup. */
void trial_answer(const struct restore_trial *t, uint64_t keys, struct reply *reply);

/* True if the node has cache-keys and a limit. These keys then count as free room, both its own and those of the backup. */
bool restore_evicts_cache(const struct replica *r);

/* True for such a key. Reads only its name, database, expiry and what it holds. */
bool restore_may_evict(const struct replica *r, const struct record *key);

/* Frees some of the data that is deleted or overwritten, but still counts for --max-memory. False if there is none. */
bool restore_free_some(struct replica *r);

/* True for a delete, and for the first record of a key if it is no larger than all that it replaces. */
bool restore_shrinks_key(struct replica *r, struct moment now, const struct record *rec);

/* Writes `"KEY" in database N` for a terminal, and returns `text`. */
const char *restore_key_text(struct bytes key, uint8_t database, char text[RESTORE_KEY_TEXT_BYTES]);

#endif
