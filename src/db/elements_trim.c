/* Removes ranges of lists and sorted sets. Each element needs a tombstone, unless one tombstone of the key can delete many:
 * see "Trims" in docs/internals/replication.md. The `since` of that tombstone is the *cut*. */
#include "elements_inside.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/data/rdb_origin.h"
#include "kv/peer/horizon.h"

/* How many names the removal of a range copies at a time. */
#define STEP_ELEMENTS 1000U

/* A shorter range gets no cut. */
#define CUT_ELEMENTS_MIN 128U

/* A cut reads all elements that stay. For each one that it removes, so many may stay. */
#define CUT_KEPT_MAX 16U

/* Elements that stay are written again only if that takes at most so many bytes for each removed one: a quarter of a tombstone. */
#define CUT_REWRITE_BYTES 16U

/* About the size of a record, without its name and value. */
#define CUT_RECORD_BYTES 48U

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

/* Returns the greatest cut that all kept elements outlive as they are. Stops once that is not above `useless`. */
static uint64_t cut_below_kept(struct db_elements *e, struct db_range removed, uint64_t horizon,
                               uint64_t useless)
{
    struct kept_walk k;
    struct part part;
    uint64_t cut = horizon;
    for (kept_begin(&k, e, removed); cut > useless && kept_next(&k, &part);)
        cut = part.since < cut ? part.since : cut;
    return cut;
}

static struct record part_record_of(const struct db_elements *e, const struct part *part)
{
    return (struct record){.key = e->key,
                           .database = e->call->database,
                           .kind = (uint8_t)e->type,
                           .part = part->name,
                           .value = part->value};
}

/* Copies the name and value of each kept element that the cut would delete. Returns false if that takes too much, or if one has
 * increments: another node may be adding to them. */
static bool copy_kept(struct db_elements *e, struct db_range removed, uint64_t cut,
                      struct buffer *copies)
{
    struct kept_walk k;
    struct part part;
    uint64_t bytes = 0, bytes_max = (removed.end - removed.first) * CUT_REWRITE_BYTES;
    for (kept_begin(&k, e, removed); kept_next(&k, &part);) {
        struct record rec = part_record_of(e, &part);
        if (part.since >= cut)
            continue;
        bytes += CUT_RECORD_BYTES + e->key.size + part.name.size + part.value.size;
        if (bytes > bytes_max ||
            (e->type == DB_ZSET && store_least_share_origin(k.ranked.store, &rec) != UINT64_MAX))
            return false;
        db_copies_add(copies, part.name, 0);
        db_copies_add(copies, part.value, 0);
    }
    return !buffer_failed(copies);
}

/* With the cut as their `since`, the elements outlive it, but lose against every write that has not arrived yet. */
static bool rewrite_kept(struct db_elements *e, struct bytes copies, uint64_t cut)
{
    struct db_element name;
    struct db_element value;
    int error = 0;
    while (error == 0 && elements_next_copy(&copies, &name) &&
           elements_next_copy(&copies, &value)) {
        struct record rec =
            part_record_of(e, &(struct part){.name = name.name, .value = value.name});
        rec.since = cut;
        error = replica_write(e->call->replica, e->call->now, &rec);
    }
    return elements_written(e, error);
}

/* --- the cut ----------------------------------------------------------------------------------- */

/* Returns a stamp that a cut must exceed, to win against the key's own record. That record must have nothing to lose. */
static uint64_t cut_floor(const struct db_elements *e)
{
    struct store *store = e->call->replica->store;
    struct record own;
    CHECK(store_find_in(store, e->call->database, e->key, &own));
    if (!own.tombstone || own.expires_ms != 0)
        return STAMP_MAX;
    return stamp_greater(stamp_greater(record_since(&own), RDB_STAMPS_END),
                         store_flushed(store, e->call->database));
}

/* Returns the cut, or 0 if none is worth it. The ends of the range stand for the age of its elements.
 * kept: gets the elements that must be written again. */
static uint64_t choose_cut(struct db_elements *e, struct db_range removed, struct buffer *kept)
{
    struct record key = {.key = e->key, .database = e->call->database};
    uint64_t first = since_at(e, removed.first);
    uint64_t last = since_at(e, removed.end - 1);
    uint64_t useless = stamp_greater(first < last ? first : last, cut_floor(e));
    uint64_t horizon = horizon_of_key(e->call->clients->mesh, e->call->now, &key);
    uint64_t cut = cut_below_kept(e, removed, horizon, useless);
    bool is_enough = cut > useless && cut > stamp_greater(first, last);
    if (!is_enough && horizon > useless && copy_kept(e, removed, horizon, kept))
        return horizon;
    buffer_truncate(kept, 0);
    return cut > useless ? cut : 0;
}

/* A member that keeps only its young increments gets another score, and so can leave the range. */
static bool cut_splits_member(struct db_elements *e, uint64_t cut)
{
    return e->type == DB_ZSET && parts_delete_splits(elements_counted(e), cut);
}

/* The kept elements come first, so that a lack of memory cannot lose them. */
static bool write_cut(struct db_elements *e, struct db_range removed)
{
    struct buffer kept;
    buffer_init(&kept, e->call->replica->allocator);
    uint64_t cut = choose_cut(e, removed, &kept);
    bool done = cut == 0 || cut_splits_member(e, cut) ||
                (rewrite_kept(e, buffer_bytes(&kept), cut) && elements_delete(e, cut));
    buffer_close(&kept);
    return done;
}

/* Removes the old elements of a long range by a cut, if it can. *range: then what is left of it. */
static bool cut_range(struct db_elements *e, struct db_range *range)
{
    uint64_t count = db_elements_count(e);
    uint64_t removed = range->end - range->first;
    /* Even a lone node may have forgotten peers, which can return with old writes to the keys of the local port. */
    if (!e->call->session->of_leader_port || count - removed > CUT_KEPT_MAX * removed)
        return true;
    if (!write_cut(e, *range))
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
    if (range.end >= range.first + CUT_ELEMENTS_MIN && !cut_range(e, &range))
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

/* The older end goes first, because a cut below the newer one would have to write the older one again. */
bool db_list_keep(struct db_elements *e, struct db_range kept)
{
    uint64_t count = db_elements_count(e);
    struct db_range left = {0, kept.first};
    if (kept.first >= CUT_ELEMENTS_MIN && since_at(e, 0) < since_at(e, count - 1))
        return db_elements_remove_range(e, left, DB_FORWARD) &&
               db_elements_remove_range(
                   e, (struct db_range){kept.end - kept.first, count - kept.first}, DB_FORWARD);
    return db_elements_remove_range(e, (struct db_range){kept.end, count}, DB_FORWARD) &&
           db_elements_remove_range(e, left, DB_FORWARD);
}
