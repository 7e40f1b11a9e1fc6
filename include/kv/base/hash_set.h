/* A set of 64-bit hashes. It takes 16 to 32 bytes for each. The hashes 0 and 1 count as the same. */
#ifndef KV_BASE_HASH_SET_H
#define KV_BASE_HASH_SET_H

#include "kv/base/allocator.h"

#include <stdint.h>

struct hash_set {
    struct allocator *allocator;
    uint64_t *slots; /* 0 = free */
    size_t capacity; /* 0, or a power of two */
    size_t count;
};

/* Allocates nothing. allocator: borrowed for the set's life. */
void hash_set_init(struct hash_set *s, struct allocator *allocator);

/* Frees the memory. The set is then empty and can be used again. */
void hash_set_close(struct hash_set *s);

bool hash_set_has(const struct hash_set *s, uint64_t hash);

/* Returns 0, or -ENOMEM with the set unchanged. */
int hash_set_add(struct hash_set *s, uint64_t hash);

#endif
