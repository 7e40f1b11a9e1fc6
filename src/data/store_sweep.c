/* The expiry sweep, and the store's counts and digests. */
#include "store_internal.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

/* --- expiry -------------------------------------------------------------------------------- */

/* The tombstone keeps the time of expiry. So parts that were written before it, and arrive late, are hidden, too. */
static bool turn_into_tombstone(struct store *s, const struct record *rec)
{
    struct record gone = *rec;
    struct place at;
    CHECK(!rec->tombstone); /* tombstones do not expire */
    if (rec->holds != 0) {
        store_locate(s, rec->database, rec->key, &at);
        return store_hide_parts(s, &at);
    }
    gone.tombstone = true;
    gone.value = bytes_of(NULL, 0);
    /* If out of memory, the record stays. Clients do not see it, and the next sweep tries again. */
    return store_merge(s, &gone, false) == STORE_MERGED;
}

static void sweep_begin(struct store *s)
{
    store_cursor_open(&s->sweep, s, s->expire_next);
    s->sweeping = true;
    s->sweep_min = UINT64_MAX;
    s->partitions[s->expire_next].expires_min = UINT64_MAX; /* new records lower it */
}

static void sweep_end(struct store *s)
{
    struct partition *p = &s->partitions[s->expire_next];
    store_cursor_close(&s->sweep);
    s->sweeping = false;
    s->expire_next = (s->expire_next + 1) % STORE_PARTITIONS;
    if (s->sweep_min < p->expires_min)
        p->expires_min = s->sweep_min;
}

/* Visits up to `budget` entries of the current partition. Returns how many it has visited. */
static uint64_t sweep_step(struct store *s, uint64_t wall_ms, uint64_t budget)
{
    struct record rec;
    CHECK(s->sweeping);
    for (uint64_t seen = 0; seen < budget; seen++) {
        if (!store_cursor_next_key(&s->sweep, &rec)) {
            sweep_end(s);
            return seen;
        }
        if (rec.tombstone)
            continue;
        if (record_expired(&rec, wall_ms) && turn_into_tombstone(s, &rec))
            continue;
        if (rec.expires_ms != 0 && rec.expires_ms < s->sweep_min)
            s->sweep_min = rec.expires_ms;
    }
    return budget;
}

/* Lets store_expire() return at once until the next record expires. */
static void sweep_note_earliest(struct store *s)
{
    s->expires_min = UINT64_MAX;
    for (uint32_t p = 0; p < STORE_PARTITIONS; p++) {
        if (s->partitions[p].expires_min < s->expires_min)
            s->expires_min = s->partitions[p].expires_min;
    }
}

bool store_expire(struct store *s, uint64_t wall_ms, uint64_t budget)
{
    uint64_t seen = 0;
    if (!s->sweeping && s->expires_min > wall_ms)
        return false;
    /* One round more than there are partitions: the first may cover only the rest of one. */
    for (uint32_t i = 0; i <= STORE_PARTITIONS && seen < budget; i++) {
        if (!s->sweeping && (s->partitions[s->expire_next].expires_min > wall_ms ||
                             store_is_unpurged(s, s->expire_next))) {
            s->expire_next = (s->expire_next + 1) % STORE_PARTITIONS;
            continue;
        }
        if (!s->sweeping)
            sweep_begin(s);
        seen += sweep_step(s, wall_ms, budget - seen);
    }
    if (seen < budget)
        sweep_note_earliest(s);
    return seen >= budget;
}

/* Everything that began before a stamp in `dropped` is here: see replica_life(). So no EXPIRE can come any more. */
uint64_t store_drop_again(struct store *s, uint32_t partition, const struct vector *dropped)
{
    const struct partition *p = &s->partitions[partition];
    uint64_t settled = vector_greatest(dropped, UINT64_MAX), keys = p->keys;
    struct store_cursor c;
    struct record rec;
    struct place at;
    if ((s->features & RECORD_PARTS) == 0 ||
        (p->expires_min > stamp_wall_ms(settled) && p->tombstone_min > settled))
        return 0;
    store_cursor_open(&c, s, partition);
    while (store_cursor_next_key(&c, &rec)) {
        if (rec.expires_ms == 0 || record_ended(&rec) > settled ||
            !vector_covers(dropped, rec.origin, rec.stamp) ||
            store_parts_newest(s, &rec) < record_end(&rec))
            continue;
        store_locate(s, rec.database, rec.key, &at);
        if (!rec.tombstone && !store_hide_parts(s, &at))
            continue; /* out of memory: tombstone_gc() does it later */
        at.entry = *at.slot;
        store_drop_over_parts(s, &at);
    }
    store_cursor_close(&c);
    return keys;
}

/* --- counts and digests ------------------------------------------------------------------- */

uint64_t store_live_count(const struct store *s)
{
    uint64_t live = 0;
    for (uint32_t i = 0; i < STORE_DATABASES; i++)
        live += store_counted(s->databases[i].live);
    return live;
}

bool store_is_empty(const struct store *s)
{
    return store_live_count(s) == 0 && !store_is_removing(s);
}

uint64_t store_tombstone_count(const struct store *s)
{
    return s->tombstones;
}

uint64_t store_part_count(const struct store *s)
{
    return s->parts;
}

uint64_t store_parts_added(const struct store *s)
{
    return s->parts_added;
}

unsigned store_features(const struct store *s)
{
    return s->features;
}

struct store_database store_database(const struct store *s, uint8_t database)
{
    const struct store_database *d = &s->databases[database];
    return (struct store_database){.live = store_counted(d->live),
                                   .expiring = store_counted(d->expiring)};
}

uint64_t store_memory_bytes(const struct store *s)
{
    return s->forest.memory.bytes;
}

uint64_t store_tombstone_bytes(const struct store *s)
{
    return s->tombstone_memory;
}

uint64_t store_live_bytes(const struct store *s)
{
    return s->live_bytes;
}

uint64_t store_partition_digest(const struct store *s, uint32_t partition)
{
    CHECK(partition < STORE_PARTITIONS);
    return s->partitions[partition].digest;
}

uint64_t store_group_digest(const struct store *s, uint32_t group)
{
    CHECK(group < STORE_GROUPS);
    uint64_t digest = 0;
    for (uint32_t i = 0; i < STORE_GROUP_PARTITIONS; i++)
        digest = hash_mix(digest, s->partitions[group * STORE_GROUP_PARTITIONS + i].digest);
    return digest;
}

uint64_t store_digest(const struct store *s)
{
    uint64_t digest = 0;
    for (uint32_t g = 0; g < STORE_GROUPS; g++)
        digest = hash_mix(digest, store_group_digest(s, g));
    return digest;
}

uint64_t store_partition_stamp_max(const struct store *s, uint32_t partition)
{
    CHECK(partition < STORE_PARTITIONS);
    return s->partitions[partition].stamp_max;
}

uint64_t store_partition_tombstone_min(const struct store *s, uint32_t partition)
{
    CHECK(partition < STORE_PARTITIONS);
    return s->partitions[partition].tombstone_min;
}

uint32_t store_partitions_without_tombstones(struct store *s, uint32_t first, uint64_t below)
{
    uint64_t least = UINT64_MAX;
    if (s->tombstone_min >= below)
        return STORE_PARTITIONS - first;
    for (uint32_t p = first; p < STORE_PARTITIONS; p++) {
        uint64_t stamp = s->partitions[p].tombstone_min;
        if (stamp < below)
            return p - first;
        least = stamp < least ? stamp : least;
    }
    if (first == 0) /* the next ticks need not look again */
        s->tombstone_min = least;
    return STORE_PARTITIONS - first;
}

void store_partition_swept(struct store *s, uint32_t partition, uint64_t tombstone_min)
{
    CHECK(partition < STORE_PARTITIONS);
    s->partitions[partition].tombstone_min = tombstone_min;
    if (tombstone_min < s->tombstone_min)
        s->tombstone_min = tombstone_min;
}
