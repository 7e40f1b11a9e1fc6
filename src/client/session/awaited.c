/* Keeps the keys that clients watch or wait for, and the order of the waits. */

/* If out of memory, uthash must refuse a key and change nothing. The macros below need a `struct awaited *a` and a
 * `bool oom` in scope. */
#define HASH_NONFATAL_OOM          1
#define uthash_nonfatal_oom(key)   (oom = true)
#define uthash_malloc(size)        allocator_alloc(a->allocator, size)
#define uthash_free(pointer, size) allocator_free(a->allocator, pointer)
#include "kv/client/awaited.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

#include <errno.h>
#include <uthash.h>

struct awaited_key {
    UT_hash_handle hh;
    struct list waits; /* struct awaited_wait.of_key, the oldest first */
    struct list readers; /* the same for a stream */
    struct list *unasked; /* the next one of `readers`, or their head */
    struct list ready; /* in awaited.ready */
    uint64_t uses; /* waits and watches */
    uint64_t watches;
    uint64_t changes[2]; /* by awaited_watch.sees_open */
    uint64_t writes[2]; /* those of the changes that are no tombstones */
    /* By sees_open: the bound that awaited_watch() got last. It also holds for earlier watches that are still intact. */
    uint64_t outlives[2];
    struct oplog_position last_changes[2]; /* by awaited_watch.existed; for the leader port */
    uint8_t database;
    uint8_t name[];
};

void awaited_init(struct awaited *a, struct allocator *allocator, struct key_changes *changes,
                  uint64_t seed)
{
    *a = (struct awaited){.allocator = allocator, .changes = changes, .seed = seed};
    list_init(&a->ready);
}

static unsigned awaited_hash(const struct awaited *a, struct bytes key)
{
    return (unsigned)hash_seeded(key, a->seed);
}

struct awaited_key *awaited_find(const struct awaited *a, uint8_t database, struct bytes key)
{
    struct awaited_key *found = nullptr;
    if (a->keys[database] != nullptr)
        HASH_FIND_BYHASHVALUE(hh, a->keys[database], key.data, (unsigned)key.size,
                              awaited_hash(a, key), found);
    return found;
}

static struct awaited_key *awaited_add_key(struct awaited *a, uint8_t database, struct bytes key)
{
    bool oom = false;
    struct awaited_key *made = allocator_zalloc(a->allocator, sizeof *made + key.size);
    if (made == nullptr)
        return nullptr;
    made->database = database;
    list_init(&made->waits);
    list_init(&made->readers);
    made->unasked = &made->readers;
    list_init(&made->ready);
    memcpy(made->name, key.data, key.size);
    HASH_ADD_KEYPTR_BYHASHVALUE(hh, a->keys[database], made->name, (unsigned)key.size,
                                awaited_hash(a, key), made);
    if (oom) {
        allocator_free(a->allocator, made);
        return nullptr;
    }
    a->changes->listeners++;
    return made;
}

/* Returns NULL if out of memory. */
static struct awaited_key *use_key(struct awaited *a, uint8_t database, struct bytes name)
{
    struct awaited_key *key = awaited_find(a, database, name);
    key = key != nullptr ? key : awaited_add_key(a, database, name);
    if (key != nullptr)
        key->uses++;
    return key;
}

static void release_key(struct awaited *a, struct awaited_key *key)
{
    if (--key->uses > 0)
        return;
    a->changes->listeners--;
    list_remove(&key->ready);
    HASH_DEL(a->keys[key->database], key);
    allocator_free(a->allocator, key);
}

/* --- watches ------------------------------------------------------------------------------- */

/* Only a write can create a missing key. A delete or a flush leaves it as it is. */
static uint64_t changes_seen(const struct awaited_watch *watch)
{
    return (watch->existed ? watch->key->changes : watch->key->writes)[watch->sees_open];
}

int awaited_watch(struct awaited *a, struct awaited_watch *watch, uint8_t database,
                  struct bytes key, uint64_t outlives)
{
    watch->key = use_key(a, database, key);
    if (watch->key == nullptr)
        return -ENOMEM;
    watch->changes = changes_seen(watch);
    watch->key->outlives[watch->sees_open] = outlives;
    a->watches++;
    a->watched_keys += watch->key->watches++ == 0;
    return 0;
}

void awaited_unwatch(struct awaited *a, const struct awaited_watch *watch)
{
    a->watches--;
    a->watched_keys -= --watch->key->watches == 0;
    release_key(a, watch->key);
}

static bool deletes_nothing(const struct record *rec, uint64_t outlives)
{
    return rec->tombstone && rec->kind == RECORD_KEY && !rec->flush && rec->expires_ms == 0 &&
           outlives != 0 && record_since(rec) <= outlives;
}

bool awaited_would_count(const struct record *rec, bool existed, uint64_t outlives)
{
    return existed ? !deletes_nothing(rec, outlives) : !rec->tombstone;
}

static void note_last_change(struct awaited_key *key, const struct record *rec)
{
    for (unsigned existed = 0; existed < 2; existed++) {
        if (awaited_would_count(rec, existed, key->outlives[true]))
            key->last_changes[existed] = (struct oplog_position){rec->origin, rec->stamp};
    }
}

void awaited_count_change(struct awaited *a, const struct record *rec, bool repeats)
{
    if (a->watches == 0)
        return;
    struct awaited_key *key =
        rec->flush ? a->keys[rec->database] : awaited_find(a, rec->database, rec->key);
    for (; key != nullptr; key = rec->flush ? key->hh.next : nullptr) {
        if (!deletes_nothing(rec, key->outlives[false]))
            key->changes[false]++;
        if (!deletes_nothing(rec, key->outlives[true]))
            key->changes[true] += !repeats;
        key->writes[false] += !rec->tombstone;
        key->writes[true] += !rec->tombstone && !repeats;
        if (!repeats)
            note_last_change(key, rec);
    }
}

struct bytes awaited_name(const struct awaited_watch *watch)
{
    return bytes_of(watch->key->name, watch->key->hh.keylen);
}

bool awaited_has_changed(const struct awaited_watch *watch)
{
    return changes_seen(watch) != watch->changes;
}

struct oplog_position awaited_last_change(const struct awaited_watch *watch)
{
    CHECK(watch->sees_open && changes_seen(watch) != watch->changes);
    return watch->key->last_changes[watch->existed];
}

/* --- waits --------------------------------------------------------------------------------- */

int awaited_add(struct awaited *a, struct awaited_wait *wait, uint8_t database, struct bytes key)
{
    wait->key = use_key(a, database, key);
    if (wait->key == nullptr)
        return -ENOMEM;
    a->waited_keys += wait->key->uses - wait->key->watches == 1;
    list_push_back(awaited_is_reader(wait) ? &wait->key->readers : &wait->key->waits,
                   &wait->of_key);
    return 0;
}

void awaited_remove(struct awaited *a, struct awaited_wait *wait)
{
    struct awaited_key *key = wait->key;
    if (key->unasked == &wait->of_key)
        key->unasked = wait->of_key.next;
    list_remove(&wait->of_key);
    a->waited_keys -= key->uses - key->watches == 1;
    release_key(a, key);
}

void awaited_note(struct awaited *a, uint8_t database, struct bytes key)
{
    struct awaited_key *found = awaited_find(a, database, key);
    if (found == nullptr)
        return;
    found->unasked = found->readers.next;
    if (list_is_empty(&found->ready))
        list_push_back(&a->ready, &found->ready);
}

static struct awaited_key *first_ready(const struct awaited *a)
{
    return !awaited_has_ready(a) ? nullptr : container_of(a->ready.next, struct awaited_key, ready);
}

bool awaited_ready(const struct awaited *a, uint8_t *database, struct bytes *key)
{
    const struct awaited_key *first = first_ready(a);
    if (first == nullptr)
        return false;
    *database = first->database;
    *key = bytes_of(first->name, first->hh.keylen);
    return true;
}

struct awaited_wait *awaited_first(const struct awaited *a, uint8_t kind)
{
    list_for_each (item, &first_ready(a)->waits) {
        struct awaited_wait *wait = container_of(item, struct awaited_wait, of_key);
        if (wait->kind == kind)
            return wait;
    }
    return nullptr;
}

struct awaited_wait *awaited_next_reader(struct awaited *a)
{
    struct awaited_key *key = first_ready(a);
    struct list *next = key->unasked;
    if (next == &key->readers)
        return nullptr;
    key->unasked = next->next;
    return container_of(next, struct awaited_wait, of_key);
}

void awaited_settle(struct awaited *a)
{
    list_remove(a->ready.next);
}
