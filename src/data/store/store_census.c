/* Keeps the census up to date between two counts. */
#include "store_census.h"

void census_set(struct census *census, uint32_t partition, uint64_t bytes)
{
    census->total += bytes - census->bytes[partition];
    census->bytes[partition] = bytes;
}

void store_choose_cache(struct store *s, const struct cache_keys *keys, bool expiring)
{
    s->census.keys = keys;
    s->census.expiring = expiring;
    s->census.uncounted = STORE_PARTITIONS;
}

uint64_t store_cache_level(const struct store *s)
{
    return store_held_bytes(s) - s->census.detached_bytes;
}

void census_note(struct store *s, uint32_t partition, uint64_t before, uint64_t least)
{
    const int64_t sum = (int64_t)(s->census.bytes[partition] + store_cache_level(s) - before);
    census_set(&s->census, partition, sum > (int64_t)least ? (uint64_t)sum : least);
}

/* A write that adds nothing, such as EXPIRE, can make a key evictable. So it leaves one byte, which brings the hand. */
void store_note_cache(struct store *s, const struct record *rec, uint64_t before)
{
    if (rec->flush)
        s->census.uncounted = STORE_PARTITIONS;
    else
        census_note(s, (uint32_t)(record_hash(rec->database, rec->key) >> STORE_PARTITION_SHIFT),
                    before, rec->tombstone ? 0 : 1);
}

uint64_t store_cache_bytes(const struct store *s)
{
    return s->census.uncounted > 0 ? UINT64_MAX : s->census.total;
}
