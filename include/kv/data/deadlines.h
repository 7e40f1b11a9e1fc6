/* The deadlines of hash fields, in the store. docs/internals/replication.md ("Deadlines of fields") has the rules.
 *
 * A deadline is the expires_ms of the field's own record. But a new own record would delete the shares of a counter. So a
 * counter can also have a *deadline share* of each node. Of all these deadlines, the one with the greatest stamp counts.
 *
 * From the deadline on, the field is *due*: its records that began before record_end() are hidden. They stay in the store
 * until a tombstone *frees* them. Once the sweep has reported a field, its memory counts like that of an expired key. */
#ifndef KV_DATA_DEADLINES_H
#define KV_DATA_DEADLINES_H

#include "kv/base/moment.h"
#include "kv/data/store.h"

/* What the store has of a field, hidden or not. Valid until the store changes. */
struct stored_field {
    struct record own; /* stamp 0 = it has no living record of its own */
    struct record deadline; /* the one that counts, without a value; stamp 0 = none */
    uint64_t shares_since; /* the greatest `since` of its shares; 0 = it has none */
    uint64_t deadline_shares_since; /* the same for its deadline shares alone */
    uint64_t begun; /* the least `since` of its records */
    uint64_t hidden_since; /* the greatest `since` of the records that its deadline hides */
    uint64_t bytes; /* of memory */
    bool has_increments; /* a share that is no deadline */
};

/* field: only its key, database and part are used. The records in *found borrow them. */
void store_find_field(struct store *s, const struct record *field, struct stored_field *found);

/* Returns false if no field of the key has a deadline. key, here and below: only its key and database are used. */
bool store_has_deadlines(struct store *s, const struct record *key);

/* If the key is a hash that has only due fields, returns the last of their deadlines. Otherwise returns 0. */
uint64_t store_all_due(struct store *s, const struct record *key, uint64_t wall_ms);

/* Returns true if the key that a pass over STORE_KEYS has just visited has only due fields. */
bool store_cursor_is_due(const struct store_cursor *c, uint64_t wall_ms);

/* Returns the key's first deadline after wall_ms; UINT64_MAX = there is none. */
uint64_t store_next_deadline(struct store *s, const struct record *key, uint64_t wall_ms);

/* --- writes: replica_parts.c --- */

struct replica;
struct vector;

/* Writes the tombstone of a field that is due. Otherwise it would hide an increment, or come back with a new deadline.
 * of: a record of the field. Returns 0, -ENOMEM or -ENOSPC, like the next one. */
[[nodiscard]] int replica_end_due_field(struct replica *r, struct moment now,
                                        const struct record *of);

/* Call it before a peer's deadline share is merged. Like replica_life_arrives(), it deletes an earlier life, which the new
 * deadline would bring back. */
[[nodiscard]] int replica_deadline_arrives(struct replica *r, struct moment now,
                                           const struct record *rec, const struct vector *delta);

/* --- freeing --- */

/* Returns the tombstone that frees a due field, without a stamp. All nodes give it the same `since`, so none of them
 * deletes what another one has written after the deadline. */
static inline struct record field_tombstone(const struct record *due)
{
    return (struct record){.key = due->key,
                           .part = due->part,
                           .expires_ms = due->expires_ms,
                           .since = record_end(due),
                           .database = due->database,
                           .tombstone = true,
                           .kind = RECORD_FIELD};
}

static inline bool record_frees_field(const struct record *rec)
{
    return rec->kind == RECORD_FIELD && rec->tombstone && rec->expires_ms != 0;
}

/* Returns true if the record has only freed what was due, which clients cannot notice. rec: just merged. A listener of
 * changes may call this. */
bool store_has_only_freed(const struct store *s, const struct record *rec);

/* The same for a field that was due by wall_ms, even if the sweep has not come so far. */
bool store_has_freed_by(const struct store *s, const struct record *rec, uint64_t wall_ms);

/* Returns a lower bound for all deadlines. */
uint64_t store_earliest_deadline(const struct store *s);

/* Lets the sweep pass over each expiry that was written up to this stamp, and over all due fields. 0 ends that. */
void store_spare_expiries(struct store *s, uint64_t stamp);

/* Returns true if the counts of live keys may be too high, because the sweep has not caught up since the node started, or
 * waits for the peers to confirm the clock. */
bool store_awaits_first_sweep(const struct store *s, uint64_t started_ms, uint64_t wall_ms);

/* Returns true if fields or keys have arrived that had already expired, and the sweep has not finished since. */
bool store_has_overdue(const struct store *s);

/* Returns how many due fields the sweep has ever found. */
uint64_t store_swept_fields(const struct store *s);

/* Goes on with a search for the swept fields that were due at until_ms. Each key and field takes 1 from *budget. Returns
 * false if that is used up, or at the end of the store. *due points into the store. The next call finds the same field,
 * unless the caller has freed it or has called store_spare_due(). */
bool store_next_due(struct store *s, uint64_t until_ms, uint64_t *budget, struct record *due);
void store_spare_due(struct store *s);

#endif
