/* Removes ranges of lists, sorted sets and streams, as trim_plan.h has planned it. */
#include "trim_plan.h"

#include "kv/data/ages.h"

/* A write can move the parts that are being read, so they pass through a buffer of about this size. */
#define TRIM_BATCH_BYTES (32U << 10)

/* --- the range tombstone ----------------------------------------------------------------------- */

/* With the bound as its `since`, a part outlives the range tombstone, but loses against every write that has not arrived yet. */
static int write_at_bound(struct db_elements *e, uint8_t kind, struct part part, uint64_t bound)
{
    struct record rec = {
        .key = e->key, .database = e->call->database, .kind = kind, .part = part.name};
    rec.value = kind == RECORD_XENTRY ? xentry_without_mark(part.value) : part.value;
    rec.since = bound;
    return replica_write(e->call->replica, e->call->now, &rec);
}

/* Writes the first old parts of kept->range again, and moves the beginning of the range past them. */
static bool rewrite_batch(struct db_elements *e, struct trim_kept *kept, uint64_t bound)
{
    struct parts_walk w = parts_walk(&kept->parts, kept->range.first);
    struct db_element name;
    struct db_element value;
    struct buffer copies;
    struct part part;
    buffer_init(&copies, e->call->replica->allocator);
    for (; kept->range.first < kept->range.end && buffer_size(&copies) < TRIM_BATCH_BYTES;
         kept->range.first++) {
        if (parts_next(&w, &part) && part.since < bound) {
            db_copies_add(&copies, part.name, 0);
            db_copies_add(&copies, part.value, 0);
        }
    }
    bool done = elements_have_memory(e, !buffer_failed(&copies));
    for (struct bytes rest = buffer_bytes(&copies);
         done && elements_next_copy(&rest, &name) && elements_next_copy(&rest, &value);) {
        part = (struct part){.name = name.name, .value = value.name};
        done = elements_written(e, write_at_bound(e, kept->kind, part, bound));
    }
    buffer_close(&copies);
    return done;
}

static bool rewrite_kept(const struct trim_job *job, uint64_t bound)
{
    struct trim_kept kept;
    for (unsigned i = 0; trim_kept_at(job, i, &kept); i++) {
        struct old_parts old = ages_find_old(
            &kept.parts, (struct ages_query){kept.range.first, kept.range.end, bound, UINT64_MAX});
        for (; old.first < old.end && trim_kept_at(job, i, &kept); old.first = kept.range.first) {
            kept.range = (struct db_range){old.first, old.end};
            if (!rewrite_batch(job->elements, &kept, bound))
                return false;
        }
    }
    return elements_have_memory(job->elements, !job->elements->inside.failed);
}

static bool rewrite_expiry(struct db_elements *e, uint64_t bound)
{
    struct record key = {.key = e->key, .database = e->call->database};
    uint8_t value[EXPIRY_DEPENDENT_BYTES];
    struct expiry x;
    if (!store_find_expiry(e->call->replica->store, &key, &x) || x.since >= bound)
        return true;
    struct part part = {.value = expiry_write_dependent(&x, value)};
    return elements_written(e, write_at_bound(e, RECORD_EXPIRY, part, bound));
}

/* What stays comes first, so that a lack of memory cannot lose it. */
static bool write_range_tombstone(const struct trim_job *job, const struct trim_plan *plan)
{
    struct db_elements *e = job->elements;
    struct replica *r = e->call->replica;
    if (plan->drops_horizon && r->has_peers)
        notice_warn_once(&r->notices, e->call->now.mono_ms, nullptr,
                         "a trim had no memory for a tombstone of each element, so it deletes them "
                         "by their age; this can include elements that a local port has added, "
                         "and that have not arrived here yet");
    if (!rewrite_expiry(e, plan->bound) || !rewrite_kept(job, plan->bound) ||
        !(plan->is_drop ? elements_drop : elements_delete)(e, plan->bound))
        return false;
    elements_counted(e); /* removes the old parts now, so that the next command need not wait */
    return elements_have_memory(e, !e->inside.failed);
}

/* --- ranges ------------------------------------------------------------------------------------ */

static bool write_tombstones(struct db_elements *e, struct db_range range, enum db_order order)
{
    struct db_element element;
    struct buffer copies;
    while (range.first < range.end) {
        struct db_walk w = db_elements_walk(e, range, order);
        w.inside.parts.only_ids = true;
        buffer_init(&copies, e->call->replica->allocator);
        for (; range.first < range.end && buffer_size(&copies) < TRIM_BATCH_BYTES; range.end--) {
            if (db_elements_next(&w, &element))
                db_copies_add(&copies, element.name, 0);
        }
        if (!elements_erase_copies(e, (enum record_kind)e->type, &copies))
            return false;
    }
    return true;
}

bool trim_run(const struct trim_job *job, const struct trim_plan *plan, enum db_order order)
{
    struct db_range left = {job->removed[0].first, job->removed[0].end - plan->old[0]};
    struct db_range right = {job->removed[1].first - plan->old[0],
                             job->removed[1].end - plan->old[0] - plan->old[1]};
    return (plan->bound == 0 || write_range_tombstone(job, plan)) &&
           write_tombstones(job->elements, right, order) &&
           write_tombstones(job->elements, left, order);
}

static bool trim_if_it_fits(const struct trim_job *job, enum db_order order)
{
    struct trim_plan plan = trim_plan_of(job);
    return trim_admits(job, &plan) && trim_run(job, &plan, order);
}

bool db_elements_remove_range(struct db_elements *e, struct db_range range, enum db_order order)
{
    if (range.first >= range.end)
        return true;
    /* A delete needs only one record, but would also end what other nodes have pushed meanwhile. */
    if (e->type == DB_LIST && !e->call->replica->has_peers &&
        range.end - range.first == db_elements_count(e))
        return elements_delete(e, 0);
    struct trim_job job = trim_job_of(e, range);
    return trim_if_it_fits(&job, order);
}

/* Unlike a trim, a pop never drops the horizon: its client can ask for fewer items. And a node without peers has no horizon
 * that could protect the items of a later peer. */
static bool suits_pop(const struct db_elements *e, const struct trim_plan *plan)
{
    return plan->bound != 0 && plan->fits && !plan->drops_horizon &&
           (plan->is_drop || e->call->replica->has_peers);
}

bool db_list_take_range(struct db_elements *e, struct db_range range)
{
    if (range.end - range.first >= TRIM_BOUNDED_MIN) {
        struct trim_job job = trim_job_of(e, range);
        struct trim_plan plan = trim_plan_of(&job);
        if (suits_pop(e, &plan))
            return trim_run(&job, &plan, DB_FORWARD);
    }
    if (!db_elements_admit_removal(e, db_elements_walk(e, range, DB_FORWARD)))
        return false;
    for (; range.first < range.end; range.end--) {
        struct db_element item = db_elements_at(e, range.first);
        if (!db_list_take(e, &item))
            return false;
    }
    return true;
}

bool db_list_keep(struct db_elements *e, struct db_range kept)
{
    uint64_t count = db_elements_count(e);
    if (kept.first >= kept.end)
        return db_elements_remove_range(e, (struct db_range){0, count}, DB_FORWARD);
    struct trim_job job = {
        .elements = e, .removed = {{0, kept.first}, {kept.end, count}}, .kept = {kept}};
    return trim_if_it_fits(&job, DB_FORWARD);
}
