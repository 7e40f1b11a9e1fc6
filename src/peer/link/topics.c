/* Keeps the topics of a node in one hash table for each kind. */

/* If out of memory, uthash must refuse a topic and change nothing. The macros below need a `struct
 * topics *t` and a `bool oom` in scope. */
#define HASH_NONFATAL_OOM          1
#define uthash_nonfatal_oom(topic) (oom = true)
#define uthash_malloc(size)        allocator_alloc(t->allocator, size)
#define uthash_free(pointer, size) allocator_free(t->allocator, pointer)
#include "kv/peer/topics.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

void topics_init(struct topics *t, struct allocator *allocator, uint64_t seed)
{
    *t = (struct topics){.allocator = allocator, .seed = seed};
}

void topics_close(struct topics *t)
{
    for (uint32_t kind = 0; kind < TOPIC_KINDS; kind++) {
        while (t->all[kind] != nullptr)
            topics_remove(t, t->all[kind]);
    }
}

uint32_t topics_count(const struct topics *t, enum topic_kind kind)
{
    return HASH_COUNT(t->all[kind]);
}

static unsigned topics_hash(const struct topics *t, struct bytes name)
{
    return (unsigned)hash_seeded(name, t->seed);
}

struct topic *topics_find(const struct topics *t, enum topic_kind kind, struct bytes name)
{
    struct topic *found = nullptr;
    if (t->all[kind] != nullptr)
        HASH_FIND_BYHASHVALUE(hh, t->all[kind], name.data, (unsigned)name.size,
                              topics_hash(t, name), found);
    return found;
}

static size_t topic_bytes(const struct topic *topic)
{
    return sizeof *topic + topic->hh.keylen + topic->glob.elements.capacity;
}

static void topic_free(struct topics *t, struct topic *topic)
{
    glob_close(&topic->glob);
    allocator_free(t->allocator, topic);
}

/* Returns a topic that is in no table yet, or NULL if out of memory. */
static struct topic *topic_new(struct topics *t, enum topic_kind kind, struct bytes name)
{
    struct topic *topic = allocator_zalloc(t->allocator, sizeof *topic + name.size);
    if (topic == nullptr)
        return nullptr;
    topic->kind = kind;
    list_init(&topic->subscriptions);
    if (name.size > 0)
        memcpy(topic->name, name.data, name.size);
    bool made = glob_init(&topic->glob, kind == TOPIC_PATTERN ? name : bytes_of(nullptr, 0), false,
                          t->allocator);
    if (made)
        return topic;
    topic_free(t, topic);
    return nullptr;
}

struct topic *topics_add(struct topics *t, enum topic_kind kind, struct bytes name)
{
    bool oom = false;
    struct topic *topic = topics_find(t, kind, name);
    if (topic != nullptr)
        return topic;
    topic = topic_new(t, kind, name);
    if (topic == nullptr)
        return nullptr;
    HASH_ADD_KEYPTR_BYHASHVALUE(hh, t->all[kind], topic->name, name.size, topics_hash(t, name),
                                topic);
    if (oom) {
        topic_free(t, topic);
        return nullptr;
    }
    t->bytes += topic_bytes(topic);
    return topic;
}

void topics_remove(struct topics *t, struct topic *topic)
{
    CHECK(list_is_empty(&topic->subscriptions));
    t->bytes -= topic_bytes(topic);
    HASH_DEL(t->all[topic->kind], topic);
    topic_free(t, topic);
}

uint64_t topics_audience(const struct topics *t, enum topic_kind kind, struct bytes channel)
{
    const struct topic *topic = topics_find(t, kind, channel);
    uint64_t clients = topic == nullptr ? 0 : topic->clients;
    topic = kind == TOPIC_CHANNEL ? t->all[TOPIC_PATTERN] : nullptr;
    for (; topic != nullptr; topic = topic->hh.next) {
        if (glob_matches(&topic->glob, channel))
            clients += topic->clients;
    }
    return clients;
}
