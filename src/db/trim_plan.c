/* Tries a few bounds for a range tombstone, and counts the records that each of them leaves to be written. */
#include "trim_plan.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/data/ages.h"
#include "kv/data/rdb_origin.h"
#include "kv/data/writers.h"
#include "kv/peer/horizon.h"

/* The old members of a sorted set lie among all others, so a range tombstone makes each node read them all. That pays only if
 * at most so many members stay for each removed one. */
#define RANGE_KEPT_MAX 16U

/* About the memory of the members that share a page. */
#define RANGE_PAGE_BYTES 2048U

/* What a record costs beyond its bytes, and what a range tombstone costs. */
#define COST_OF_RECORD UINT64_C(128)
#define COST_OF_BOUND  (4 * COST_OF_RECORD)

struct bound_search {
    const struct trim_job *job;
    uint64_t removed; /* elements */
    uint64_t element_bytes; /* the average memory of one */
    uint64_t oldest_kept; /* the least `since` that the search has seen of an element that stays */
    bool seeks_drop;
    uint64_t rewrite_since; /* older parts must not be written again */
    struct trim_plan best;
};

/* --- the job ----------------------------------------------------------------------------------- */

struct trim_job trim_job_of(struct db_elements *e, struct db_range removed)
{
    return (struct trim_job){.elements = e,
                             .removed = {removed, {removed.end, removed.end}},
                             .kept = {{0, removed.first}, {removed.end, db_elements_count(e)}}};
}

bool trim_kept_at(const struct trim_job *job, unsigned index, struct trim_kept *kept)
{
    static const uint8_t beside_entries[] = {RECORD_XSTATE, RECORD_XGROUP, RECORD_XCONSUMER,
                                             RECORD_XPENDING};
    struct db_elements *e = job->elements;
    if (index < TRIM_RANGES) {
        *kept = (struct trim_kept){(uint8_t)e->type, elements_ranked(e), job->kept[index]};
        return !e->inside.failed;
    }
    if (e->type != DB_STREAM || index - TRIM_RANGES == sizeof beside_entries)
        return false;
    kept->kind = beside_entries[index - TRIM_RANGES];
    kept->parts = parts_beside(elements_counted(e), kept->kind);
    kept->range = (struct db_range){0, parts_count(&kept->parts)};
    return true;
}

static struct record trimmed_key(const struct db_elements *e)
{
    return (struct record){.key = e->key, .database = e->call->database};
}

static struct old_parts old_within(const struct parts *parts, struct db_range range, uint64_t bound)
{
    return ages_find_old(parts, (struct ages_query){range.first, range.end, bound, UINT64_MAX});
}

/* The index of a sorted set does not know the sizes of its members, so all members stand for the removed ones. */
static uint64_t average_bytes(const struct trim_job *job, uint64_t removed)
{
    const struct parts *all = elements_counted(job->elements);
    if (job->elements->type == DB_ZSET)
        return old_within(all, (struct db_range){0, all->count}, UINT64_MAX).bytes / all->count;
    return (old_within(all, job->removed[0], UINT64_MAX).bytes +
            old_within(all, job->removed[1], UINT64_MAX).bytes) /
           removed;
}

/* --- the records of one plan ------------------------------------------------------------------- */

static void count_tombstones(const struct bound_search *s, struct trim_plan *plan)
{
    const struct db_elements *e = s->job->elements;
    uint64_t count = s->removed - plan->old[0] - plan->old[1] + s->job->more_tombstones;
    uint64_t name_bytes = e->type == DB_LIST     ? POSITION_BYTES
                          : e->type == DB_STREAM ? XID_BYTES
                                                 : s->element_bytes - PARTS_HEAD_BYTES;
    plan->writes.records += count;
    plan->writes.tombstones += count;
    plan->writes.record_bytes += count * (e->key.size + name_bytes);
    uint64_t indexed = e->type == DB_ZSET ? count : s->job->more_tombstones;
    plan->writes.cells += indexed;
    plan->writes.removed_bytes += (count + indexed) * s->element_bytes;
}

static bool member_has_increments(const struct db_elements *e, struct bytes name)
{
    struct record member = trimmed_key(e);
    member.kind = RECORD_SCORE;
    member.part = name;
    return store_least_share_origin(e->call->replica->store, &member) != UINT64_MAX;
}

/* Counts the parts that must be written again. Returns false if they outnumber the records of a better plan, or if one has increments:
 * another node may be adding to them. Also if one is older than s->rewrite_since. */
static bool count_rewrites(struct bound_search *s, struct trim_kept *kept, struct trim_plan *plan)
{
    const struct db_elements *e = s->job->elements;
    struct part part;
    uint64_t most = s->best.fits ? s->best.writes.records : s->removed;
    struct old_parts old = ages_find_old(
        &kept->parts, (struct ages_query){kept->range.first, kept->range.end, plan->bound, most});
    bool is_possible = true;
    plan->writes.records += old.count;
    plan->writes.cells += old.count * (e->type == DB_ZSET || kept->kind == RECORD_XPENDING ? 2 : 1);
    if (plan->writes.records >= most)
        return false;
    for (struct parts_walk w = parts_walk(&kept->parts, old.first);
         w.rank < old.end && parts_next(&w, &part);) {
        if (part.since >= plan->bound)
            continue;
        if (kept->kind == e->type && part.since < s->oldest_kept)
            s->oldest_kept = part.since;
        plan->writes.record_bytes += e->key.size + part.name.size + part.value.size;
        plan->writes.removed_bytes += PARTS_HEAD_BYTES + part.name.size + part.value.size;
        plan->writes.added_bytes += PARTS_HEAD_BYTES + POSITION_BYTES; /* it is no longer packed */
        is_possible = is_possible && part.since >= s->rewrite_since &&
                      !(e->type == DB_ZSET && member_has_increments(e, part.name));
    }
    return is_possible;
}

static bool may_keep_expiry(const struct bound_search *s, uint64_t bound)
{
    const struct db_elements *e = s->job->elements;
    struct record key = trimmed_key(e);
    struct expiry x;
    return !store_find_expiry(e->call->replica->store, &key, &x) || x.since >= bound ||
           x.since >= s->rewrite_since;
}

/* Until the commit, the leader keeps a copy of each old member that shares its page with one that stays. */
static uint64_t undo_bytes_of_members(const struct bound_search *s, uint64_t old)
{
    struct db_elements *e = s->job->elements;
    uint64_t shared_bytes = (db_elements_count(e) - old) * RANGE_PAGE_BYTES;
    if (e->type != DB_ZSET || !e->call->replica->request.logged)
        return 0;
    return old * s->element_bytes < shared_bytes ? old * s->element_bytes : shared_bytes;
}

/* A member that keeps only its young increments gets another score, and so can leave the range. */
static bool bound_splits_member(struct db_elements *e, uint64_t bound)
{
    return e->type == DB_ZSET && parts_delete_splits(elements_counted(e), bound);
}

/* Fills in a plan that has only its bound. Returns false if the bound is of no use. */
static bool count_records(struct bound_search *s, struct trim_plan *plan)
{
    struct trim_kept kept;
    struct parts ranked = elements_ranked(s->job->elements);
    if (!may_keep_expiry(s, plan->bound))
        return false;
    for (unsigned i = 0; trim_kept_at(s->job, i, &kept); i++) {
        if (!count_rewrites(s, &kept, plan))
            return false;
    }
    for (unsigned i = 0; i < TRIM_RANGES; i++)
        plan->old[i] = old_within(&ranked, s->job->removed[i], plan->bound).count;
    count_tombstones(s, plan);
    plan->writes.added_bytes += undo_bytes_of_members(s, plan->old[0] + plan->old[1]);
    return plan->old[0] + plan->old[1] > 0 && !bound_splits_member(s->job->elements, plan->bound);
}

/* A part that is written again counts twice, because it takes more memory for the rest of its life. */
static uint64_t cost_of_plan(const struct trim_plan *plan)
{
    const struct bulk *w = &plan->writes;
    return (2 * w->records - w->tombstones) * COST_OF_RECORD + w->record_bytes +
           (plan->bound != 0 ? COST_OF_BOUND : 0);
}

/* --- the search -------------------------------------------------------------------------------- */

/* Returns a stamp that a bound must exceed, to win against the key's own record. That record must have no value to lose. */
static uint64_t bound_floor(const struct db_elements *e)
{
    struct store *store = e->call->replica->store;
    struct record own;
    CHECK(store_find_in(store, e->call->database, e->key, &own));
    if (!own.tombstone)
        return STAMP_MAX;
    return stamp_greater(stamp_greater(record_since(&own), RDB_STAMPS_END),
                         store_flushed(store, e->call->database));
}

static void try_bound(struct bound_search *s, uint64_t bound)
{
    /* An odd `since` marks an orphan. */
    struct trim_plan plan = {.bound = bound - bound % 2, .is_drop = s->seeks_drop};
    if (s->best.writes.records == 0 || plan.bound == s->best.bound ||
        plan.bound <= bound_floor(s->job->elements) || !count_records(s, &plan))
        return;
    plan.fits = bulk_fits(s->job->elements->call, &plan.writes);
    if (plan.fits != s->best.fits ? plan.fits : cost_of_plan(&plan) < cost_of_plan(&s->best))
        s->best = plan;
}

struct since_span {
    uint64_t least, greatest;
};

/* The ends of the ranges stand for the ages of all their elements. */
static struct since_span since_of_ends(struct db_elements *e, const struct db_range *ranges)
{
    struct since_span span = {STAMP_MAX, 0};
    struct parts ranked = elements_ranked(e);
    for (unsigned i = 0; i < 2 * TRIM_RANGES; i++) {
        struct db_range range = ranges[i / 2];
        struct part part;
        if (range.first == range.end)
            continue;
        struct parts_walk w = parts_walk(&ranked, i % 2 == 0 ? range.first : range.end - 1);
        CHECK(parts_next(&w, &part));
        span.least = part.since < span.least ? part.since : span.least;
        span.greatest = stamp_greater(span.greatest, part.since);
    }
    return span;
}

/* Of equally cheap bounds, the first one wins. It is low, so it leaves the rest of the horizon to later trims. */
static void try_bounds_up_to(struct bound_search *s, uint64_t horizon)
{
    struct db_elements *e = s->job->elements;
    uint64_t above_removed =
        stamp_following(stamp_greater(since_of_ends(e, s->job->removed).greatest, RDB_STAMPS_END));
    s->oldest_kept = since_of_ends(e, s->job->kept).least;
    if (above_removed < horizon)
        try_bound(s, above_removed);
    if (s->best.writes.tombstones > s->job->more_tombstones)
        try_bound(s, horizon);
    if (s->oldest_kept < horizon)
        try_bound(s, s->oldest_kept);
}

/* A range drop needs no horizon. But a part that is written again would win against an earlier pop or change by a former
 * peer, which may return. */
static void try_drops(struct bound_search *s)
{
    const struct command_call *call = s->job->elements->call;
    s->seeks_drop = true;
    s->rewrite_since = horizon_private_since(call->clients->mesh);
    try_bounds_up_to(s, stamp_following(call->replica->clock.stamps.last));
    s->seeks_drop = false;
    s->rewrite_since = 0;
}

/* Only the log makes sure that peers get a range tombstone together with the parts that were written again. */
static bool may_drop_horizon(const struct db_elements *e)
{
    const struct replica *r = e->call->replica;
    struct record key = trimmed_key(e);
    return !r->has_peers || (r->request.logged && !writers_include_local_port(r->store, &key));
}

struct trim_plan trim_plan_of(const struct trim_job *job)
{
    struct db_elements *e = job->elements;
    struct command_call *call = e->call;
    struct record key = trimmed_key(e);
    struct bound_search s = {.job = job, .element_bytes = PARTS_HEAD_BYTES};
    for (unsigned i = 0; i < TRIM_RANGES; i++)
        s.removed += job->removed[i].end - job->removed[i].first;
    if (s.removed + job->more_tombstones < TRIM_PLANNED_MIN || e->inside.failed)
        return (struct trim_plan){.fits = true};
    if (s.removed > 0)
        s.element_bytes = stamp_greater(s.element_bytes, average_bytes(job, s.removed));
    count_tombstones(&s, &s.best);
    s.best.fits = bulk_fits(call, &s.best.writes);
    bool pays =
        s.removed >= TRIM_BOUNDED_MIN &&
        (e->type != DB_ZSET || db_elements_count(e) - s.removed <= RANGE_KEPT_MAX * s.removed);
    if (pays && e->type != DB_ZSET && !call->replica->request.logged &&
        replica_drops_removals(call->replica, call->now))
        try_drops(&s);
    /* Even a lone node may have forgotten peers, which can return with old writes to the keys of the local port. */
    if (call->session->of_leader_port && (pays || !s.best.fits))
        try_bounds_up_to(&s, horizon_of_key(call->clients->mesh, call->now, &key));
    if (!s.best.fits && may_drop_horizon(e)) {
        try_bounds_up_to(&s, stamp_following(call->replica->clock.stamps.last));
        s.best.drops_horizon = true;
    }
    return s.best;
}

bool trim_admits(const struct trim_job *job, const struct trim_plan *plan)
{
    struct db_elements *e = job->elements;
    if (plan->fits)
        return true;
    reply_take_back(e->call->reply, &e->begin);
    bulk_refuse(e->call, &plan->writes,
                e->type == DB_STREAM
                    ? "trim in steps: repeat XTRIM with ~ and LIMIT 100 until it answers 0"
                    : "remove the elements in steps, such as 10000 with each command");
    return false;
}
