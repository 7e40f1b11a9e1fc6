/* Chooses keys to evict, and makes their tombstones. */
#include "kv/data/eviction.h"

#include "kv/base/check.h"
#include "kv/data/replica.h"

/* With peers, a node keeps this part of the limit free when it makes room for its clients. So the writes that are on
 * their way do not take the other nodes over the limit, which would then free the same room again. */
#define RESERVE_PART 64u

/* A writer may hold so many times its share before other nodes evict its keys. */
#define SHARE_TOLERANCE 2

/* The counts of the writers are halved after so many keys, and after writes of this part of the limit. */
#define HELD_KEYS  2048u
#define ADDED_PART 4u

/* Keys of which find_oldest() chooses one. */
#define SAMPLE_KEYS 16u

/* Entries or pages that are freed at a time. */
#define FREE_STEP 64u

/* --- policies ------------------------------------------------------------------------------ */

static const char *const POLICY_NAMES[EVICTION_POLICIES] = {
    [EVICTION_NONE] = "noeviction",
    [EVICTION_ALLKEYS_LRU] = "allkeys-lru",
    [EVICTION_ALLKEYS_LFU] = "allkeys-lfu",
    [EVICTION_ALLKEYS_RANDOM] = "allkeys-random",
    [EVICTION_VOLATILE_LRU] = "volatile-lru",
    [EVICTION_VOLATILE_LFU] = "volatile-lfu",
    [EVICTION_VOLATILE_RANDOM] = "volatile-random",
    [EVICTION_VOLATILE_TTL] = "volatile-ttl",
};

const char *eviction_policy_name(enum eviction_policy policy)
{
    return POLICY_NAMES[policy];
}

bool eviction_policy_parse(struct bytes name, enum eviction_policy *policy)
{
    for (unsigned i = 0; i < EVICTION_POLICIES; i++) {
        if (bytes_equal_ignoring_case(name, bytes_text(POLICY_NAMES[i]))) {
            *policy = (enum eviction_policy)i;
            return true;
        }
    }
    return false;
}

enum eviction_policy eviction_policy_named(const char *name)
{
    enum eviction_policy policy = EVICTION_NONE;
    CHECK(eviction_policy_parse(bytes_text(name), &policy));
    return policy;
}

static bool needs_expiry(const struct replica *r)
{
    return r->config.eviction_policy >= EVICTION_VOLATILE_LRU;
}

/* --- how much ------------------------------------------------------------------------------ */

uint64_t eviction_counted_bytes(const struct replica *r)
{
    return eviction_is_on(&r->config) ? store_data_bytes(r->store) : store_memory_bytes(r->store);
}

bool eviction_can_make_room(const struct replica *r, uint64_t bytes)
{
    return eviction_is_on(&r->config) && bytes <= r->config.max_memory_bytes &&
           (!needs_expiry(r) || store_has_expiring(r->store));
}

bool eviction_is_due(struct replica *r)
{
    uint64_t limit = r->config.max_memory_bytes;
    if (r->eviction.owed_bytes != 0 && r->has_peers)
        limit -= limit / RESERVE_PART;
    if (eviction_is_on(&r->config) && store_data_bytes(r->store) > limit &&
        eviction_can_make_room(r, 0))
        return true;
    r->eviction.owed_bytes = 0;
    return false;
}

/* --- whose keys ---------------------------------------------------------------------------- */

static struct eviction_writer *find_writer(struct replica *r, uint64_t origin)
{
    struct eviction_writer *writers = r->eviction.writers;
    if (origin == r->origin)
        return &writers[0];
    for (uint32_t i = 1; i < EVICTION_WRITERS; i++) {
        if (writers[i].origin == origin)
            return &writers[i];
    }
    return NULL;
}

static struct eviction_writer *replace_idlest_writer(struct eviction *e, uint64_t origin)
{
    struct eviction_writer *idlest = &e->writers[1];
    for (uint32_t i = 2; i < EVICTION_WRITERS; i++) {
        if (e->writers[i].added_bytes < idlest->added_bytes)
            idlest = &e->writers[i];
    }
    *idlest = (struct eviction_writer){.origin = origin};
    return idlest;
}

void eviction_note_growth(struct replica *r, uint64_t origin, uint64_t bytes)
{
    struct eviction *e = &r->eviction;
    struct eviction_writer *w = find_writer(r, origin);
    if (w == NULL)
        w = replace_idlest_writer(e, origin);
    e->owed_bytes += origin == r->origin ? bytes : 0;
    w->added_bytes += bytes;
    e->added_bytes += bytes;
    if (e->added_bytes <= r->config.max_memory_bytes / ADDED_PART)
        return;
    e->added_bytes /= 2;
    for (uint32_t i = 0; i < EVICTION_WRITERS; i++)
        e->writers[i].added_bytes /= 2;
}

/* w: NULL for a writer that is not counted. */
static void note_held(struct eviction *e, struct eviction_writer *w, uint64_t bytes)
{
    if (w != NULL)
        w->held_bytes += bytes;
    if (++e->passed < HELD_KEYS)
        return;
    e->passed = 0;
    for (uint32_t i = 0; i < EVICTION_WRITERS; i++)
        e->writers[i].held_bytes /= 2;
}

/* A node does not see the reads on other nodes, so it leaves a key to its writer. But each writer's share of the memory
 * must follow its share of the writes. Otherwise a new node would find no room, and the keys of an idle one would stay. */
static bool is_left_to_writer(const struct eviction *e, const struct eviction_writer *w)
{
    const struct eviction_writer *own = &e->writers[0];
    if (w == NULL || w == own)
        return false;
    return (double)w->held_bytes * (double)own->added_bytes <
           SHARE_TOLERANCE * (double)own->held_bytes * (double)w->added_bytes;
}

/* --- evicting ------------------------------------------------------------------------------ */

/* The parts that are still to come could outlive the tombstone, as a fragment of the key. */
static bool may_be_incomplete(const struct replica *r, const struct eviction_run *run,
                              const struct record *key)
{
    return run->receives_delta && record_hash(key->database, key->key) == r->eviction.arriving;
}

static bool next_candidate(struct replica *r, struct eviction_run *run, struct store_candidate *c)
{
    while (store_hand_next(r->store, needs_expiry(r), &run->budget, c)) {
        if (!record_expired(&c->key, run->now.wall_ms) && !may_be_incomplete(r, run, &c->key))
            return true;
    }
    return false;
}

static bool find_unused(struct replica *r, struct eviction_run *run, struct store_candidate *c)
{
    while (next_candidate(r, run, c)) {
        struct eviction_writer *w = find_writer(r, c->writer);
        note_held(&r->eviction, w, c->bytes);
        if (!is_left_to_writer(&r->eviction, w) && !store_hand_spares(c))
            return true;
    }
    return false;
}

static bool find_oldest(struct replica *r, struct eviction_run *run, struct store_candidate *oldest)
{
    struct store_candidate c;
    if (!next_candidate(r, run, oldest))
        return false;
    for (uint32_t i = 1; i < SAMPLE_KEYS && next_candidate(r, run, &c); i++) {
        if (c.written < oldest->written)
            *oldest = c;
    }
    return true;
}

/* If merges have filled this node, its peers are probably full, too. Then all must choose about the same keys, so only
 * stamps may decide. With their own counters, the two sides of a split would evict all keys between them. */
static bool find_victim(struct replica *r, struct eviction_run *run, struct store_candidate *c)
{
    bool by_merges = r->has_peers && store_data_bytes(r->store) >
                                         r->config.max_memory_bytes + r->eviction.owed_bytes;
    return by_merges ? find_oldest(r, run, c) : find_unused(r, run, c);
}

/* The tombstone ends what this node has of the key, and loses against a new value that is on its way. It also ends all
 * that began before `heard`. Otherwise a part that is on its way could outlive the expiry under which it was written:
 * see since_under() in replica_parts.c. */
static uint64_t tombstone_since(struct replica *r, const struct eviction_run *run,
                                const struct record *key)
{
    uint64_t had = store_parts_newest(r->store, key);
    if (had < record_since(key))
        had = record_since(key);
    return stamp_following(had > run->heard ? had : run->heard);
}

bool eviction_next(struct replica *r, struct eviction_run *run, struct record *tombstone)
{
    struct buffer *key = &r->eviction.key;
    struct store_candidate c;
    CHECK(!r->request.open);
    /* What is deleted already must not cost further keys. */
    while (store_has_removed(r->store) && run->budget > 0 && eviction_is_due(r)) {
        store_free_removed(r->store, FREE_STEP);
        run->budget -= run->budget < FREE_STEP ? run->budget : FREE_STEP;
    }
    if (!eviction_is_due(r) || !find_victim(r, run, &c))
        return false;
    buffer_truncate(key, 0);
    buffer_append(key, c.key.key);
    if (buffer_failed(key)) {
        key->failed = false;
        return false;
    }
    *tombstone = (struct record){.key = buffer_bytes(key),
                                 .database = c.key.database,
                                 .since = tombstone_since(r, run, &c.key),
                                 .tombstone = true};
    return true;
}
