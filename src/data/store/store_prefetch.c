/* Prefetches chunks and entries, so that their cache misses overlap. */
#include "store_internal.h"

/* Key and value of most entries are in the first two cache lines. */
static void prefetch_entry(const struct entry *e)
{
    __asm__ volatile(""); /* GCC drops the call of a function that only prefetches */
    __builtin_prefetch(e);
    __builtin_prefetch((const uint8_t *)e + 47);
}

/* The tags and pointers of a chunk with an average number of keys. */
#define PREFETCH_CHUNK_BYTES 320u

static void prefetch_chunk(const struct chunk *c)
{
    for (size_t i = 0; i < PREFETCH_CHUNK_BYTES; i += 64)
        __builtin_prefetch((const uint8_t *)&c->count + i);
}

/* The count and the tags of most chunks. A search then reads only one of the pointers. */
static void prefetch_tags(const struct chunk *c)
{
    __builtin_prefetch(&c->count);
    __builtin_prefetch(c->tags + 31);
}

/* Returns NULL if no key has the tag. c: or NULL. */
static struct entry **first_slot_with(struct chunk *c, uint8_t tag)
{
    for (uint32_t first = 0; c != nullptr && first < c->count; first += CHUNK_STEP) {
        uint64_t matches = chunk_match(c->tags + first, tag);
        if (matches == 0)
            continue;
        uint32_t match = first + chunk_first_match(matches);
        return match < c->count ? &chunk_entries(c)[match] : nullptr;
    }
    return nullptr;
}

/* entries: NULL = none; perhaps of another key, which does no harm. */
static void prefetch_parts(struct entry *const *entries, const struct bytes *parts, size_t count)
{
    struct tree_node *roots[STORE_PREFETCH_MAX];
    bool hidden;
    for (size_t i = 0; i < count; i++)
        roots[i] = entries[i] == nullptr ? nullptr : entry_root(entries[i], &hidden);
    tree_prefetch(roots, parts, count);
}

/* Prefetches the entries of many keys at once, so that their cache misses overlap. Each loop reads
 * what the previous loop has prefetched. */
void store_prefetch(const struct store *s, uint8_t database, const struct bytes *keys,
                    const struct bytes *parts, size_t count)
{
    const struct partition *partitions[STORE_PREFETCH_MAX];
    const struct UT_hash_bucket *buckets[STORE_PREFETCH_MAX];
    struct chunk *chunks[STORE_PREFETCH_MAX];
    struct entry **slots[STORE_PREFETCH_MAX], *entries[STORE_PREFETCH_MAX];
    uint64_t hashes[STORE_PREFETCH_MAX];
    CHECK(count <= STORE_PREFETCH_MAX);
    for (size_t i = 0; i < count; i++) {
        partitions[i] = &s->partitions[store_partition_in(database, keys[i])];
        __builtin_prefetch(partitions[i]);
        __builtin_prefetch(&partitions[i]->digest); /* a write changes it */
        hashes[i] = hash_seeded(keys[i], s->hash_seed);
    }
    for (size_t i = 0; i < count; i++) {
        buckets[i] = &partitions[i]->buckets[chunk_number(partitions[i], hashes[i])];
        __builtin_prefetch(buckets[i]);
    }
    for (size_t i = 0; i < count; i++) {
        struct UT_hash_handle *hh = buckets[i]->hh_head;
        chunks[i] = hh == nullptr ? nullptr : container_of(hh, struct chunk, hh);
        if (hh != nullptr)
            prefetch_tags(chunks[i]);
    }
    for (size_t i = 0; i < count; i++) {
        slots[i] = first_slot_with(chunks[i], chunk_tag(hashes[i]));
        if (slots[i] != nullptr)
            __builtin_prefetch(slots[i]);
    }
    for (size_t i = 0; i < count; i++) {
        entries[i] = slots[i] == nullptr ? nullptr : *slots[i];
        if (entries[i] != nullptr)
            prefetch_entry(entries[i]);
    }
    if (parts != nullptr)
        prefetch_parts(entries, parts, count);
}

/* Maximum keys of a partition. Their entries fit in the L2 cache next to other data. */
#define PREFETCH_PARTITION_KEYS 4000u

void store_prefetch_entries(struct chunk *c)
{
    for (uint32_t i = 0; i < c->count; i++)
        prefetch_entry(chunk_entries(c)[i]);
}

void store_prefetch_partition(const struct store *s, uint32_t partition)
{
    const struct partition *p = &s->partitions[partition];
    if (p->keys > PREFETCH_PARTITION_KEYS)
        return;
    for (uint32_t i = 0; i < p->numbers; i++) {
        if (chunk_at(p, i) != nullptr)
            prefetch_chunk(chunk_at(p, i));
    }
    for (uint32_t i = 0; i < p->numbers; i++) {
        if (chunk_at(p, i) != nullptr)
            store_prefetch_entries(chunk_at(p, i));
    }
}

static_assert(STORE_GROUP_PARTITIONS <= 64, "a word has a bit for each partition of a group");

/* A small table has only one chunk. A drop of its last entry also reads the head of the table. */
void store_prefetch_small(const struct store *s, uint32_t group, uint64_t chosen)
{
    struct chunk *chunks[2 * STORE_GROUP_PARTITIONS];
    size_t count = 0;
    for (; chosen != 0; chosen &= chosen - 1) {
        uint32_t p = group * STORE_GROUP_PARTITIONS + (uint32_t)__builtin_ctzll(chosen);
        const struct partition *tables[] = {&s->partitions[p],
                                            s->dead == nullptr ? nullptr : &s->dead[p]};
        for (size_t i = 0; i < 2; i++) {
            if (tables[i] == nullptr || tables[i]->chunks == nullptr)
                continue;
            chunks[count++] = tables[i]->chunks;
            __builtin_prefetch(tables[i]->buckets);
            __builtin_prefetch(tables[i]->chunks);
            __builtin_prefetch(tables[i]->chunks->tags + CHUNK_STEP);
        }
    }
    for (size_t i = 0; i < count; i++) {
        __builtin_prefetch(chunks[i]->hh.tbl);
        store_prefetch_entries(chunks[i]);
    }
}
