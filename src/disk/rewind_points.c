/* Decides at which positions a scan finds a whole state, and of which time. */
#include "rewind_scan.h"

#include "kv/data/rdb_origin.h"
#include "kv/data/shift.h"

/* --- time ---------------------------------------------------------------------------------- */

uint64_t scan_corrected(const struct scan *c, uint64_t stamp)
{
    const struct known_shift *all = (const void *)buffer_bytes(&c->shifts).data;
    for (size_t i = 0; i < buffer_size(&c->shifts) / sizeof *all; i++)
        stamp = all[i].position >= c->s.position ? stamp_shifted(&all[i].shift, stamp) : stamp;
    return stamp;
}

void scan_learn_shift(struct scan *c, uint64_t position, const struct stamp_shift *shift)
{
    const struct known_shift *all = (const void *)buffer_bytes(&c->shifts).data;
    size_t count = buffer_size(&c->shifts) / sizeof *all;
    struct known_shift known = {position, *shift};
    if (count > 0 && all[count - 1].position >= position)
        return;
    buffer_append(&c->shifts, bytes_of(&known, sizeof known));
    c->again = !buffer_failed(&c->shifts);
}

uint64_t scan_greatest(const struct scan *c, const struct vector *v, uint64_t least)
{
    for (uint32_t i = 0; i < v->count; i++)
        least = stamp_greater(least, scan_corrected(c, v->entries[i].stamp));
    return least;
}

uint64_t scan_take_time(struct scan *c, const struct rewind_file *f)
{
    uint64_t ms = stamp_wall_ms(scan_corrected(c, stamp_of_wall(f->header.created_ms)));
    if (c->r->begun_ms == 0)
        c->r->begun_ms = ms;
    return ms;
}

/* --- the watcher --------------------------------------------------------------------------- */

void scan_show(const struct scan *c, enum rewind_sight sight, uint64_t stamp)
{
    if (c->r->watcher != nullptr)
        c->r->watcher->on_sight(c->r->watcher, sight, stamp);
}

void scan_show_record(const struct scan *c, const struct record *rec)
{
    struct record corrected;
    if (c->r->watcher == nullptr)
        return;
    if (buffer_size(&c->shifts) > 0) {
        corrected = *rec;
        corrected.stamp = scan_corrected(c, rec->stamp);
        corrected.since = scan_corrected(c, rec->since);
        rec = &corrected;
    }
    c->r->watcher->on_record(c->r->watcher, rec);
}

/* --- recovery points ----------------------------------------------------------------------- */

bool scan_covers(const struct scan *c, struct vector *records)
{
    for (uint32_t i = 0; i < records->count; i++) {
        const struct vector_entry *e = &records->entries[i];
        if (e->stamp > c->s.restored && !vector_covers(&c->r->vector, e->origin, e->stamp))
            return false;
    }
    records->count = records->advanced = 0;
    return true;
}

static bool scan_has_flushes_of_base(const struct scan *c)
{
    for (uint32_t i = 0; i < STORE_DATABASES; i++) {
        if (c->base_flushed[i] > c->s.flushed[i])
            return false;
    }
    return true;
}

static bool scan_knows_end_of_walk(const struct rewind_file *base)
{
    return !base->is_snapshot || base->header.kind == SEGMENT_BACKUP;
}

/* The walk of a snapshot has ended, as far as its content shows, once the journal has all that the walk has met. */
static bool scan_walk_has_ended(struct scan *c, const struct rewind_file *base)
{
    if (scan_knows_end_of_walk(base))
        return c->s.position >= base->needed;
    return c->s.stamp >= c->base_stamp && vector_covers_vector(&c->dropped, &c->base_dropped) &&
           scan_has_flushes_of_base(c) && (scan_covers(c, &c->base_records) || c->r->inexact);
}

/* Dropped tombstones were writes, too. */
static void scan_list_sources(struct scan *c)
{
    const struct vector *known = &c->r->vector;
    buffer_truncate(&c->sources, 0);
    for (uint32_t i = 0; i < known->count; i++) {
        const struct vector_entry *e = &known->entries[i];
        uint64_t dropped = scan_corrected(c, vector_get(&c->dropped, e->origin));
        struct rewind_source s = {.origin = e->origin,
                                  .written =
                                      stamp_greater(vector_get(&c->writers, e->origin), dropped),
                                  .run_ms = vector_get(&c->runs, e->origin),
                                  .is_last_run = e->origin == c->s.origin};
        s.known = stamp_greater(s.written, scan_corrected(c, e->stamp));
        buffer_append(&c->sources, bytes_of(&s, sizeof s));
    }
}

void scan_offer_point(struct scan *c, uint32_t index)
{
    struct stretch *s = &c->s;
    if (s->waiting != NO_FILE && scan_walk_has_ended(c, &c->files[s->waiting])) {
        /* A delete can remove the parts of a key while the walk is among them, and leave no trace in the records. */
        if (s->base == NO_FILE || scan_knows_end_of_walk(&c->files[s->waiting])) {
            s->base = s->waiting;
            s->walked = c->base_needed;
        }
        /* After a crash, only the snapshot may have had these entries, and marks do not repeat them. Without memory for them,
         * the recovery points stay inexact. */
        (void)vector_merge(&c->r->vector, &c->base_vector);
        s->waiting = NO_FILE;
        s->newest_ms = stamp_greater(s->newest_ms, c->base_ms);
    }
    bool exact = scan_covers(c, &c->pending);
    if (s->base == NO_FILE)
        return;
    exact = scan_covers(c, &c->first_pending) && exact;
    bool in_walk = s->position < s->walked;
    exact = exact && !in_walk;
    c->r->has_inexact |= !exact;
    /* Before its first record, a node may be one that has not fetched the cluster's data yet. */
    if (s->written == 0 || (!exact && !c->r->inexact))
        return;
    s->newest = (struct rewind_point){.found = true,
                                      .exact = exact,
                                      .in_walk = in_walk,
                                      .is_of_shard = s->is_of_shard,
                                      .base = s->base,
                                      .last = index,
                                      .position = s->position,
                                      .stamp = s->stamp,
                                      .written = s->written};
    /* The stamps of a converted dump are no times, also on the nodes that have fetched it. */
    if (s->restored <= s->stamp)
        s->newest.written = stamp_greater(s->written, s->restored);
    if (s->newest.written < RDB_STAMPS_END) /* the restore entry comes at the end of the catch-up */
        s->newest.written = s->stamp;
    scan_show(c, REWIND_SEES_POINT, s->stamp);
    s->newest_records = c->records;
    c->lacked = c->new_writes = c->own_writes = 0;
    buffer_truncate(&c->batch_writes, 0);
    scan_list_sources(c);
    if (!s->oldest.found)
        s->oldest = s->newest;
    if (s->stamp <= c->target) {
        c->r->nearest = s->at = s->newest;
        s->at_early = c->early;
        c->early_lacked = 0;
        s->was_apart = false;
        buffer_truncate(&c->r->at_sources, 0);
        buffer_append(&c->r->at_sources, buffer_bytes(&c->sources));
    }
}

void scan_begin_stretch(struct scan *c, uint64_t position)
{
    c->s = (struct stretch){
        .begun = true, .position = position, .first = NO_FILE, .base = NO_FILE, .waiting = NO_FILE};
    c->writers.count = c->writers.advanced = 0;
    c->dropped.count = c->pending.count = c->first_pending.count = 0;
    c->dropped.advanced = c->pending.advanced = c->first_pending.advanced = 0;
    vector_close(&c->r->vector);
    vector_init(&c->r->vector, c->r->allocator);
    oplog_close(&c->follower->log);
    oplog_init(&c->follower->log, c->r->allocator);
    buffer_close(&c->entry);
}

void scan_end_stretch(struct scan *c, bool is_present)
{
    struct rewind *r = c->r;
    struct stretch *s = &c->s;
    if (!s->begun)
        return;
    s->begun = false;
    struct rewind_span span = {stamp_wall_ms(s->oldest.stamp),
                               stamp_greater(s->newest_ms, stamp_wall_ms(s->stamp))};
    r->ended_ms = stamp_greater(r->ended_ms, span.newest_ms);
    r->written = stamp_greater(r->written, s->written);
    r->ends_broken = s->base == NO_FILE || (!s->oldest.found && buffer_size(&r->spans) > 0);
    if (!s->oldest.found)
        return;
    span.newest_ms = is_present ? REWIND_LATEST : span.newest_ms;
    buffer_append(&r->spans, bytes_of(&span, sizeof span));
    if (s->at.found && (c->target == UINT64_MAX || stamp_wall_ms(c->target) <= span.newest_ms)) {
        r->at = s->at;
        r->at.was_away = s->was_down;
        r->at.was_apart = s->was_apart;
        c->at_early = s->at_early;
    }
}

void scan_note_fault(struct scan *c, const struct rewind_file *f, const char *what)
{
    struct rewind_fault fault = {.what = what, .position = c->s.position};
    memcpy(fault.name, f->name, sizeof fault.name);
    buffer_append(&c->r->faults, bytes_of(&fault, sizeof fault));
}
