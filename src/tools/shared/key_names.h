/* A set of names of keys, in the order of their arrival. A set that is zeroed is empty. */
#ifndef KV_TOOLS_SHARED_KEY_NAMES_H
#define KV_TOOLS_SHARED_KEY_NAMES_H

#include "kv/base/bytes.h"

struct key_names {
    struct key_name *first; /* owned; the uthash head */
};

/* name: copied. Returns 1 if the name is new, 0 if the set has it, or -ENOMEM. */
int key_names_add(struct key_names *set, struct bytes name);

bool key_names_has(const struct key_names *set, struct bytes name);
size_t key_names_count(const struct key_names *set);

/* Returns the name at *at, which begins as set->first, and advances *at. At the end, *at is NULL. */
struct bytes key_names_next(const struct key_name **at);

void key_names_clear(struct key_names *set);

#endif
