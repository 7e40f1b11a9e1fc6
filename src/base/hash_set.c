/* Open addressing with linear probing. At most half of the slots are used. */
#include "kv/base/hash_set.h"

#include <errno.h>

#define CAPACITY_MIN 64u

void hash_set_init(struct hash_set *s, struct allocator *allocator)
{
    *s = (struct hash_set){.allocator = allocator};
}

void hash_set_close(struct hash_set *s)
{
    allocator_free(s->allocator, s->slots);
    hash_set_init(s, s->allocator);
}

static uint64_t stored(uint64_t hash)
{
    return hash == 0 ? 1 : hash;
}

/* Returns the slot that has the hash, or the free one where the hash belongs. */
static uint64_t *slot_of(const struct hash_set *s, uint64_t hash)
{
    size_t at = hash & (s->capacity - 1);
    while (s->slots[at] != 0 && s->slots[at] != hash)
        at = (at + 1) & (s->capacity - 1);
    return &s->slots[at];
}

bool hash_set_has(const struct hash_set *s, uint64_t hash)
{
    return s->count > 0 && *slot_of(s, stored(hash)) != 0;
}

static int hash_set_grow(struct hash_set *s)
{
    struct hash_set grown = *s;
    grown.capacity = s->capacity == 0 ? CAPACITY_MIN : 2 * s->capacity;
    grown.slots = allocator_zalloc(s->allocator, grown.capacity * sizeof *s->slots);
    if (grown.slots == nullptr)
        return -ENOMEM;
    for (size_t i = 0; i < s->capacity; i++) {
        if (s->slots[i] != 0)
            *slot_of(&grown, s->slots[i]) = s->slots[i];
    }
    allocator_free(s->allocator, s->slots);
    *s = grown;
    return 0;
}

int hash_set_add(struct hash_set *s, uint64_t hash)
{
    if (2 * s->count == s->capacity && hash_set_grow(s) != 0)
        return -ENOMEM;
    uint64_t *slot = slot_of(s, stored(hash));
    s->count += *slot == 0;
    *slot = stored(hash);
    return 0;
}
