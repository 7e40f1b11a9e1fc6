/* The cluster records of the store. Each library of functions is one, so there can be many. */
#include "store_internal.h"

#include "kv/data/cluster_records.h"

#undef uthash_malloc
#undef uthash_free
#define uthash_malloc(size)        allocator_alloc(s->allocator, size)
#define uthash_free(pointer, size) allocator_free(s->allocator, pointer)

/* It stays as long as the store, also if its only record is rolled back. */
struct cluster_name {
    UT_hash_handle hh;
    struct list by_change;
    uint64_t changed; /* store.cluster_changes after its last change */
    struct cluster_version *version; /* owned */
    uint8_t text[];
};

/* What a name has, or has had before an open merge. */
struct cluster_version {
    struct cluster_name *name;
    bool exists; /* otherwise the record has only the name */
    struct record record;
    uint8_t value[];
};

struct cluster_table {
    struct cluster_name *names; /* uthash head */
    bool is_sorted; /* `names` is in the order of cluster_compare_ages() */
    struct list by_change; /* the name that has changed last is at the end */
    struct buffer existing; /* struct cluster_name *: those with a record, by their first merge */
};

static struct cluster_name *cluster_find_name(const struct store *s, struct bytes text)
{
    struct cluster_name *found = nullptr;
    if (s->cluster != nullptr)
        HASH_FIND_BYHASHVALUE(hh, s->cluster->names, text.size == 0 ? (const void *)"" : text.data,
                              (unsigned)text.size, (unsigned)hash_seeded(text, s->hash_seed),
                              found);
    return found;
}

/* Returns NULL after the last name with a record. */
static struct cluster_name *cluster_name_at(const struct store *s, size_t index)
{
    struct cluster_name *name = nullptr;
    if (s->cluster != nullptr && index < buffer_size(&s->cluster->existing) / sizeof(void *))
        memcpy(&name, buffer_bytes(&s->cluster->existing).data + index * sizeof(void *),
               sizeof(void *));
    return name;
}

static bool cluster_view(const struct cluster_name *name, struct record *rec)
{
    if (name == nullptr || !name->version->exists)
        return false;
    *rec = name->version->record;
    return true;
}

bool cluster_records_at(const struct store *s, size_t index, struct record *rec)
{
    return cluster_view(cluster_name_at(s, index), rec);
}

bool cluster_records_find(const struct store *s, struct bytes name, struct record *rec)
{
    return cluster_view(cluster_find_name(s, name), rec);
}

struct bytes cluster_records_get(const struct store *s, const char *name)
{
    struct record rec;
    return cluster_records_find(s, bytes_text(name), &rec) ? rec.value : bytes_text("");
}

const uint64_t *cluster_records_changes(const struct store *s)
{
    return &s->cluster_changes;
}

/* --- walks ----------------------------------------------------------------------------------- */

/* The libraries of a dump.rdb have one stamp, and differ only in their `since`. */
static int cluster_compare_ages(const struct cluster_name *one, const struct cluster_name *other)
{
    const struct record *a = &one->version->record, *b = &other->version->record;
    if (record_since(a) != record_since(b))
        return record_since(a) < record_since(b) ? -1 : 1;
    return bytes_compare(a->part, b->part);
}

bool cluster_records_next(const struct store *s, struct record *rec)
{
    struct cluster_table *t = s->cluster;
    if (t == nullptr)
        return false;
    /* Records arrive in any order. One sort for each walk is cheaper than a search for each merge. */
    if (!t->is_sorted)
        HASH_SRT(hh, t->names, cluster_compare_ages);
    t->is_sorted = true;
    const struct cluster_name *name =
        rec->kind == RECORD_CLUSTER ? cluster_find_name(s, rec->part)->hh.next : t->names;
    while (name != nullptr && !name->version->exists)
        name = name->hh.next;
    return cluster_view(name, rec);
}

bool cluster_records_next_changed(const struct store *s, uint64_t changes, struct record *rec)
{
    if (s->cluster == nullptr)
        return false;
    struct list *head = &s->cluster->by_change;
    struct list *item =
        rec->kind == RECORD_CLUSTER ? cluster_find_name(s, rec->part)->by_change.prev : head->prev;
    if (item == head)
        return false;
    const struct cluster_name *name = container_of(item, struct cluster_name, by_change);
    *rec = name->version->record;
    return name->changed > changes;
}

/* --- changes --------------------------------------------------------------------------------- */

/* A node that starts from a backup lacks records that its vector covers. The digest makes a scrub fetch them. */
static uint64_t cluster_digest(const struct cluster_version *v)
{
    return v->exists ? record_digest(record_identity(&v->record), &v->record) : 0;
}

static void cluster_changed(struct store *s, struct cluster_name *name)
{
    name->changed = ++s->cluster_changes;
    list_remove(&name->by_change);
    list_push_back(&s->cluster->by_change, &name->by_change);
    s->cluster->is_sorted = false;
}

/* Returns a copy of the record, or NULL if out of memory. */
static struct cluster_version *cluster_new_version(struct store *s, struct cluster_name *name,
                                                   const struct record *rec, bool exists)
{
    struct cluster_version *v = allocator_alloc(s->allocator, sizeof *v + rec->value.size);
    if (v == nullptr)
        return nullptr;
    v->name = name;
    v->exists = exists;
    v->record = *rec;
    v->record.key = bytes_text("");
    v->record.part.data = name->text;
    v->record.value.data = v->value;
    if (rec->value.size > 0)
        memcpy(v->value, rec->value.data, rec->value.size);
    return v;
}

static bool cluster_open(struct store *s)
{
    s->cluster = allocator_zalloc(s->allocator, sizeof *s->cluster);
    if (s->cluster == nullptr)
        return false;
    list_init(&s->cluster->by_change);
    buffer_init(&s->cluster->existing, s->allocator);
    return true;
}

/* Adds a name that has no record yet. Returns NULL if out of memory. */
static struct cluster_name *cluster_add_name(struct store *s, struct bytes text)
{
    if (s->cluster == nullptr && !cluster_open(s))
        return nullptr;
    struct cluster_name *name = allocator_zalloc(s->allocator, sizeof *name + text.size);
    if (name == nullptr)
        return nullptr;
    if (text.size > 0)
        memcpy(name->text, text.data, text.size);
    list_init(&name->by_change);
    name->version =
        cluster_new_version(s, name, &(struct record){.kind = RECORD_CLUSTER, .part = text}, false);
    bool oom = name->version == nullptr;
    if (!oom)
        HASH_ADD_KEYPTR_BYHASHVALUE(hh, s->cluster->names, name->text, (unsigned)text.size,
                                    (unsigned)hash_seeded(text, s->hash_seed), name);
    if (!oom)
        return name;
    allocator_free(s->allocator, name->version);
    allocator_free(s->allocator, name);
    return nullptr;
}

/* Returns false if out of memory. */
static bool cluster_list_name(struct cluster_table *t, struct cluster_name *name)
{
    buffer_append(&t->existing, bytes_of(&name, sizeof(void *)));
    bool listed = !buffer_failed(&t->existing);
    t->existing.failed = false; /* the other names are still there */
    return listed;
}

int store_merge_cluster(struct store *s, const struct record *rec)
{
    struct cluster_name *name = cluster_find_name(s, rec->part);
    if (name == nullptr && (name = cluster_add_name(s, rec->part)) == nullptr)
        return -ENOMEM;
    struct cluster_version *old = name->version;
    if (old->exists && record_compare(rec, &old->record) <= 0)
        return STORE_STALE;
    struct cluster_version *fresh = cluster_new_version(s, name, rec, true);
    if (fresh == nullptr || (!old->exists && !cluster_list_name(s->cluster, name))) {
        allocator_free(s->allocator, fresh);
        return -ENOMEM;
    }
    struct partition *p = &s->partitions[STORE_FLUSH_PARTITION];
    store_undo_counts(s, p, 0);
    p->digest += cluster_digest(fresh) - cluster_digest(old);
    if (!undo_pointer(&s->undo, UNDO_CLUSTER, old, nullptr))
        allocator_free(s->allocator, old);
    name->version = fresh;
    cluster_changed(s, name);
    return STORE_MERGED;
}

void store_roll_back_cluster(struct store *s, struct cluster_version *old)
{
    struct cluster_name *name = old->name;
    struct buffer *existing = &s->cluster->existing;
    if (!old->exists) /* the names that came after it are rolled back already */
        buffer_truncate(existing, buffer_size(existing) - sizeof(void *));
    allocator_free(s->allocator, name->version);
    name->version = old;
    cluster_changed(s, name);
}

void store_shift_cluster(struct store *s, const struct stamp_shift *shift)
{
    struct cluster_name *name;
    for (size_t i = 0; (name = cluster_name_at(s, i)) != nullptr; i++) {
        struct cluster_version *v = name->version;
        if (v->record.stamp <= shift->after)
            continue;
        uint64_t digest = cluster_digest(v);
        record_shift(&v->record, shift);
        v->record.origin = shift->origin;
        s->partitions[STORE_FLUSH_PARTITION].digest += cluster_digest(v) - digest;
        cluster_changed(s, name);
    }
}

void store_free_cluster(struct store *s)
{
    if (s->cluster == nullptr)
        return;
    struct cluster_name *next = s->cluster->names;
    HASH_CLEAR(hh, s->cluster->names);
    for (struct cluster_name *name; (name = next) != nullptr;) {
        next = name->hh.next;
        allocator_free(s->allocator, name->version);
        allocator_free(s->allocator, name);
    }
    buffer_close(&s->cluster->existing);
    allocator_free(s->allocator, s->cluster);
}
