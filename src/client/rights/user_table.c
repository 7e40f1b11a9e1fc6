/* A hash table of users that also keeps their order. */
#include "kv/client/users.h"

#include "kv/base/hash.h"
#include "kv/client/token_names.h"
#include "user_internal.h"

#define BUCKETS_MIN 8u

/* The application users of all tokens share this bucket, so they can be listed without a walk over the table. */
#define TOKEN_APPS_BUCKET 0u

/* Only administrators choose the names, so the hash needs no secret. */
static struct user **bucket_of(const struct user_table *t, struct bytes name)
{
    return &t->buckets[token_is_app(name) ? TOKEN_APPS_BUCKET
                                          : hash_key(name) & (t->bucket_count - 1)];
}

static void put_into_bucket(struct user_table *t, struct user *u)
{
    struct user **bucket = bucket_of(t, u->name);
    u->next = *bucket;
    *bucket = u;
}

static bool grow_buckets(struct user_table *t)
{
    size_t count = t->bucket_count == 0 ? BUCKETS_MIN : 2 * t->bucket_count;
    struct user **buckets = allocator_zalloc(t->allocator, count * sizeof(struct user *));
    if (buckets == nullptr)
        return false;
    allocator_free(t->allocator, (void *)t->buckets);
    t->buckets = buckets;
    t->bucket_count = count;
    for (struct user *u = t->oldest; u != nullptr; u = u->newer)
        put_into_bucket(t, u);
    return true;
}

void user_table_close(struct user_table *t)
{
    for (struct user *u = t->oldest, *newer; u != nullptr; u = newer) {
        newer = u->newer;
        user_free(u);
    }
    allocator_free(t->allocator, (void *)t->buckets);
    *t = (struct user_table){};
}

struct user *user_table_find(const struct user_table *t, struct bytes name)
{
    struct user *u = t->count == 0 ? nullptr : *bucket_of(t, name);
    while (u != nullptr && !bytes_equal(u->name, name))
        u = u->next;
    return u;
}

const struct user *user_table_next_token_app(const struct user_table *t, const struct user *after)
{
    if (t->count == 0)
        return nullptr;
    const struct user *u = after == nullptr ? t->buckets[TOKEN_APPS_BUCKET] : after->next;
    while (u != nullptr && !token_is_app(u->name))
        u = u->next;
    return u;
}

bool user_table_add(struct user_table *t, struct user *u)
{
    t->allocator = u->selectors.allocator;
    if (t->count == t->bucket_count && !grow_buckets(t)) {
        user_free(u);
        return false;
    }
    put_into_bucket(t, u);
    u->older = t->newest;
    u->newer = nullptr;
    *(t->newest == nullptr ? &t->oldest : &t->newest->newer) = u;
    t->newest = u;
    t->count++;
    return true;
}

void user_table_remove(struct user_table *t, struct user *u)
{
    struct user **link = bucket_of(t, u->name);
    while (*link != u)
        link = &(*link)->next;
    *link = u->next;
    *(u->older == nullptr ? &t->oldest : &u->older->newer) = u->newer;
    *(u->newer == nullptr ? &t->newest : &u->newer->older) = u->older;
    t->count--;
}
