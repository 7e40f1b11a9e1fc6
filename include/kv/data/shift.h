/* Up to 0.7.0, a node moved its stamps back after its clock had been ahead, and marked this *shift* in its journal. A reader
 * of such a journal repeats the shift, with these functions and store_shift(). */
#ifndef KV_DATA_SHIFT_H
#define KV_DATA_SHIFT_H

#include "kv/data/stamp.h"
#include "kv/data/vector.h"

/* Lowers a vector to what it still covers: right records above shift->floor may have lost against
 * records that have now moved below them. The node fetches them again. */
void shift_vector(struct vector *v, const struct stamp_shift *shift);

/* Moves a dropped vector. Returns 0, or -ENOMEM or -E2BIG if it has no room for shift->origin. */
[[nodiscard]] int shift_dropped(struct vector *dropped, const struct stamp_shift *shift);

#endif
