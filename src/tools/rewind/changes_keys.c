/* Makes a digest of each key of a backup as clients see it. Stamps, shares and the positions of items do not count. */
#include "changes_internal.h"

#include "kv/data/libraries.h"
#include "kv/data/xstream.h"

#include <time.h>

#define FIRST_CAPACITY 1024u

/* About what an element takes in memory besides its bytes. */
#define ELEMENT_OVERHEAD_BYTES 16u

#define PROGRESS_RECORDS 4096u

/* --- the table ------------------------------------------------------------------------------- */

static struct compared_key **place_of_key(const struct changes *c, unsigned database,
                                          struct bytes name)
{
    for (uint64_t i = hash_seeded(name, c->seed + database);; i++) {
        struct compared_key **place = &c->table[i & (c->capacity - 1)];
        if (*place == NULL ||
            ((*place)->database == database && bytes_equal(compared_name(*place), name)))
            return place;
    }
}

struct compared_key *changes_find(const struct changes *c, unsigned database, struct bytes name)
{
    return c->capacity == 0 ? NULL : *place_of_key(c, database, name);
}

static bool grow_table(struct changes *c)
{
    struct compared_key **old = c->table;
    size_t old_capacity = c->capacity, capacity = old == NULL ? FIRST_CAPACITY : 2 * old_capacity;
    struct compared_key **table =
        allocator_zalloc(&c->x.allocator, capacity * sizeof(struct compared_key *));
    if (table == NULL)
        return false;
    c->table = table;
    c->capacity = capacity;
    for (size_t i = 0; i < old_capacity; i++) {
        if (old[i] != NULL)
            *place_of_key(c, old[i]->database, compared_name(old[i])) = old[i];
    }
    allocator_free(&c->x.allocator, (void *)old);
    return true;
}

static int note_digest(struct changes *c, unsigned database, struct bytes name,
                       const struct key_digest *d)
{
    if (2 * c->count >= c->capacity && !grow_table(c))
        return exchange_out_of_memory(&c->x);
    struct compared_key **place = place_of_key(c, database, name), *k = *place;
    if (k == NULL) {
        k = *place = allocator_zalloc(&c->x.allocator, sizeof *k + name.size);
        if (k == NULL)
            return exchange_out_of_memory(&c->x);
        k->database = (uint16_t)database;
        k->name_bytes = (uint16_t)name.size;
        if (name.size > 0)
            memcpy(k->name, name.data, name.size);
        c->count++;
    }
    k->digest[c->side] = d->sum == 0 ? 1 : d->sum;
    k->growth_bytes += c->side == SIDE_THEN ? (int64_t)d->bytes : -(int64_t)d->bytes;
    k->file_bytes = d->file_bytes;
    k->number = c->number;
    return 0;
}

void changes_free_keys(struct changes *c)
{
    for (size_t i = 0; i < c->capacity; i++)
        allocator_free(&c->x.allocator, c->table[i]);
    allocator_free(&c->x.allocator, (void *)c->table);
}

/* --- reading --------------------------------------------------------------------------------- */

void changes_count_record(struct changes *c)
{
    if (++c->records % PROGRESS_RECORDS != 0 || (uint64_t)time(NULL) == c->reported_s)
        return;
    off_t offset = ftello(c->x.in);
    c->reported_s = (uint64_t)time(NULL);
    c->on_progress(c->x.messages, c->done_bytes + (offset > 0 ? (uint64_t)offset : 0),
                   c->total_bytes);
}

static bool matches_a_pattern(const struct changes *c, struct bytes key)
{
    for (size_t i = 0; i < c->pattern_count; i++) {
        if (glob_matches(&c->patterns[i], key))
            return true;
    }
    return c->pattern_count == 0;
}

static int digest_record(struct exchange *x, const struct record *rec, bool is_new_key)
{
    struct changes *c = container_of(x, struct changes, x);
    changes_count_record(c);
    backup_slots_note(&c->slots[c->side], rec);
    if (library_is_live(rec) && c->pattern_count == 0 &&
        library_name(rec).size <= LIBRARY_NAME_BYTES_MAX)
        return note_digest(c, CHANGES_LIBRARIES, library_name(rec),
                           &(struct key_digest){.sum = hash_seeded(rec->value, c->seed),
                                                .file_bytes = record_bytes(rec)});
    c->digest.file_bytes += record_bytes(rec);
    c->digest.expires_ms = x->shown.expires_ms;
    c->digest.has_value |= shown_is_visible(&x->shown, rec, 0);
    if (!is_new_key)
        return 0;
    x->database = rec->database;
    c->number++;
    c->is_wanted = matches_a_pattern(c, rec->key) && !backup_slots_hide(&c->slots[c->side], rec);
    buffer_truncate(&x->key, 0);
    buffer_append(&x->key, rec->key);
    return buffer_failed(&x->key) ? exchange_out_of_memory(x) : 0;
}

/* The hashes of the elements are added, because their order in a backup can differ between nodes. */
static int digest_value(struct exchange *x, const struct record *rec, struct bytes value)
{
    struct changes *c = container_of(x, struct changes, x);
    struct key_digest *d = &c->digest;
    d->is_visible = c->is_wanted;
    d->has_string |= !record_kinds[rec->kind].is_element;
    if (!c->is_wanted || !record_kinds[rec->kind].is_element)
        return 0;
    uint64_t name = hash_mix(rec->kind == RECORD_ITEM ? hash_mix(c->seed, ++d->items)
                                                      : hash_seeded(rec->part, c->seed),
                             rec->kind);
    if (name == d->last_name) /* a score comes again with each of its shares */
        d->sum -= d->last;
    else
        d->bytes += rec->part.size + value.size + ELEMENT_OVERHEAD_BYTES;
    if (rec->kind == RECORD_XENTRY)
        value = xentry_without_mark(value);
    d->last_name = name;
    d->last = hash_mix(hash_seeded(value, name), x->shown.deadline_ms);
    d->sum += d->last;
    return 0;
}

/* The present was read first, so only its keys are found. */
static void note_expiry(struct changes *c, uint64_t expires_ms)
{
    bool is_since =
        expires_ms > c->x.backup.file.reader.header.created_ms && expires_ms <= c->x.now_ms;
    struct compared_key *k = c->side == SIDE_THEN && is_since
                                 ? changes_find(c, c->x.database, buffer_bytes(&c->x.key))
                                 : NULL;
    if (k != NULL)
        k->has_expired = true;
}

static int digest_end_of_key(struct exchange *x)
{
    struct changes *c = container_of(x, struct changes, x);
    struct key_digest d = c->digest;
    c->digest = (struct key_digest){.sum = 0};
    if (!d.is_visible) {
        if (d.has_value)
            note_expiry(c, d.expires_ms);
        return 0;
    }
    if (d.has_string)
        d.sum += hash_seeded(buffer_bytes(&x->string), c->seed);
    d.sum = hash_mix(d.sum, x->expires_ms);
    d.bytes += buffer_size(&x->string) + buffer_size(&x->key);
    return note_digest(c, x->database, buffer_bytes(&x->key), &d);
}

int changes_read_digests(struct changes *c)
{
    static const struct export_format DIGESTS = {
        .record = digest_record, .add = digest_value, .end_key = digest_end_of_key};
    return export_keys(&c->x, &DIGESTS);
}
