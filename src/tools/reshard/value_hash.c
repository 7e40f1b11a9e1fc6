/* Rewrites the DUMP of a small hash or set in the order of the store, and hashes the result. */
#include "value_hash.h"

#include "kv/data/listing.h"
#include "kv/rdb/read_value.h"
#include "kv/rdb/write.h"

#include <errno.h>
#include <stdlib.h>

struct small_value {
    struct buffer texts;
    uint8_t kind;
    size_t count;
    struct small_element {
        uint64_t order, expires_ms;
        size_t offset, name_bytes, value_bytes; /* in `texts` */
    } elements[LISTING_MAX];
};

/* Stops at any other value, which has the order of the store already. */
static int take_small_element(void *context, struct record *rec)
{
    struct small_value *v = context;
    if ((rec->kind != RECORD_FIELD && rec->kind != RECORD_MEMBER) || v->count == LISTING_MAX)
        return -ECANCELED;
    v->kind = rec->kind;
    v->elements[v->count++] =
        (struct small_element){parts_order(rec->part), rec->expires_ms, buffer_size(&v->texts),
                               rec->part.size, rec->value.size};
    buffer_append(&v->texts, rec->part);
    buffer_append(&v->texts, rec->value);
    return buffer_failed(&v->texts) ? -ENOMEM : 0;
}

static int compare_small_elements(const void *one, const void *other)
{
    const struct small_element *a = one, *b = other;
    return (a->order > b->order) - (a->order < b->order);
}

/* False if out of memory. */
static bool write_in_store_order(struct small_value *v, struct buffer *payload)
{
    struct rdb_writer w;
    qsort(v->elements, v->count, sizeof v->elements[0], compare_small_elements);
    rdb_writer_init(&w, payload->allocator);
    for (const struct small_element *e = v->elements; e < v->elements + v->count; e++) {
        const uint8_t *name = buffer_bytes(&v->texts).data + e->offset;
        rdb_writer_add(&w, v->kind, bytes_of(name, e->name_bytes),
                       bytes_of(name + e->name_bytes, e->value_bytes));
        rdb_writer_expire_field(&w, e->expires_ms);
    }
    rdb_writer_payload(&w, payload);
    rdb_writer_close(&w);
    return !buffer_failed(payload);
}

uint64_t value_hash(struct bytes payload)
{
    struct allocator allocator = allocator_of_c_library();
    struct small_value v = {.count = 0};
    struct rdb_sink sink = {.take = take_small_element, .context = &v};
    struct buffer sorted;
    const char *why = nullptr;
    buffer_init(&v.texts, &allocator);
    buffer_init(&sorted, &allocator);
    if (rdb_read_payload(payload, &allocator, &sink, &why) == 0 && v.count > 1 &&
        write_in_store_order(&v, &sorted))
        payload = buffer_bytes(&sorted);
    uint64_t hash = hash_key(payload);
    buffer_close(&v.texts);
    buffer_close(&sorted);
    return hash;
}
