/* Moves stamps back that this node made while its clock was ahead; see clock.h.
 *
 * The caller plans the shift, reserves memory, writes the shift to the journal, and applies it.
 * Then the replica is a new run: its next writes have a new origin. */
#ifndef KV_DATA_SHIFT_H
#define KV_DATA_SHIFT_H

#include "kv/base/moment.h"
#include "kv/data/stamp.h"
#include "kv/data/vector.h"

#include <stdbool.h>

struct replica;

/* Returns the greatest stamp that a shift would not move. The stamps must have a skew. */
uint64_t shift_last_kept(const struct replica *r, struct moment now);

/* No stamp of the log ever moves. So this returns false, and no shift can end the skew, while one of them is in the future. */
bool shift_spares_log(const struct replica *r, struct moment now);

/* Decides which stamps must move, and by how much. */
struct stamp_shift shift_plan(struct replica *r, struct moment now);

/* Reserves memory. After that, shift_apply() cannot fail. False if out of memory. */
bool shift_reserve(struct replica *r, const struct stamp_shift *shift);

/* Returns how many records were moved. */
uint64_t shift_apply(struct replica *r, struct moment now, const struct stamp_shift *shift);

/* Lowers a vector to what it still covers: right records above shift->floor may have lost against
 * records that have now moved below them. The node fetches them again. */
void shift_vector(struct vector *v, const struct stamp_shift *shift);

/* Moves a dropped vector. Returns 0, or -ENOMEM or -E2BIG if it has no room for shift->origin. */
int shift_dropped(struct vector *dropped, const struct stamp_shift *shift);

#endif
