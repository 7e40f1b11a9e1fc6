/* Cursors over a partition. */
#include "store_internal.h"

/* A cursor goes through the chunks by their numbers, and through each chunk from its end to its
 * beginning. So no key that was not visited yet can get behind it: if a key is removed, the last one
 * of the chunk takes its place. If a chunk is split, keys keep their order or move to the end of the
 * partition. */

void store_cursor_open(struct store_cursor *c, struct store *s, uint32_t partition)
{
    CHECK(partition < STORE_PARTITIONS);
    *c = (struct store_cursor){
        .store = s, .open = true, .partition = partition, .end = partition + 1, .left = UINT32_MAX};
    s->cursors++;
}

void store_cursor_close(struct store_cursor *c)
{
    if (!c->open)
        return;
    CHECK(c->store->cursors > 0);
    c->open = false;
    c->store->cursors--;
}

/* Returns the next entry of the table, or NULL at its end. */
static struct entry **next_slot(struct store_cursor *c, const struct partition *p)
{
    for (; c->number < p->numbers; c->number++, c->left = UINT32_MAX) {
        struct chunk *chunk = chunk_at(p, c->number);
        if (chunk == nullptr)
            continue;
        if (c->left == UINT32_MAX)
            store_prefetch_entries(chunk);
        if (c->left > chunk->count)
            c->left = chunk->count;
        if (c->left > 0) {
            c->store->steps++;
            return &chunk_entries(chunk)[--c->left];
        }
    }
    return nullptr;
}

/* It is much faster to pass the keys that a flush has ended than to free them. Only a purge shows what is left of a key
 * with parts. */
struct entry *store_cursor_next_entry(struct store_cursor *c)
{
    struct store *s = c->store;
    struct partition *p = &s->partitions[c->partition];
    struct entry **slot;
    while (!c->past_keys && (slot = next_slot(c, p)) != nullptr) {
        if (!store_is_unpurged(s, c->partition) || !store_is_flushed(s, *slot))
            return *slot;
        uint32_t keys = p->keys;
        if (((*slot)->size_and_flags & ENTRY_PARTS) == 0)
            continue;
        (void)store_purge_key(s, p, slot); /* if out of memory, the next use tries again */
        if (p->keys == keys)
            return *slot;
    }
    return nullptr;
}

bool store_cursor_next_dead(struct store_cursor *c, struct record *rec)
{
    struct store *s = c->store;
    if (!c->past_keys) {
        c->past_keys = true;
        c->number = 0;
        c->left = UINT32_MAX;
    }
    struct entry **slot = s->dead == nullptr ? nullptr : next_slot(c, &s->dead[c->partition]);
    if (slot != nullptr)
        store_read_dead(s, *slot, rec);
    return slot != nullptr;
}

/* --- the parts of a key -------------------------------------------------------------------- */

/* Returns the entry whose parts are visited, or NULL if it is gone. */
static struct entry *same_entry(struct store_cursor *c)
{
    struct store *s = c->store;
    const struct partition *p = &s->partitions[c->partition];
    struct chunk *chunk = chunk_at(p, chunk_number(p, c->key_hash));
    if (c->changes == s->changes)
        return c->entry;
    for (uint32_t i = 0; chunk != nullptr && i < chunk->count; i++) {
        struct entry *e = chunk_entries(chunk)[i];
        if (chunk->tags[i] == chunk_tag(c->key_hash) && entry_database(e) == c->database &&
            hash_seeded(bytes_of(entry_key(e), entry_key_bytes(e)), s->hash_seed) == c->key_hash)
            return e;
    }
    return nullptr;
}

/* Makes the next record of a cell: its shares in the order of their indexes, and then its own record. So none is
 * missed if others come or go meanwhile. Leaves out what began before `ended`. False if there is none. */
static bool next_of_cell(struct store_cursor *c, const struct cell *cell, uint64_t ended,
                         struct record *rec)
{
    const uint64_t *origins = c->store->forest.origins;
    struct share next = {.id = UINT32_MAX};
    for (unsigned i = 0; cell->counted && i < tally_count(cell->value); i++) {
        struct share share = tally_share(cell->value, i);
        if (share.id < c->share || share.id >= next.id || share.since < ended)
            continue;
        next = share;
    }
    bool own = next.id == UINT32_MAX;
    if (own && (cell->stamp == 0 || cell->since < ended))
        return false;
    uint64_t since = own ? cell->since : next.since;
    *rec = (struct record){.part = cell->name,
                           .stamp = own ? cell->stamp : next.stamp,
                           .origin = origins[own ? cell->origin : next.origin],
                           .share = own ? 0 : share_name(next.id, origins),
                           .expires_ms = own ? cell->expires_ms : 0,
                           .database = c->database,
                           .kind = cell->kind};
    rec->since = since == rec->stamp ? 0 : since;
    if (own)
        rec->value = cell->counted ? tally_base(cell->value) : cell->value;
    else
        rec->value = tally_sum_bytes(&next, c->sum);
    c->share = own ? UINT32_MAX : next.id + 1;
    return true;
}

/* Many items, or parts of a stream, have the same order. They are ordered by the beginning of their name. made: POSITION_BYTES */
static struct bytes name_in_order(const struct store_cursor *c, struct packed cell, uint8_t *made)
{
    const struct kind *kind = &record_kinds[cell_kind(cell.data)];
    if (!kind->name_order || kind->is_sorted)
        return bytes_of(nullptr, 0);
    struct bytes name = cell_full_name(cell, c->store->forest.origins, made);
    name.size = name.size < sizeof c->name ? name.size : sizeof c->name;
    return name;
}

/* Returns whether a cell comes before the part that is visited (< 0), has the same place (0), or comes after it. */
static int compare_place(const struct store_cursor *c, struct packed cell, uint64_t order)
{
    uint8_t made[POSITION_BYTES];
    if (order != c->order)
        return order < c->order ? -1 : 1;
    return bytes_compare(name_in_order(c, cell, made), bytes_of(c->name, c->name_bytes));
}

static void set_place(struct store_cursor *c, struct packed cell, uint64_t order)
{
    uint8_t made[POSITION_BYTES];
    struct bytes name = name_in_order(c, cell, made);
    c->order = order;
    c->cells = c->share = 0;
    c->name_bytes = (uint32_t)name.size;
    if (name.size > 0)
        memcpy(c->name, name.data, name.size);
}

/* Finds the part again that is visited, or the next one if it is gone. False at the end. */
static bool find_part_again(struct store_cursor *c, struct entry *e)
{
    struct tree_place at;
    bool hidden;
    struct tree t = {.forest = &c->store->forest, .root = entry_root(e, &hidden)};
    int place = -1;
    uint32_t passed = 0;
    tree_find(&t,
              &(struct target){.order = c->order,
                               .name = bytes_of(c->name, c->name_bytes),
                               .only_order = c->name_bytes == 0},
              &at);
    bool more = tree_settle(&at);
    for (; more; more = tree_next(&at)) {
        place = compare_place(c, tree_cell(&at), cell_order(tree_cell(&at)));
        if (place > 0 || (place == 0 && passed++ == c->cells))
            break;
    }
    if (!more)
        return false;
    c->page = at.page;
    c->offset = at.offset;
    if (place != 0)
        set_place(c, tree_cell(&at), cell_order(tree_cell(&at)));
    return true;
}

/* Goes to the next part. False if it is in another page. */
static bool pass_part(struct store_cursor *c)
{
    struct tree_page *p = c->page;
    c->store->steps++;
    c->offset += (uint32_t)cell_size(p->cells + c->offset);
    c->share = 0;
    if (c->offset == p->used) {
        c->cells++;
        return false;
    }
    struct packed cell = page_cell(p, c->offset);
    uint64_t order = cell_order(cell);
    if (compare_place(c, cell, order) == 0)
        c->cells++;
    else
        set_place(c, cell, order);
    return true;
}

/* False if the key has no more parts. */
static bool next_part(struct store_cursor *c, struct record *rec)
{
    struct cell cell;
    struct entry *e = same_entry(c);
    uint64_t ended = entry_trim_since(e);
    bool known = c->page != nullptr && c->changes == c->store->changes;
    while (e != nullptr && (known || find_part_again(c, e))) {
        struct tree_page *p = c->page;
        cell_read(page_cell(p, c->offset), &cell);
        if (!cell_is_record(cell.kind)) {
            c->order = part_order_after(cell.kind);
            c->cells = c->share = c->name_bytes = 0;
            c->page = nullptr;
            known = false;
            continue;
        }
        cell.value = cell_full_value(&cell, &c->store->forest.xnames, c->xentry);
        cell.name = cell_full_name(page_cell(p, c->offset), c->store->forest.origins, c->position);
        c->entry = e;
        c->changes = c->store->changes;
        if (c->share < UINT32_MAX && next_of_cell(c, &cell, ended, rec)) {
            rec->key = bytes_of(entry_key(e), entry_key_bytes(e));
            c->passed++;
            return true;
        }
        known = pass_part(c);
        if (!known && ended != 0) { /* see store_cursor_pauses() */
            *rec = (struct record){.tombstone = true};
            c->page = nullptr;
            return true;
        }
    }
    return false;
}

/* False if the cursor has just visited this key, which has moved since then. In a backup, a list would otherwise have
 * its items twice. */
static bool enter_parts(struct store_cursor *c, struct entry *e)
{
    uint64_t hash = hash_seeded(bytes_of(entry_key(e), entry_key_bytes(e)), c->store->hash_seed);
    if (c->key_hash == hash && c->database == entry_database(e))
        return false;
    c->in_parts = true;
    c->entry = e;
    c->changes = c->store->changes;
    c->key_hash = hash;
    c->database = entry_database(e);
    c->first_since = 0;
    store_cursor_seek(c, 0);
    return true;
}

void store_cursor_open_parts(struct store_cursor *c, struct store *s, uint8_t database,
                             struct bytes key, uint64_t order)
{
    struct entry *e = store_find_entry(s, database, key);
    store_cursor_open(c, s, store_partition_in(database, key));
    c->view = STORE_PARTS;
    if (e != nullptr)
        enter_parts(c, e);
    store_cursor_seek(c, order);
}

bool store_cursor_next_part(struct store_cursor *c, struct record *rec)
{
    return c->in_parts && next_part(c, rec);
}

bool store_cursor_is_first(struct store_cursor *c, const struct record *part)
{
    bool hidden;
    struct entry *e = c->entry;
    if (!c->in_parts || entry_has_expiry_part(e) ||
        (e->size_and_flags & (ENTRY_TOMBSTONE | ENTRY_EXPIRES)) != ENTRY_TOMBSTONE)
        return false;
    if (c->first_since == 0)
        c->first_since = tree_sum(&(struct tree){&c->store->forest, entry_root(e, &hidden)}).oldest;
    return record_since(part) == c->first_since;
}

/* --- all records --------------------------------------------------------------------------- */

/* First the keys, each followed by its parts. Then the tombstones of parts. The records of databases belong to the last
 * partition. So who goes through all partitions also finds a flush that has removed keys meanwhile. */
bool store_cursor_next(struct store_cursor *c, struct record *rec)
{
    struct store *s = c->store;
    while (!c->past_keys) {
        if (c->in_parts && next_part(c, rec))
            return true;
        c->in_parts = false;
        struct entry *e = store_cursor_next_entry(c);
        if (e == nullptr)
            break;
        if ((e->size_and_flags & ENTRY_PARTS) != 0 && !enter_parts(c, e))
            continue;
        if (e->stamp != 0) {
            entry_record(e, s->forest.origins, rec);
            if (c->in_parts)
                store_note_parts(e, rec);
            return true;
        }
    }
    return store_cursor_next_dead(c, rec) ||
           (c->partition == STORE_FLUSH_PARTITION && store_next_flush(s, &c->flush, rec));
}

bool store_cursor_next_key(struct store_cursor *c, struct record *rec)
{
    struct entry *e = store_cursor_next_entry(c);
    if (e == nullptr)
        return false;
    c->entry = e;
    entry_record(e, c->store->forest.origins, rec);
    if ((e->size_and_flags & ENTRY_PARTS) != 0)
        store_show_parts(c->store, e, rec);
    return true;
}
