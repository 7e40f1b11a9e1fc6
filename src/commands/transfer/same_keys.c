/* A file has the parts of a key in any order. So each record is set off against the next stored part, by their hashes. */
#include "same_keys.h"

#include "kv/data/parts.h"

/* A restore gives the items of a list new names, so their ranks count instead. */
static uint64_t hash_of_part(uint8_t kind, uint64_t rank, struct bytes name, struct bytes value)
{
    const uint64_t words[] = {kind, kind == RECORD_ITEM ? rank : hash_key(name), hash_key(value)};
    return hash_key(bytes_of(words, sizeof words));
}

/* Returns false if the stored key has no further part of this kind. */
static bool set_off_part(struct key_comparison *c, struct store *s, const struct record *key,
                         const struct record *rec)
{
    struct parts parts;
    struct part old;
    const uint64_t rank = c->taken[rec->kind]++;
    if (record_kinds[rec->kind].holds != key->holds || !parts_of(s, key, rec->kind, &parts) ||
        rank >= parts_count(&parts))
        return false;
    struct parts_walk walk = parts_walk(&parts, rank);
    if (!parts_next(&walk, &old))
        return false;
    c->balance += hash_of_part(rec->kind, rank, rec->part, rec->value) -
                  hash_of_part(rec->kind, rank, old.name, old.value);
    return true;
}

static bool has_taken_all_parts(const struct key_comparison *c, struct store *s,
                                const struct record *key)
{
    struct parts parts;
    for (enum record_kind kind = RECORD_KEY; kind <= RECORD_KIND_MAX; kind++) {
        const struct kind *k = &record_kinds[kind];
        if (k->holds == key->holds && k->format != 0 && (k->is_element || k->apply != nullptr) &&
            (!parts_of(s, key, kind, &parts) || parts_count(&parts) != c->taken[kind]))
            return false;
    }
    return true;
}

void same_keys_take(struct same_keys *same, struct store *s, uint64_t wall_ms,
                    const struct record *rec, bool is_first)
{
    struct key_comparison *c = &same->last;
    struct record key;
    if (is_first)
        *c = (struct key_comparison){};
    if (rec->kind == RECORD_CLUSTER || c->has_surplus)
        return;
    same->count -= c->is_counted;
    c->has_surplus = rec->tombstone || !store_get_in(s, rec->database, rec->key, wall_ms, &key);
    if (c->has_surplus)
        return;
    if (rec->kind == RECORD_KEY)
        c->has_same_string = bytes_equal(key.value, rec->value);
    else if (is_first)
        c->has_same_string = record_kinds[key.holds].is_element || key.value.size == 0;
    c->has_surplus = rec->kind != RECORD_KEY && !set_off_part(c, s, &key, rec);
    c->is_counted =
        !c->has_surplus && c->has_same_string && c->balance == 0 && has_taken_all_parts(c, s, &key);
    same->count += c->is_counted;
}
