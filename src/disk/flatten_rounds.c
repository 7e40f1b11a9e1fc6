/* Sorts the samples, and chooses the bounds of each round among them. */
#include "kv/disk/flatten_rounds.h"

#include <errno.h>
#include <stdlib.h>

/* Where a record is in the order. */
struct round_sample {
    struct bytes key, name; /* name: empty if the parts are in the order of their hashes */
    uint64_t name_hash;
    uint8_t database, place;
    uint8_t *copy; /* owned: the bytes of `key` and `name`; NULL = they are borrowed */
};

static struct round_sample round_sample_of(const struct record *rec)
{
    const struct kind *kind = &record_kinds[rec->kind];
    struct round_sample s = {.key = rec->key, .database = rec->database, .place = kind->place};
    if (kind->name_order)
        s.name = rec->part;
    else if (kind->is_element)
        s.name_hash = hash_key(rec->part);
    return s;
}

static int round_compare_keys(const struct round_sample *a, const struct round_sample *b)
{
    return a->database != b->database ? a->database - b->database : bytes_compare(a->key, b->key);
}

static int round_compare_parts(const struct round_sample *a, const struct round_sample *b)
{
    if (a->place != b->place)
        return a->place - b->place;
    if (a->name_hash != b->name_hash)
        return a->name_hash < b->name_hash ? -1 : 1;
    return bytes_compare(a->name, b->name);
}

static int round_compare_samples(const void *a, const void *b)
{
    int order = round_compare_keys(a, b);
    return order != 0 ? order : round_compare_parts(a, b);
}

static int round_compare_to_bound(const struct round_sample *s, struct round_bound bound)
{
    int order = round_compare_keys(s, bound.sample);
    if (order != 0)
        return order;
    return bound.edge == ROUND_BEFORE_PART ? round_compare_parts(s, bound.sample) : -bound.edge;
}

static bool round_splits_key(struct round_bound bound)
{
    return bound.sample != nullptr && bound.edge == ROUND_BEFORE_PART;
}

static struct round_sample *rounds_samples(const struct rounds *r, size_t *count)
{
    *count = buffer_size(&r->samples) / sizeof(struct round_sample);
    return (struct round_sample *)(void *)r->samples.data;
}

void rounds_init(struct rounds *r, struct allocator *allocator)
{
    *r = (struct rounds){};
    buffer_init(&r->samples, allocator);
}

void rounds_close(struct rounds *r)
{
    size_t count;
    struct round_sample *samples = rounds_samples(r, &count);
    for (size_t i = 0; i < count; i++)
        allocator_free(r->samples.allocator, samples[i].copy);
    buffer_close(&r->samples);
}

int rounds_sample(struct rounds *r, const struct record *rec)
{
    struct round_sample s = round_sample_of(rec);
    if (buffer_reserve(&r->samples, sizeof s) != nullptr)
        s.copy = allocator_alloc(r->samples.allocator, s.key.size + s.name.size + 1);
    if (s.copy == nullptr)
        return -ENOMEM;
    bytes_copy(s.key, s.copy);
    bytes_copy(s.name, s.copy + s.key.size);
    s.key.data = s.copy;
    s.name.data = s.copy + s.key.size;
    buffer_append(&r->samples, bytes_of(&s, sizeof s));
    return 0;
}

void rounds_advance(struct rounds *r)
{
    size_t count, passed = 0;
    struct round_sample *samples = rounds_samples(r, &count);
    struct round_bound from = r->from = r->to;
    if (from.sample == nullptr)
        qsort(samples, count, sizeof *samples, round_compare_samples);
    while (from.sample != nullptr && passed < count &&
           round_compare_to_bound(&samples[passed], from) <= 0)
        passed++;
    size_t last = passed + ROUND_SAMPLES - 1;
    const struct round_sample *end = last < count ? &samples[last] : nullptr;
    if (end != nullptr && from.sample != nullptr && round_compare_keys(from.sample, end) == 0)
        r->to = (struct round_bound){end, ROUND_BEFORE_PART};
    else if (round_splits_key(from))
        r->to = (struct round_bound){from.sample, ROUND_AFTER_KEY};
    else
        r->to = (struct round_bound){end, ROUND_BEFORE_KEY};
}

static bool is_about_whole_key(const struct record *rec)
{
    return rec->kind == RECORD_KEY || rec->kind == RECORD_EXPIRY;
}

bool rounds_include(const struct rounds *r, const struct record *rec)
{
    struct round_sample s = round_sample_of(rec);
    const struct round_bound *split = round_splits_key(r->from) ? &r->from : &r->to;
    if (is_about_whole_key(rec) && round_splits_key(*split))
        return round_compare_keys(&s, split->sample) == 0;
    return (r->from.sample == nullptr || round_compare_to_bound(&s, r->from) >= 0) &&
           (r->to.sample == nullptr || round_compare_to_bound(&s, r->to) < 0);
}

bool rounds_repeat(const struct rounds *r, const struct record *rec)
{
    return round_splits_key(r->from) && is_about_whole_key(rec);
}
