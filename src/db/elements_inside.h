/* What the files behind the door share about the parts of keys. */
#ifndef KV_DB_ELEMENTS_INSIDE_H
#define KV_DB_ELEMENTS_INSIDE_H

#include "kv/client/bulk.h"
#include "kv/data/replica.h"
#include "kv/db/elements.h"

/* Finds the parts again. If memory runs out, there are none, further writes fail, and so does the reply. */
void elements_refresh(struct db_elements *e);

/* Returns the parts as they are now, to find one by its name. */
static inline struct parts *elements_parts(struct db_elements *e)
{
    if (e->inside.written_bytes != e->call->replica->written_bytes)
        elements_refresh(e);
    return &e->inside.parts;
}

/* The same, counted and ready for ranks and walks. */
struct parts *elements_counted(struct db_elements *e);

/* Returns the parts in the order of their ranks. */
struct parts elements_ranked(struct db_elements *e);

/* Walks over any parts. range: within their count. */
struct db_walk elements_walk(struct parts *parts, struct db_range range, bool back);

/* Returns how Redis would pack a collection, or NULL if it is too large for that. parts: counted. */
const char *elements_compact_encoding(struct parts *parts);

/* Returns `has_memory`. If it is false, replaces the reply by an error. */
bool elements_have_memory(struct db_elements *e, bool has_memory);

/* Check one part against the limits of its size, or also against --max-memory. Or reply with an error. */
bool elements_admit_size(struct command_call *call, struct bytes name, struct bytes value);
bool elements_admit(struct db_elements *e, struct bytes name, struct bytes value);

/* Like bulk_admits(), but the error replaces the reply so far. */
bool elements_admit_bulk(struct db_elements *e, const struct bulk *b, const char *advice);

#define ELEMENTS_COPY_IN_STEPS                                                                     \
    "read the elements with a scan or in ranges, and add them to the new key in steps"

/* Adds the record for a part of a key that is written anew. bytes: of its name and value; an item's name is its position. */
void elements_count_new(struct bulk *b, struct bytes key, enum record_kind kind, uint64_t bytes);

/* Adds the tombstones for so many elements. like: only its sizes are used. */
void elements_count_removals(struct bulk *b, const struct db_elements *e, uint64_t count,
                             const struct db_element *like);

/* Write or remove one part of any kind without checks, or reply with an error. The bytes must not point into the store. */
bool elements_write(struct db_elements *e, enum record_kind kind, struct bytes name,
                    struct bytes value);
bool elements_write_record(struct db_elements *e, struct record *rec);
bool elements_erase(struct db_elements *e, enum record_kind kind, struct bytes name);

/* Deletes the parts that began before `since`; 0 = all. Or replies with an error. */
bool elements_delete(struct db_elements *e, uint64_t since);

/* Like elements_delete(), but by a range drop, which deletes only what this node has: see replica_drops_removals(). */
bool elements_drop(struct db_elements *e, uint64_t since);

/* Returns true if a write has returned no error. Otherwise replaces the reply by one. */
bool elements_written(struct db_elements *e, int error);

/* A copy begins with its size and its score. */
#define COPY_HEAD_BYTES (sizeof(uint32_t) + sizeof(double))

/* Takes the next copy of db_copies_add(), with its text as the name. False at the end. */
bool elements_next_copy(struct bytes *rest, struct db_element *copy);

/* Like elements_erase() for the names that db_copies_add() has copied. copies: taken. */
bool elements_erase_copies(struct db_elements *e, enum record_kind kind, struct buffer *copies);

#endif
