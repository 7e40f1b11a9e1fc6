/* Removes ranges of lists and sorted sets. Each element needs a tombstone, unless one tombstone of the key can delete many:
 * see "Trims" in docs/internals/replication.md. That is a *range tombstone*, and its `since` is the *bound*. */
#include "elements_inside.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/data/rdb_origin.h"
#include "kv/peer/horizon.h"

/* How many names the removal of a range copies at a time. */
#define STEP_ELEMENTS 1000U

/* A shorter range gets no range tombstone. */
#define RANGE_ELEMENTS_MIN 128U

/* Writing one reads all elements that stay. For each one that it removes, so many may stay. */
#define RANGE_KEPT_MAX 16U

/* Elements that stay are written again only if that takes at most so many bytes for each removed one: a quarter of a tombstone. */
#define RANGE_REWRITE_BYTES 16U

/* About the size of a record, without its name and value. */
#define RANGE_RECORD_BYTES 48U

/* --- the elements that stay -------------------------------------------------------------------- */

/* A walk over the elements before and after a range. It is valid until the store changes. */
struct kept_walk {
    struct parts ranked;
    struct parts_walk walk;
    struct db_range removed;
};

static void kept_begin(struct kept_walk *k, struct db_elements *e, struct db_range removed)
{
    k->ranked = elements_ranked(e);
    k->walk = parts_walk(&k->ranked, 0);
    k->removed = removed;
}

static bool kept_next(struct kept_walk *k, struct part *part)
{
    if (k->walk.rank == k->removed.first)
        k->walk = parts_walk(&k->ranked, k->removed.end);
    return parts_next(&k->walk, part);
}

static uint64_t since_at(struct db_elements *e, uint64_t rank)
{
    struct part part;
    struct parts ranked = elements_ranked(e);
    struct parts_walk w = parts_walk(&ranked, rank);
    CHECK(parts_next(&w, &part));
    return part.since;
}

/* Returns the greatest bound that all kept elements outlive as they are. Stops once that is not above `useless`. */
static uint64_t bound_below_kept(struct db_elements *e, struct db_range removed, uint64_t horizon,
                                 uint64_t useless)
{
    struct kept_walk k;
    struct part part;
    uint64_t bound = horizon;
    for (kept_begin(&k, e, removed); bound > useless && kept_next(&k, &part);)
        bound = part.since < bound ? part.since : bound;
    return bound;
}

static struct record part_record_of(const struct db_elements *e, const struct part *part)
{
    return (struct record){.key = e->key,
                           .database = e->call->database,
                           .kind = (uint8_t)e->type,
                           .part = part->name,
                           .value = part->value};
}

/* Copies the name and value of each kept element that the range tombstone would delete. Returns false if that takes too much, or if one has
 * increments: another node may be adding to them. */
static bool copy_kept(struct db_elements *e, struct db_range removed, uint64_t bound,
                      struct buffer *copies)
{
    struct kept_walk k;
    struct part part;
    uint64_t bytes = 0, bytes_max = (removed.end - removed.first) * RANGE_REWRITE_BYTES;
    for (kept_begin(&k, e, removed); kept_next(&k, &part);) {
        struct record rec = part_record_of(e, &part);
        if (part.since >= bound)
            continue;
        bytes += RANGE_RECORD_BYTES + e->key.size + part.name.size + part.value.size;
        if (bytes > bytes_max ||
            (e->type == DB_ZSET && store_least_share_origin(k.ranked.store, &rec) != UINT64_MAX))
            return false;
        db_copies_add(copies, part.name, 0);
        db_copies_add(copies, part.value, 0);
    }
    return !buffer_failed(copies);
}

/* With the bound as their `since`, the elements outlive it, but lose against every write that has not arrived yet. */
static bool rewrite_kept(struct db_elements *e, struct bytes copies, uint64_t bound)
{
    struct db_element name;
    struct db_element value;
    int error = 0;
    while (error == 0 && elements_next_copy(&copies, &name) &&
           elements_next_copy(&copies, &value)) {
        struct record rec =
            part_record_of(e, &(struct part){.name = name.name, .value = value.name});
        rec.since = bound;
        error = replica_write(e->call->replica, e->call->now, &rec);
    }
    return elements_written(e, error);
}

/* --- the range tombstone ----------------------------------------------------------------------- */

/* Returns a stamp that a bound must exceed, to win against the key's own record. That record must have nothing to lose. */
static uint64_t bound_floor(const struct db_elements *e)
{
    struct store *store = e->call->replica->store;
    struct record own;
    CHECK(store_find_in(store, e->call->database, e->key, &own));
    if (!own.tombstone || own.expires_ms != 0)
        return STAMP_MAX;
    return stamp_greater(stamp_greater(record_since(&own), RDB_STAMPS_END),
                         store_flushed(store, e->call->database));
}

/* Returns the bound, or 0 if none is worth it. The ends of the range stand for the age of its elements.
 * kept: gets the elements that must be written again. */
static uint64_t choose_bound(struct db_elements *e, struct db_range removed, struct buffer *kept)
{
    struct record key = {.key = e->key, .database = e->call->database};
    uint64_t first = since_at(e, removed.first);
    uint64_t last = since_at(e, removed.end - 1);
    uint64_t useless = stamp_greater(first < last ? first : last, bound_floor(e));
    uint64_t horizon = horizon_of_key(e->call->clients->mesh, e->call->now, &key);
    uint64_t bound = bound_below_kept(e, removed, horizon, useless);
    bool is_enough = bound > useless && bound > stamp_greater(first, last);
    if (!is_enough && horizon > useless && copy_kept(e, removed, horizon, kept))
        return horizon;
    buffer_truncate(kept, 0);
    return bound > useless ? bound : 0;
}

/* A member that keeps only its young increments gets another score, and so can leave the range. */
static bool bound_splits_member(struct db_elements *e, uint64_t bound)
{
    return e->type == DB_ZSET && parts_delete_splits(elements_counted(e), bound);
}

/* The kept elements come first, so that a lack of memory cannot lose them. */
static bool write_range_tombstone(struct db_elements *e, struct db_range removed)
{
    struct buffer kept;
    buffer_init(&kept, e->call->replica->allocator);
    uint64_t bound = choose_bound(e, removed, &kept);
    bool done = bound == 0 || bound_splits_member(e, bound) ||
                (rewrite_kept(e, buffer_bytes(&kept), bound) && elements_delete(e, bound));
    buffer_close(&kept);
    return done;
}

/* Removes the old elements of a long range by a range tombstone, if it can. *range: then what is left of it. */
static bool remove_by_range_tombstone(struct db_elements *e, struct db_range *range)
{
    uint64_t count = db_elements_count(e);
    uint64_t removed = range->end - range->first;
    /* Even a lone node may have forgotten peers, which can return with old writes to the keys of the local port. */
    if (!e->call->session->of_leader_port || count - removed > RANGE_KEPT_MAX * removed)
        return true;
    if (!write_range_tombstone(e, *range))
        return false;
    range->end -= count - db_elements_count(e);
    return elements_have_memory(e, !e->inside.failed);
}

/* --- ranges ------------------------------------------------------------------------------------ */

bool db_elements_remove_range(struct db_elements *e, struct db_range range, enum db_order order)
{
    struct db_element element;
    struct buffer copies;
    /* A delete needs only one record, but would also end what other nodes have pushed meanwhile. */
    if (e->type == DB_LIST && !e->call->replica->has_peers && range.end > 0 &&
        range.end - range.first == db_elements_count(e))
        return elements_delete(e, 0);
    if (range.end >= range.first + RANGE_ELEMENTS_MIN && !remove_by_range_tombstone(e, &range))
        return false;
    for (uint64_t step; range.first < range.end; range.end -= step) {
        struct db_walk w = db_elements_walk(e, range, order);
        step = range.end - range.first < STEP_ELEMENTS ? range.end - range.first : STEP_ELEMENTS;
        buffer_init(&copies, e->call->replica->allocator);
        for (uint64_t i = 0; i < step && db_elements_next(&w, &element); i++)
            db_copies_add(&copies, element.name, 0);
        if (!db_elements_remove_copies(e, &copies))
            return false;
    }
    return true;
}

/* The older end goes first, because a bound below the newer one would have to write the older one again. */
bool db_list_keep(struct db_elements *e, struct db_range kept)
{
    uint64_t count = db_elements_count(e);
    struct db_range left = {0, kept.first};
    if (kept.first >= RANGE_ELEMENTS_MIN && since_at(e, 0) < since_at(e, count - 1))
        return db_elements_remove_range(e, left, DB_FORWARD) &&
               db_elements_remove_range(
                   e, (struct db_range){kept.end - kept.first, count - kept.first}, DB_FORWARD);
    return db_elements_remove_range(e, (struct db_range){kept.end, count}, DB_FORWARD) &&
           db_elements_remove_range(e, left, DB_FORWARD);
}
