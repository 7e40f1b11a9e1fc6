/* Reads parcels, explains their plan, and pours their keys into one backup for each shard. */
#ifndef KV_TOOLS_RESTORE_CARGO_H
#define KV_TOOLS_RESTORE_CARGO_H

#include "plan.h"

struct cargo {
    struct tool *tool;
    struct plan plan;
    struct sink sinks[SHARDS_MAX];
    struct source sources[];
};

/* Returns the parcels as sources; NULL after an obstacle, which it notes in t->steps. parcels: borrowed; at least one. */
struct cargo *cargo_new(struct tool *t, const struct parcel *parcels, size_t count);

/* Makes the plan, says which parcels it uses, and notes its obstacles. map: borrowed. */
void cargo_plan(struct cargo *c, const struct shard_map *map, bool has_shards,
                const struct delivery_wishes *wishes);

/* streams: one for each shard; NULL = it gets nothing. is_repeated: the warnings were printed before.
 * Returns 0 or a negative errno. */
int cargo_pour(struct cargo *c, FILE *const *streams, bool is_repeated);

/* error: of a function that reads a parcel. */
const char *cargo_error_text(int error);

/* c: taken; may be NULL. */
void cargo_free(struct cargo *c);

#endif
