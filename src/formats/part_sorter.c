/* Keeps the fields or members of one key, and returns them by their places. */
#include "kv/formats/part_sorter.h"

#include "kv/data/field_place.h"
#include "kv/data/listing.h"

#include <errno.h>
#include <stdlib.h>

/* A tool may share its memory limit with a node. The hashes whose order Redis keeps are far smaller. */
#define SORTED_BYTES_MAX (1U << 20)

struct kept_part {
    struct record rec; /* its pointers are stale */
    size_t text_at;
};

struct kept_name {
    uint64_t born;
    uint32_t first, end; /* in `kept` */
};

void part_sorter_init(struct part_sorter *s, struct allocator *allocator,
                      int (*read)(struct part_sorter *s, struct record *rec))
{
    *s = (struct part_sorter){.read = read};
    buffer_init(&s->texts, allocator);
    buffer_init(&s->kept, allocator);
    buffer_init(&s->names, allocator);
}

void part_sorter_close(struct part_sorter *s)
{
    buffer_close(&s->texts);
    buffer_close(&s->kept);
    buffer_close(&s->names);
}

static struct kept_name *sorter_names(const struct part_sorter *s)
{
    return (void *)(s->names.data + s->names.start);
}

static size_t sorter_name_count(const struct part_sorter *s)
{
    return buffer_size(&s->names) / sizeof(struct kept_name);
}

static struct kept_name *sorter_last_name(const struct part_sorter *s)
{
    return &sorter_names(s)[sorter_name_count(s) - 1];
}

static struct record sorter_record(const struct part_sorter *s, uint32_t index)
{
    struct kept_part p;
    memcpy(&p, buffer_bytes(&s->kept).data + index * sizeof p, sizeof p);
    p.rec.key.data = buffer_bytes(&s->texts).data;
    p.rec.part.data = p.rec.key.data + p.text_at;
    p.rec.value.data = p.rec.part.data + p.rec.part.size;
    return p.rec;
}

static bool is_sortable(const struct record *rec)
{
    return (rec->kind == RECORD_FIELD || rec->kind == RECORD_MEMBER) &&
           (!rec->tombstone || record_is_place_note(rec));
}

/* Tombstones of parts can stand between the sections of a changed key: see kv/disk/flatten_rounds.h. */
static bool sorter_key_goes_on(const struct part_sorter *s)
{
    const struct record *rec = &s->ahead;
    return s->ahead_outcome > 0 &&
           (rec->kind == s->key.kind || (rec->tombstone && rec->kind != RECORD_KEY)) &&
           rec->database == s->key.database &&
           bytes_equal(rec->key, bytes_of(buffer_bytes(&s->texts).data, s->key.key.size));
}

/* Returns false if out of memory. */
static bool sorter_keep(struct part_sorter *s, const struct record *rec)
{
    struct kept_part p = {*rec, buffer_size(&s->texts)};
    uint32_t index = (uint32_t)(buffer_size(&s->kept) / sizeof p);
    struct kept_name fresh = {rec->stamp, index, index};
    if (index == 0 || (is_sortable(rec) &&
                       !bytes_equal(sorter_record(s, sorter_last_name(s)->first).part, rec->part)))
        buffer_append(&s->names, bytes_of(&fresh, sizeof fresh));
    buffer_append(&s->kept, bytes_of(&p, sizeof p));
    buffer_append(&s->texts, rec->part);
    buffer_append(&s->texts, rec->value);
    if (buffer_failed(&s->names) || buffer_failed(&s->kept) || buffer_failed(&s->texts))
        return false;
    struct kept_name *name = sorter_last_name(s);
    name->end++;
    if (record_is_place_note(rec))
        name->born = record_since(rec);
    else if (!rec->tombstone &&
             (rec->share == 0 || rec->stamp < name->born)) /* shares come first */
        name->born = rec->stamp;
    return true;
}

static int compare_kept_names(const void *left, const void *right)
{
    const struct kept_name *a = left, *b = right;
    if (a->born != b->born)
        return a->born < b->born ? -1 : 1;
    return (a->first > b->first) - (a->first < b->first);
}

/* Keeps the records of the key that is ahead. Returns false if out of memory. */
static bool sorter_read_key(struct part_sorter *s)
{
    s->key = s->ahead;
    buffer_truncate(&s->kept, 0);
    buffer_truncate(&s->texts, 0);
    if (buffer_reserve(&s->texts, s->key.key.size + 1) == nullptr) /* all texts can be empty */
        return false;
    buffer_append(&s->texts, s->key.key);
    do {
        size_t bytes = buffer_size(&s->texts) + buffer_size(&s->kept) + record_bytes(&s->ahead);
        s->is_large = bytes > SORTED_BYTES_MAX || sorter_name_count(s) > LISTING_MAX;
        if (s->is_large && (is_sortable(&s->ahead) || sorter_name_count(s) > LISTING_MAX))
            return true;
        if (s->is_large)
            break;
        if (!sorter_keep(s, &s->ahead))
            return false;
        s->ahead_outcome = s->read(s, &s->ahead);
    } while (sorter_key_goes_on(s));
    qsort(sorter_names(s), sorter_name_count(s), sizeof(struct kept_name), compare_kept_names);
    return true;
}

int part_sorter_next(struct part_sorter *s, struct record *rec)
{
    if (sorter_name_count(s) == 0) {
        if (!s->has_ahead)
            s->ahead_outcome = s->read(s, &s->ahead);
        s->is_large = s->is_large && sorter_key_goes_on(s);
        if (!s->is_large && s->ahead_outcome > 0 && is_sortable(&s->ahead) && !sorter_read_key(s))
            return -ENOMEM;
    }
    s->has_ahead = sorter_name_count(s) > 0;
    if (!s->has_ahead) {
        *rec = s->ahead;
        return s->ahead_outcome;
    }
    struct kept_name *name = sorter_names(s);
    *rec = sorter_record(s, name->first++);
    if (name->first == name->end)
        buffer_consume(&s->names, sizeof *name);
    return 1;
}
