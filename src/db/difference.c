#include "difference.h"

#include "elements_inside.h"
#include "kv/base/hash.h"
#include "kv/client/session.h"

#include <stdlib.h>

struct new_part {
    struct bytes name, value; /* they have no data until `texts` is complete */
    uint8_t kind;
    bool is_there; /* the key has it already */
};

/* An entry of the index, which finds new parts by their names. */
struct named_part {
    uint64_t hash;
    struct new_part *part;
};

struct comparison {
    struct db_elements *old;
    struct new_part *parts;
    size_t count, kept, removed;
    size_t first_kept; /* of a list: the items before it are pushed to the left */
    struct buffer surplus[KINDS]; /* for each kind, the names of the old parts that must go */
};

/* The cluster is closed to all other writers, or the slot belongs to another shard. */
static bool is_only_writer(const struct session *s)
{
    return s->transfer_token != 0 || s->reshard_run != 0;
}

void difference_init(struct difference *d, struct command_call *call, struct bytes key,
                     uint64_t expires_ms)
{
    struct db_key found;
    struct parts all;
    *d = (struct difference){};
    buffer_init(&d->copies, db_allocator(call));
    buffer_init(&d->texts, db_allocator(call));
    if (!is_only_writer(call->session) || !db_find(call, key, DB_PEEK, &found) ||
        found.type == DB_STRING || found.expires_ms != expires_ms)
        return;
    d->old = (struct db_elements){
        .call = call, .key = key, .type = found.type, .begin = reply_mark(call->reply)};
    d->is_possible = parts_of(call->replica->store, &found.inside, found.inside.holds, &all) &&
                     !parts_have_deadlines(&all);
    d->old.inside.parts = all;
    d->old.inside.written_bytes = call->replica->written_bytes;
}

void difference_add(struct difference *d, const struct record *rec)
{
    struct new_part part = {
        .name.size = rec->part.size, .value.size = rec->value.size, .kind = rec->kind};
    d->is_possible &= record_kinds[rec->kind].holds == d->old.type && rec->expires_ms == 0;
    if (!d->is_possible)
        return;
    buffer_append(&d->copies, bytes_of(&part, sizeof part));
    buffer_append(&d->texts, rec->part);
    buffer_append(&d->texts, rec->value);
}

void difference_close(struct difference *d)
{
    buffer_close(&d->copies);
    buffer_close(&d->texts);
}

/* --- comparing --------------------------------------------------------------------------------- */

static bool keep_if_equal(struct comparison *c, struct new_part *part, struct bytes old_value)
{
    part->is_there = bytes_equal(part->value, old_value);
    c->kept += part->is_there;
    return part->is_there;
}

static void note_surplus(struct comparison *c, enum record_kind kind, struct bytes name)
{
    db_copies_add(&c->surplus[kind], name, 0);
    c->removed++;
}

static int compare_named_parts(const void *one, const void *other)
{
    const struct named_part *a = one, *b = other;
    if (a->hash != b->hash)
        return a->hash < b->hash ? -1 : 1;
    if (a->part->kind != b->part->kind)
        return a->part->kind - b->part->kind;
    return bytes_compare(a->part->name, b->part->name);
}

static void compare_kind(struct comparison *c, const struct named_part *index,
                         enum record_kind kind)
{
    struct parts parts = parts_beside(elements_parts(c->old), kind);
    struct part old;
    for (struct parts_walk w = parts_walk(&parts, 0); parts_next(&w, &old);) {
        struct new_part wanted = {.name = old.name, .kind = (uint8_t)kind};
        const struct named_part *found =
            bsearch(&(struct named_part){hash_key(old.name), &wanted}, index, c->count,
                    sizeof *index, compare_named_parts);
        if (found != nullptr)
            keep_if_equal(c, found->part, old.value);
        else
            note_surplus(c, kind, old.name);
    }
}

/* Keeps nothing if memory is short, or if a name occurs twice. */
static void compare_by_name(struct comparison *c)
{
    struct allocator *allocator = db_allocator(c->old->call);
    struct named_part *index = allocator_zalloc(allocator, c->count * sizeof *index);
    bool are_unique = true;
    if (index == nullptr)
        return;
    for (size_t i = 0; i < c->count; i++)
        index[i] = (struct named_part){hash_key(c->parts[i].name), &c->parts[i]};
    qsort(index, c->count, sizeof *index, compare_named_parts);
    for (size_t i = 1; i < c->count; i++)
        are_unique &= compare_named_parts(&index[i - 1], &index[i]) != 0;
    for (enum record_kind kind = RECORD_KEY; are_unique && kind <= RECORD_KIND_MAX; kind++) {
        if (record_kinds[kind].holds == c->old->type)
            compare_kind(c, index, kind);
    }
    allocator_free(allocator, index);
}

/* Returns the rank of an old item that equals the middle one of the new list. Of several, that nearest to the middle. */
static uint64_t find_middle_item(struct comparison *c)
{
    struct db_element item;
    struct bytes wanted = c->parts[c->count / 2].value;
    uint64_t middle = db_elements_count(c->old) / 2;
    struct db_walk right =
        db_elements_walk(c->old, (struct db_range){middle, UINT64_MAX}, DB_FORWARD);
    struct db_walk left = db_elements_walk(c->old, (struct db_range){0, middle}, DB_BACKWARD);
    for (uint64_t distance = 0; db_elements_next(&right, &item); distance++) {
        if (bytes_equal(item.value, wanted))
            return middle + distance;
        if (db_elements_next(&left, &item) && bytes_equal(item.value, wanted))
            return left.left;
    }
    return 0;
}

/* Keeps new items from the middle outwards, as long as the old list has them in this order. The others are pushed. */
static void compare_items(struct comparison *c)
{
    struct db_element item;
    uint64_t rank = find_middle_item(c);
    size_t end = c->first_kept = c->count / 2;
    struct db_walk w = db_elements_walk(c->old, (struct db_range){rank, UINT64_MAX}, DB_FORWARD);
    while (db_elements_next(&w, &item)) {
        if (end < c->count && keep_if_equal(c, &c->parts[end], item.value))
            end++;
        else
            note_surplus(c, RECORD_ITEM, item.name);
    }
    w = db_elements_walk(c->old, (struct db_range){0, rank}, DB_BACKWARD);
    while (db_elements_next(&w, &item)) {
        if (c->first_kept > 0 && keep_if_equal(c, &c->parts[c->first_kept - 1], item.value))
            c->first_kept--;
        else
            note_surplus(c, RECORD_ITEM, item.name);
    }
}

/* --- writing ----------------------------------------------------------------------------------- */

static bool write_new_parts(struct comparison *c)
{
    bool done = true;
    for (size_t i = c->first_kept; done && i-- > 0;)
        done = elements_write(c->old, RECORD_ITEM, bytes_of(nullptr, POSITION_LEFT),
                              c->parts[i].value);
    for (size_t i = c->first_kept; done && i < c->count; i++) {
        const struct new_part *p = &c->parts[i];
        struct bytes name = p->kind == RECORD_ITEM ? bytes_of(nullptr, POSITION_RIGHT) : p->name;
        done = p->is_there || elements_write(c->old, p->kind, name, p->value);
    }
    return done;
}

static bool difference_fits(const struct comparison *c)
{
    struct bulk b = {.cells = c->count - c->kept};
    struct db_element old = {};
    for (const struct new_part *p = c->parts; p < c->parts + c->count; p++) {
        size_t name_bytes = p->kind == RECORD_ITEM ? POSITION_BYTES : p->name.size;
        if (!p->is_there)
            elements_count_new(&b, c->old->key, p->kind, name_bytes + p->value.size);
    }
    for (size_t kind = 0; kind < KINDS; kind++) {
        if (buffer_failed(&c->surplus[kind]))
            return false;
        for (struct bytes rest = buffer_bytes(&c->surplus[kind]); elements_next_copy(&rest, &old);)
            elements_count_removals(&b, c->old, 1, &old);
    }
    return bulk_fits(c->old->call, &b);
}

int difference_write(struct difference *d)
{
    struct comparison c = {.old = &d->old,
                           .parts = (void *)d->copies.data,
                           .count = buffer_size(&d->copies) / sizeof *c.parts};
    if (!d->is_possible || c.count == 0 || buffer_failed(&d->copies) || buffer_failed(&d->texts))
        return 0;
    /* The order of a small hash or set follows from the stamps, so all of them must be new. */
    if ((d->old.type == DB_HASH || d->old.type == DB_SET) && c.count <= LISTING_MAX)
        return 0;
    struct bytes rest = buffer_bytes(&d->texts);
    for (struct new_part *p = c.parts; p < c.parts + c.count; p++) {
        p->name.data = rest.data;
        rest = bytes_after(rest, p->name.size);
        p->value.data = rest.data;
        rest = bytes_after(rest, p->value.size);
    }
    for (size_t kind = 0; kind < KINDS; kind++)
        buffer_init(&c.surplus[kind], d->texts.allocator);
    (d->old.type == DB_LIST ? compare_items : compare_by_name)(&c);
    /* Each removal leaves a tombstone. To write the whole key leaves only one. */
    int outcome = c.kept <= c.removed || !difference_fits(&c) ? 0 : write_new_parts(&c) ? 1 : -1;
    for (enum record_kind kind = RECORD_KEY; kind < KINDS; kind++) {
        if (outcome > 0 && !elements_erase_copies(&d->old, kind, &c.surplus[kind]))
            outcome = -1;
        buffer_close(&c.surplus[kind]);
    }
    return outcome;
}
