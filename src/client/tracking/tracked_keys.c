/* Keeps the tracked keys in hash tables, and their readers in sorted arrays. */

/* If out of memory, uthash must refuse a key and change nothing. The macros below need a `struct tracked_keys *t` and a
 * `bool oom` in scope. */
#define HASH_NONFATAL_OOM          1
#define uthash_nonfatal_oom(key)   (oom = true)
#define uthash_malloc(size)        allocator_alloc(&t->memory.allocator, size)
#define uthash_free(pointer, size) allocator_free(&t->memory.allocator, pointer)
#include "kv/client/tracked_keys.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

void tracked_keys_init(struct tracked_keys *t, struct allocator *allocator, uint64_t seed)
{
    *t = (struct tracked_keys){.seed = seed};
    counting_allocator_init(&t->memory, allocator);
}

static unsigned tracked_hash(const struct tracked_keys *t, struct bytes name)
{
    return (unsigned)hash_seeded(name, t->seed);
}

static struct tracked_key *tracked_find(const struct tracked_keys *t, bool port, struct bytes name)
{
    struct tracked_key *found = nullptr;
    if (t->of_port[port] != nullptr)
        HASH_FIND_BYHASHVALUE(hh, t->of_port[port], name.size > 0 ? name.data : (const uint8_t *)"",
                              (unsigned)name.size, tracked_hash(t, name), found);
    return found;
}

/* --- reads ----------------------------------------------------------------------------------- */

/* Returns a key with room for one reader, or NULL if out of memory. */
static struct tracked_key *tracked_new(struct tracked_keys *t, bool port, struct bytes name)
{
    bool oom = false;
    struct tracked_key *key = allocator_zalloc(&t->memory.allocator, sizeof *key + name.size);
    if (key == nullptr)
        return nullptr;
    key->readers = &key->only;
    key->capacity = 1;
    if (name.size > 0)
        memcpy(key->name, name.data, name.size);
    HASH_ADD_KEYPTR_BYHASHVALUE(hh, t->of_port[port], key->name, (unsigned)name.size,
                                tracked_hash(t, name), key);
    if (oom) {
        allocator_free(&t->memory.allocator, key);
        return nullptr;
    }
    return key;
}

static void free_readers(struct tracked_keys *t, struct tracked_key *key)
{
    if (key->readers != &key->only)
        allocator_free(&t->memory.allocator, key->readers);
}

/* Removes the clients that have gone first. Otherwise, a key that never changes would collect ids for ever. */
static bool room_for_reader(struct tracked_keys *t, struct tracked_key *key)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < key->count; i++) {
        if (t->is_reader(t, key->readers[i]))
            key->readers[kept++] = key->readers[i];
    }
    t->readers -= key->count - kept;
    key->count = kept;
    if (kept <= key->capacity / 2)
        return true;
    uint64_t *more = allocator_alloc(&t->memory.allocator, sizeof *more * 2 * key->capacity);
    if (more == nullptr)
        return false;
    memcpy(more, key->readers, sizeof *more * kept);
    free_readers(t, key);
    key->readers = more;
    key->capacity *= 2;
    return true;
}

/* Returns the number of readers with a smaller id. */
static uint32_t place_of_reader(const struct tracked_key *key, uint64_t id)
{
    uint32_t low = 0, high = key->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (key->readers[middle] < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

bool tracked_keys_add(struct tracked_keys *t, bool of_leader_port, struct bytes name, uint64_t id)
{
    struct tracked_key *key = tracked_find(t, of_leader_port, name);
    if (key == nullptr && (key = tracked_new(t, of_leader_port, name)) == nullptr)
        return false;
    uint32_t at = place_of_reader(key, id);
    if (at < key->count && key->readers[at] == id)
        return true;
    if (key->count == key->capacity) {
        if (!room_for_reader(t, key))
            return false;
        at = place_of_reader(key, id);
    }
    memmove(key->readers + at + 1, key->readers + at, sizeof id * (key->count - at));
    key->readers[at] = id;
    key->count++;
    t->readers++;
    return true;
}

/* --- the queue ------------------------------------------------------------------------------- */

static void move_to_queue(struct tracked_keys *t, bool port, struct tracked_key *key)
{
    CHECK(key != nullptr);
    HASH_DEL(t->of_port[port], key);
    t->readers -= key->count;
    *(t->first == nullptr ? &t->first : &t->last->next) = key;
    t->last = key;
}

void tracked_keys_change(struct tracked_keys *t, bool of_leader_port, struct bytes name,
                         uint64_t writer)
{
    struct tracked_key *key = tracked_find(t, of_leader_port, name);
    if (key == nullptr)
        return;
    key->writer = writer;
    move_to_queue(t, of_leader_port, key);
}

void tracked_keys_evict(struct tracked_keys *t)
{
    bool port = HASH_COUNT(t->of_port[true]) > HASH_COUNT(t->of_port[false]);
    move_to_queue(t, port, t->of_port[port]);
}

void tracked_keys_pop(struct tracked_keys *t)
{
    struct tracked_key *key = t->first;
    t->first = key->next;
    free_readers(t, key);
    allocator_free(&t->memory.allocator, key);
}

void tracked_keys_clear(struct tracked_keys *t)
{
    while (t->first != nullptr || tracked_keys_count(t) > 0) {
        if (t->first == nullptr)
            tracked_keys_evict(t);
        tracked_keys_pop(t);
    }
}
