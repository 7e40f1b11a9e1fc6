/* Reads inputs, explains their plan, and copies their keys into one backup for each shard. */
#ifndef KV_TOOLS_RESTORE_PAYLOAD_H
#define KV_TOOLS_RESTORE_PAYLOAD_H

#include "plan.h"

struct payload {
    struct tool *tool;
    struct plan plan;
    struct sink sinks[SHARDS_MAX];
    struct source sources[];
};

/* Returns the inputs as sources; NULL after an obstacle, which it notes in t->steps. inputs: borrowed; at least one. */
struct payload *payload_new(struct tool *t, const struct input *inputs, size_t count);

/* Makes the plan, says which inputs it uses, and notes its obstacles. map: borrowed. */
void payload_plan(struct payload *c, const struct shard_map *map, bool has_shards,
                  const struct delivery_wishes *wishes);

/* streams: one for each shard; NULL = it gets nothing. is_repeated: the warnings were printed before.
 * Returns 0 or a negative errno. */
int payload_copy(struct payload *c, FILE *const *streams, bool is_repeated);

/* error: of a function that reads an input. */
const char *payload_error_text(int error);

/* c: taken; may be NULL. */
void payload_free(struct payload *c);

#endif
