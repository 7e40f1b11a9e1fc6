/* Writes of peers that a flush deletes before they arrive. They never enter the store, but the journal must show them: an undo
 * of the flush lacks them, and has to say so. docs/internals/rewind.md has the rules.
 *
 * A delta omits the writes that a flush has deleted on its sender. The journal then gets a note (replica_log.h):
 *
 *     U  unseen   an origin (8), and its entry in the vector before (8) and after (8) the delta */
#ifndef KV_DATA_FLUSHED_WRITES_H
#define KV_DATA_FLUSHED_WRITES_H

#include "kv/data/replica.h"

/* A time of one origin that only a delta has brought. */
struct unseen_span {
    uint64_t after, through; /* stamps */
};

/* Call it after replica_receive(). Appends the record to the outbox if it is new, and a flush has deleted it.
 * delta: the vector of the delta that brings the record; NULL for a stream or the log. Returns 0, -ENOMEM or -ENOSPC. */
[[nodiscard]] int flushed_writes_keep(struct replica *r, const struct record *rec,
                                      const struct vector *delta);

/* Call it before the node's vector rises to that of a delta. Notes each span that may hide writes of one of the node's flushes.
 * Returns 0, -ENOMEM or -ENOSPC. */
[[nodiscard]] int flushed_writes_note_unseen(struct replica *r, const struct vector *delta);

/* Returns false if the note is of another kind. */
bool flushed_writes_read_note(const struct record *note, struct unseen_span *span);

/* True if the origin has run unseen for a long time before this stamp. */
bool flushed_writes_may_be_in(struct unseen_span span, uint64_t stamp);

#endif
