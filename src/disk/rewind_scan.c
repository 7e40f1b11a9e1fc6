/* Reads a chain without merging it, and finds its cuts, flushes and gaps. */
#include "rewind_leads.h"
#include "rewind_reader.h"

#include "kv/data/cluster_records.h"
#include "kv/data/libraries.h"
#include "kv/data/replica_log.h"
#include "kv/data/restore_entry.h"
#include "kv/data/shift.h"

#include <errno.h>
#include <stdio.h>

/* "before-flush" passes an earlier flush if it is so recent, and has deleted so many times what was written since. */
#define SERIES_MS    60000u
#define SERIES_TIMES 10u

/* A record that arrives later has not come by the stream. */
#define LATE_MS 1000u

/* A node that only lags gets a record sooner. Its journal has no other trace of a standstill. */
#define STALL_MS 2000u

/* An idle node writes no marks, so such a silence of its peers counts only if a late record ends it. */
#define APART_MS 5000u

/* Older segments may lack the flag is_unsharded. */
#define UNSHARDED_FLAG_FORMAT 7u

/* The lead of a running node can change with each pass. */
#define LEAD_PASSES_MAX 6u

#define NO_FILE UINT32_MAX

struct known_shift {
    uint64_t position; /* of its mark */
    struct stamp_shift shift;
};

/* Segments that follow each other without a gap. */
struct stretch {
    bool begun;
    uint64_t position; /* after the last mark or header */
    uint64_t next; /* where the next file must begin */
    uint32_t first, base, waiting; /* its first base, the newest usable one, and the next one */
    uint64_t walked; /* the position in the end mark of `base`; 0 in a snapshot of 0.5.0 */
    uint64_t stamp, written; /* as in a cut */
    uint64_t origin; /* of the run that has written the last segment */
    uint64_t shifted_origin; /* of the run that the last shift has begun, within a segment */
    bool was_down; /* at the target */
    bool was_refused; /* a shift follows the target, so peers may have refused the node's clock */
    bool was_apart; /* as in a cut, for `at` */
    uint64_t heard; /* the greatest entry of another node at the last mark */
    uint64_t missed; /* the oldest record since that mark that may show was_apart; 0 = none */
    uint64_t wanted; /* the oldest one of another node that `at` should reflect; 0 = none */
    bool is_of_shard; /* as in a cut */
    uint64_t newest_ms; /* the node is known to have run until then */
    uint64_t restored; /* older records come from a backup, whose vector need not cover them */
    struct rewind_cut oldest, newest, at; /* at: the newest one up to the target */
    uint64_t newest_records, at_early; /* the scan's `records` and `early` at these cuts */
    /* The last flush in the first base or the journal. Its stamp is as in the store: a later shift can reorder flushes. */
    uint64_t flushed[STORE_DATABASES];
};

struct scan {
    struct rewind *r;
    struct rewind_file *files;
    struct rewind_reader reader;
    uint64_t target; /* a stamp */
    struct buffer shifts; /* of struct known_shift */
    struct leads leads; /* until the last pass has ended, all "ms" are those of stamps */
    bool again; /* the pass has found a shift, which changes its earlier results */

    struct stretch s;
    struct vector dropped;
    struct vector writers; /* the newest record of each origin so far, with its corrected stamp */
    struct vector runs; /* for each run that has written segments, the Unix ms of the first */
    struct buffer sources; /* of s.newest */
    struct vector pending, first_pending; /* records of the journal and of the first base */
    struct vector base_records, base_vector, base_dropped; /* of the waiting base */
    struct mark base_mark; /* its first one; the vectors are gone */
    uint64_t base_ms; /* can be later than the first entries of its segment */
    uint64_t base_needed; /* the position in its end mark */
    uint64_t base_stamp, base_flushed[STORE_DATABASES];
    struct vector mark_vector, mark_dropped;
    struct replica *follower; /* only its log is used */
    struct buffer entry;

    uint64_t records, early; /* early: those up to the target */
    uint64_t marked_early, at_early; /* `early` at the last mark, and at r->at */
    uint64_t lacked, early_lacked; /* as in a cut, since s.newest and s.at */
    uint64_t in_database[STORE_DATABASES]; /* records since its last flush */
    bool reads_note;
    bool has_old_record; /* from before the header of this file */
    size_t marked_flushes; /* bytes of r->flushes that a mark follows */
};

/* --- time ---------------------------------------------------------------------------------- */

/* Applies the shifts after the current position. */
static uint64_t scan_corrected(const struct scan *c, uint64_t stamp)
{
    const struct known_shift *all = (const void *)buffer_bytes(&c->shifts).data;
    for (size_t i = 0; i < buffer_size(&c->shifts) / sizeof *all; i++)
        stamp = all[i].position >= c->s.position ? stamp_shifted(&all[i].shift, stamp) : stamp;
    return stamp;
}

static void scan_learn_shift(struct scan *c, uint64_t position, const struct stamp_shift *shift)
{
    const struct known_shift *all = (const void *)buffer_bytes(&c->shifts).data;
    size_t count = buffer_size(&c->shifts) / sizeof *all;
    struct known_shift known = {position, *shift};
    if (count > 0 && all[count - 1].position >= position)
        return;
    buffer_append(&c->shifts, bytes_of(&known, sizeof known));
    c->again = !buffer_failed(&c->shifts);
}

static uint64_t scan_greatest(const struct scan *c, const struct vector *v, uint64_t least)
{
    for (uint32_t i = 0; i < v->count; i++)
        least = stamp_greater(least, scan_corrected(c, v->entries[i].stamp));
    return least;
}

/* Returns the corrected Unix ms at which the file was created. */
static uint64_t scan_take_time(struct scan *c, const struct rewind_file *f)
{
    uint64_t ms = stamp_wall_ms(scan_corrected(c, stamp_of_wall(f->header.created_ms)));
    if (c->r->begun_ms == 0)
        c->r->begun_ms = ms;
    return ms;
}

/* --- cuts ---------------------------------------------------------------------------------- */

/* Empties `records` if the node's vector covers them. */
static bool scan_covers(const struct scan *c, struct vector *records)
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

/* Call after each mark and header. */
static void scan_offer_cut(struct scan *c, uint32_t index)
{
    struct stretch *s = &c->s;
    if (s->waiting != NO_FILE && scan_walk_has_ended(c, &c->files[s->waiting])) {
        /* A delete can remove the parts of a key while the walk is among them, and leave no trace in the records. */
        if (s->base == NO_FILE || scan_knows_end_of_walk(&c->files[s->waiting])) {
            s->base = s->waiting;
            s->walked = c->base_needed;
        }
        /* After a crash, only the snapshot may have had these entries, and marks do not repeat them. Without memory for them,
         * the cuts stay inexact. */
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
    s->newest = (struct rewind_cut){.found = true,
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
    s->newest_records = c->records;
    c->lacked = 0;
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

static void scan_begin_stretch(struct scan *c, uint64_t position)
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

static void scan_end_stretch(struct scan *c, bool is_present)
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

static void scan_note_fault(struct scan *c, const struct rewind_file *f, const char *what)
{
    struct rewind_fault fault = {.what = what, .position = c->s.position};
    memcpy(fault.name, f->name, sizeof fault.name);
    buffer_append(&c->r->faults, bytes_of(&fault, sizeof fault));
}

/* --- entries ------------------------------------------------------------------------------- */

static bool is_long_before(uint64_t stamp, uint64_t later)
{
    return stamp_wall_ms(stamp) + APART_MS < stamp_wall_ms(later);
}

static bool scan_is_before_run(const struct scan *c, uint64_t stamp)
{
    return stamp_wall_ms(stamp) < vector_get(&c->runs, c->s.origin);
}

/* For a record of another node, at the mark that follows it. */
static bool scan_was_held_up(const struct scan *c, uint64_t stamp)
{
    return scan_is_before_run(c, stamp) ||
           stamp_wall_ms(stamp) + STALL_MS < stamp_wall_ms(c->s.stamp);
}

/* A catch-up has only the last record of each key. So one from after the target can hide a write from before it. The log
 * has all writes. */
static void scan_note_missed(struct scan *c, const struct record *rec, uint64_t stamp)
{
    struct stretch *s = &c->s;
    if (c->target == UINT64_MAX || (c->reads_note && stamp > c->target) ||
        rec->origin == s->origin || rec->origin == s->shifted_origin ||
        vector_covers(&c->r->vector, rec->origin, rec->stamp))
        return;
    s->was_apart |= s->was_refused && s->heard <= c->target;
    if ((s->missed == 0 || stamp < s->missed) && is_long_before(s->heard, c->target))
        s->missed = stamp;
    bool may_hide_write = s->was_down && s->heard <= c->target && scan_is_before_run(c, stamp);
    if ((s->wanted == 0 || stamp < s->wanted) && (stamp <= c->target || may_hide_write))
        s->wanted = stamp;
}

static void scan_note_lacked(struct scan *c, const struct record *rec, uint64_t stamp)
{
    if (rec->flush || vector_covers(&c->r->vector, rec->origin, rec->stamp))
        return;
    if (c->lacked == 0 || stamp < c->lacked)
        c->lacked = stamp;
    if (stamp <= c->target && (c->early_lacked == 0 || stamp < c->early_lacked))
        c->early_lacked = stamp;
}

/* FLUSHALL writes a record for each database, in their order and at once. */
static void scan_take_flush(struct scan *c, const struct record *rec, uint64_t stamp)
{
    struct buffer *all = &c->r->flushes;
    uint64_t bit = UINT64_C(1) << rec->database % 64;
    struct rewind_flush f = {0};
    /* The cuts have this flush already: the log or a peer has repeated it, or it came before the first mark of the base. */
    if (c->s.base != NO_FILE && rec->stamp <= c->s.flushed[rec->database])
        return;
    c->s.flushed[rec->database] = stamp_greater(rec->stamp, c->s.flushed[rec->database]);
    if (buffer_size(all) > c->marked_flushes)
        memcpy(&f, buffer_bytes(all).data + buffer_size(all) - sizeof f, sizeof f);
    if (f.origin == rec->origin && f.records == c->records &&
        (f.databases[rec->database / 64] & bit) == 0) {
        buffer_truncate(all, buffer_size(all) - sizeof f);
    } else {
        f = (struct rewind_flush){.origin = rec->origin,
                                  .stamp = stamp,
                                  .position = c->s.position,
                                  .journal_stamp = rec->stamp,
                                  .records = c->records,
                                  .is_committed = c->reads_note,
                                  .before = c->s.newest};
        f.before.left_out = c->records - c->s.newest_records;
        f.before.lacked = c->lacked;
        f.before.was_apart =
            !f.is_committed && is_long_before(c->s.heard, stamp); /* if it is late */
        f.sources_at = buffer_size(&c->r->flush_sources);
        buffer_append(&c->r->flush_sources, buffer_bytes(&c->sources));
        f.sources_bytes = buffer_size(&c->r->flush_sources) - f.sources_at;
    }
    f.databases[rec->database / 64] |= bit;
    /* Without a base, the database may have had anything. */
    f.ended += c->in_database[rec->database] + (c->s.first == NO_FILE);
    c->in_database[rec->database] = 0;
    buffer_append(all, bytes_of(&f, sizeof f));
}

static void scan_note_shard(struct scan *c, const struct record *rec)
{
    if (rec->kind == RECORD_CLUSTER && rec->value.size > 0 &&
        bytes_equal(rec->part, bytes_text(CLUSTER_RECORD_SHARD)))
        snprintf(c->r->shard, sizeof c->r->shard, "%.*s", (int)rec->value.size,
                 (const char *)rec->value.data);
}

static int scan_take_record(void *scan, const struct record *rec)
{
    struct scan *c = scan;
    if (rec->origin == REPLICA_NOTE_ORIGIN) {
        c->reads_note = true;
        int error = replica_restore_note(c->follower, rec, &c->entry, scan_take_record, c);
        c->reads_note = false;
        return error;
    }
    uint64_t stamp = scan_corrected(c, rec->stamp);
    c->s.written = stamp_greater(c->s.written, stamp);
    /* A node without peers writes the removal of a part only as a drop. */
    if (rec->drop && vector_covers(&c->r->vector, rec->origin, rec->stamp))
        return 0;
    c->has_old_record |= stamp_wall_ms(rec->stamp) < c->reader.file->header.created_ms;
    if (rec->flush) {
        scan_take_flush(c, rec, stamp);
    } else {
        c->records++;
        c->early += stamp <= c->target;
        c->in_database[rec->database] += !rec->tombstone && rec->kind != RECORD_CLUSTER;
        scan_note_shard(c, rec);
    }
    /* The nodes write the other cluster records by themselves, also in a cluster that no client has used. */
    bool is_data = rec->kind != RECORD_CLUSTER || record_is_library(rec) || record_is_acl(rec);
    if (is_data) {
        scan_note_missed(c, rec, stamp);
        scan_note_lacked(c, rec, stamp);
    }
    int error = is_data ? vector_advance(&c->writers, rec->origin, stamp) : 0;
    return error != 0 || rec->drop ? error : vector_advance(&c->pending, rec->origin, rec->stamp);
}

static int scan_take_vectors(struct scan *c, const struct vector *vector,
                             const struct vector *dropped)
{
    struct stretch *s = &c->s;
    for (uint32_t i = 0; i < vector->count; i++) {
        if (restore_is_entry(&vector->entries[i]))
            s->restored = stamp_greater(
                s->restored, stamp_of_wall(vector->entries[i].origin & RESTORE_TIME_MASK));
    }
    s->written = scan_greatest(c, dropped, s->written);
    /* The entries of peers follow their clocks. */
    uint64_t own = scan_corrected(c, vector_get(vector, c->reader.file->header.origin));
    uint64_t shifted = scan_corrected(c, vector_get(vector, s->shifted_origin));
    s->was_refused &= shifted == 0 || shifted > c->target;
    s->stamp = stamp_greater(stamp_greater(own, shifted), stamp_greater(s->stamp, s->written));
    int error = vector_merge(&c->r->vector, vector);
    error = error != 0 ? error : vector_merge(&c->r->heard, vector);
    return error != 0 ? error : vector_merge(&c->dropped, dropped);
}

/* Call it before the vector is lowered. A record that keeps its stamp, and was not covered, stays so. */
static void scan_shift_pending(const struct scan *c, struct vector *records,
                               const struct stamp_shift *shift)
{
    for (uint32_t i = 0; i < records->count; i++) {
        struct vector_entry *e = &records->entries[i];
        if (e->stamp > shift->floor &&
            (e->stamp > shift->after || vector_covers(&c->r->vector, e->origin, e->stamp)))
            e->stamp = shift->floor;
    }
}

static int scan_take_shift(struct scan *c, const struct mark *m)
{
    leads_take_mark(&c->leads, m, vector_greatest(&c->mark_vector, UINT64_MAX));
    if (m->shift.origin == 0)
        return 0;
    c->s.shifted_origin = m->shift.origin;
    c->s.was_refused = true;
    scan_learn_shift(c, m->position, &m->shift);
    scan_shift_pending(c, &c->pending, &m->shift);
    scan_shift_pending(c, &c->first_pending, &m->shift);
    shift_vector(&c->r->vector, &m->shift);
    shift_vector(&c->base_records, &m->shift);
    shift_vector(&c->base_vector, &m->shift);
    for (uint32_t i = 0; i < STORE_DATABASES; i++) {
        c->s.flushed[i] = stamp_shifted(&m->shift, c->s.flushed[i]);
        c->base_flushed[i] = stamp_shifted(&m->shift, c->base_flushed[i]);
    }
    int error = shift_dropped(&c->base_dropped, &m->shift);
    return error != 0 ? error : shift_dropped(&c->dropped, &m->shift);
}

/* A catch-up begins with the flush, so the journal never gets the writes that the node has missed before it. */
static void scan_mark_flushes(struct scan *c, uint64_t own_origin)
{
    struct buffer *all = &c->r->flushes;
    for (; c->marked_flushes < buffer_size(all); c->marked_flushes += sizeof(struct rewind_flush)) {
        struct rewind_flush *f = (void *)(all->data + all->start + c->marked_flushes);
        bool is_late = stamp_wall_ms(f->stamp) + LATE_MS < stamp_wall_ms(c->s.stamp) ||
                       scan_is_before_run(c, f->stamp);
        bool may_lack_writes = !f->is_committed || f->before.left_out > 0;
        f->before.was_away = f->origin != own_origin && (is_late || !scan_covers(c, &c->pending));
        f->before.was_apart |= may_lack_writes && scan_was_held_up(c, f->stamp);
        f->before.was_apart &= f->origin != own_origin && is_late;
    }
}

static void scan_mark_peers(struct scan *c)
{
    struct stretch *s = &c->s;
    s->was_apart |= s->missed != 0 && stamp_wall_ms(s->missed) + LATE_MS < stamp_wall_ms(s->stamp);
    s->was_apart |= s->wanted != 0 && scan_was_held_up(c, s->wanted);
    s->missed = s->wanted = 0;
    for (uint32_t i = 0; i < c->mark_vector.count; i++) {
        const struct vector_entry *e = &c->mark_vector.entries[i];
        if (vector_get(&c->runs, e->origin) == 0 && e->origin != s->shifted_origin)
            s->heard = stamp_greater(s->heard, scan_corrected(c, e->stamp));
    }
}

static int scan_take_mark(struct scan *c, const struct mark *m, uint32_t index)
{
    const struct rewind_file *f = &c->files[index];
    bool is_first = c->s.position == SEGMENT_HEADER_BYTES && c->s.first == index;
    int error = mark_vectors(m, &c->mark_vector, &c->mark_dropped);
    if (error != 0)
        return error;
    c->s.position = f->header.position + c->reader.offset;
    c->marked_early = c->early;
    error = scan_take_shift(c, m);
    if (error == 0)
        error = scan_take_vectors(c, &c->mark_vector, &c->mark_dropped);
    scan_mark_flushes(c, f->header.origin);
    scan_mark_peers(c);
    /* This node has started from a backup, and has not fetched it from a peer. */
    if (is_first && c->r->start == REWIND_START_UNKNOWN && c->s.restored != 0 &&
        !c->has_old_record) {
        c->s.first = c->s.base = NO_FILE;
        scan_note_fault(c, f, "lacks its base");
    }
    scan_offer_cut(c, index);
    return error;
}

/* --- files --------------------------------------------------------------------------------- */

/* A header has the time of the last stamp, if that is later than the clock. A peer whose clock drifts causes that, too. */
static bool scan_start_is_behind_stamps(const struct scan *c, const struct segment_header *h)
{
    const struct stretch *s = &c->s;
    if (s->origin == 0 || h->origin == s->origin || h->origin == s->shifted_origin ||
        scan_corrected(c, stamp_of_wall(h->created_ms)) > s->stamp)
        return false;
    for (uint32_t i = 0; i < c->r->vector.count; i++) {
        const struct vector_entry *e = &c->r->vector.entries[i];
        bool is_peer = vector_get(&c->runs, e->origin) == 0 && !oplog_is_term(e->origin) &&
                       !restore_is_entry(e);
        if (is_peer && !is_long_before(scan_corrected(c, e->stamp), s->stamp))
            return false;
    }
    return true;
}

static int scan_begin_segment(struct scan *c, uint32_t index)
{
    const struct rewind_file *f = &c->files[index];
    if (!c->s.begun || c->s.next != f->header.position) {
        if (c->s.begun)
            scan_note_fault(c, f, "does not follow the file before it");
        scan_end_stretch(c, false);
        scan_begin_stretch(c, f->header.position);
        if (f->number == 1 && f->header.position == 0 && index == 0 &&
            c->r->start != REWIND_START_BASE)
            c->s.first = c->s.base = index;
    }
    c->s.position = f->header.position + SEGMENT_HEADER_BYTES;
    c->has_old_record = false;
    leads_take_segment(&c->leads, &f->header);
    if (scan_start_is_behind_stamps(c, &f->header))
        leads_take_standstill(&c->leads);
    c->s.was_down |= c->s.origin != 0 && c->s.origin != f->header.origin &&
                     c->s.stamp <= c->target &&
                     c->target < scan_corrected(c, stamp_of_wall(f->header.created_ms));
    c->s.origin = f->header.origin;
    c->s.is_of_shard = !f->header.is_unsharded && f->header.version >= UNSHARDED_FLAG_FORMAT;
    uint64_t ms = scan_take_time(c, f);
    c->s.newest_ms = stamp_greater(c->s.newest_ms, ms);
    c->s.was_refused &= stamp_of_wall(ms) > c->target;
    bool is_new_run = c->s.origin != 0 && ms != 0 && vector_get(&c->runs, c->s.origin) == 0;
    int error = is_new_run ? vector_advance(&c->runs, c->s.origin, ms) : 0;
    scan_offer_cut(c, index);
    return error;
}

static int scan_segment(struct scan *c, uint32_t index)
{
    struct rewind_file *f = &c->files[index];
    struct segment_entry e;
    int outcome = scan_begin_segment(c, index);
    if (outcome != 0)
        return outcome;
    while ((outcome = rewind_reader_next(&c->reader, &e)) > 0) {
        outcome = e.kind == ENTRY_MARK ? scan_take_mark(c, &e.mark, index)
                                       : scan_take_record(c, &e.record);
        if (outcome != 0 || (e.kind == ENTRY_MARK && mark_ends(e.mark.type)))
            break;
    }
    f->bytes = c->s.position - f->header.position;
    c->s.next = c->s.position;
    /* The node has not acknowledged a flush in a torn tail. */
    if (outcome == 0)
        buffer_truncate(&c->r->flushes, c->marked_flushes);
    c->marked_flushes = buffer_size(&c->r->flushes);
    c->early = c->marked_early;
    return outcome;
}

/* Reads the waiting base. *first_dropped: of its first mark. */
static int scan_read_base(struct scan *c, uint64_t *in_database, struct vector *first_dropped)
{
    struct segment_entry e;
    int outcome;
    for (bool is_first = true; (outcome = rewind_reader_next(&c->reader, &e)) > 0;) {
        const struct record *rec = &e.record;
        if (e.kind == ENTRY_RECORD) {
            in_database[rec->database] += !rec->tombstone && rec->kind != RECORD_CLUSTER;
            scan_note_shard(c, rec);
            if (rec->flush)
                c->base_flushed[rec->database] = rec->stamp;
            /* A shift can move the greatest stamp below one that stays. */
            c->base_stamp = stamp_greater(c->base_stamp, scan_corrected(c, rec->stamp));
            outcome = vector_advance(&c->base_records, rec->origin, rec->stamp);
        } else if (is_first) {
            c->base_mark = e.mark;
            outcome = mark_vectors(&e.mark, &c->base_vector, first_dropped);
            is_first = false;
        } else {
            c->base_needed = e.mark.synced;
            outcome = mark_vectors(&e.mark, &c->mark_vector, &c->base_dropped);
        }
        if (outcome != 0 || (e.kind == ENTRY_MARK && mark_ends(e.mark.type)))
            return outcome;
    }
    return outcome == 0 ? -EBADMSG : outcome;
}

static int scan_base(struct scan *c, uint32_t index)
{
    struct rewind_file *f = &c->files[index];
    struct stretch *s = &c->s;
    uint64_t in_database[STORE_DATABASES] = {0};
    s->waiting = NO_FILE;
    c->base_records.count = c->base_records.advanced = 0;
    c->base_stamp = 0;
    c->base_mark = (struct mark){0};
    memset(c->base_flushed, 0, sizeof c->base_flushed);
    int error = scan_read_base(c, in_database, &c->mark_dropped);
    if (error != 0)
        return error;
    f->bytes = c->reader.offset;
    bool follows = s->begun && s->next == f->header.position;
    if (s->begun && !follows)
        scan_note_fault(c, f, "does not follow the file before it");
    if (!follows || s->first == NO_FILE) {
        scan_end_stretch(c, false);
        /* Its segment may be missing. That does no harm if the walk ended before the first entry. */
        scan_begin_stretch(c, f->header.position + SEGMENT_HEADER_BYTES);
        s->next = f->header.position;
        s->first = index;
    }
    s->waiting = index;
    c->base_ms = scan_take_time(c, f);
    if (s->first != index)
        return 0;
    leads_take_mark(&c->leads, &c->base_mark, vector_greatest(&c->base_vector, UINT64_MAX));
    memcpy(c->in_database, in_database, sizeof in_database);
    memcpy(s->flushed, c->base_flushed, sizeof s->flushed);
    s->written = c->base_stamp;
    if (f->header.kind == SEGMENT_BACKUP) /* the stamps of a converted dump are no times */
        s->written = stamp_greater(s->written, stamp_of_wall(f->header.created_ms));
    error = scan_take_vectors(c, &c->base_vector, &c->mark_dropped);
    for (uint32_t i = 0; i < c->base_records.count && error == 0; i++) {
        const struct vector_entry *e = &c->base_records.entries[i];
        error = vector_advance(&c->writers, e->origin, scan_corrected(c, e->stamp));
    }
    if (error == 0 && f->header.kind != SEGMENT_BACKUP)
        error = vector_copy(&c->first_pending, &c->base_records);
    scan_offer_cut(c, index);
    return error;
}

static int scan_file(struct scan *c, uint32_t index)
{
    struct rewind_file *f = &c->files[index];
    int error = f->header.kind == 0 ? -EBADMSG : rewind_open_file(c->r, f);
    rewind_reader_begin(&c->reader, f);
    if (error == 0)
        error = f->is_base ? scan_base(c, index) : scan_segment(c, index);
    rewind_close_file(f);
    if (error != -EBADMSG)
        return error == 0 ? 0 : rewind_fail(c->r, error, f->name);
    scan_note_fault(c, f, "is damaged");
    if (!f->is_base) {
        scan_end_stretch(c, false);
        c->r->ends_broken = true;
    }
    return 0;
}

/* A file of the history is finished: the start after a crash cuts a torn tail off. If another file follows, its position
 * shows what is missing. */
static void scan_end_chain(struct scan *c, const struct rewind_file *last)
{
    bool is_cut = c->s.begun && !last->is_base && !last->is_live &&
                  (c->reader.is_torn || c->reader.offset > last->bytes);
    scan_end_stretch(c, last->is_live);
    if (is_cut) {
        scan_note_fault(c, last, "is cut off");
        c->r->ends_broken = true;
    }
}

static int scan_pass(struct scan *c, uint32_t count)
{
    struct rewind *r = c->r;
    int error = 0;
    buffer_close(&r->spans);
    buffer_close(&r->flushes);
    buffer_close(&r->faults);
    buffer_close(&r->at_sources);
    buffer_close(&r->flush_sources);
    r->at = r->nearest = (struct rewind_cut){0};
    r->heard.count = r->heard.advanced = c->runs.count = c->runs.advanced = 0;
    r->begun_ms = r->ended_ms = c->records = c->early = c->reader.done = c->reader.total = 0;
    c->marked_flushes = c->marked_early = r->written = c->s.position = 0;
    c->again = r->has_inexact = r->ends_broken = false;
    memset(c->in_database, 0, sizeof c->in_database);
    c->lacked = c->early_lacked = 0;
    for (uint32_t i = 0; i < count; i++)
        c->reader.total += c->files[i].bytes;
    for (uint32_t i = 0; i < count && error == 0; i++)
        error = scan_file(c, i);
    if (count > 0)
        scan_end_chain(c, &c->files[count - 1]);
    r->at.left_out = r->at.found ? c->early - c->at_early : 0;
    r->at.lacked = r->at.left_out > 0 ? c->early_lacked : 0;
    if (error == 0 &&
        (buffer_failed(&r->spans) || buffer_failed(&r->flushes) || buffer_failed(&r->faults) ||
         buffer_failed(&r->at_sources) || buffer_failed(&r->flush_sources) ||
         buffer_failed(&c->shifts) || buffer_failed(&c->sources) || buffer_failed(&c->leads.open)))
        error = rewind_fail(r, -ENOMEM, "the history");
    return error;
}

static uint64_t scan_target(const struct scan *c, uint64_t target_ms)
{
    return target_ms == REWIND_LATEST ? UINT64_MAX : leads_last_stamp(&c->leads, target_ms);
}

static int scan_for_time(struct scan *c, uint32_t count, uint64_t target_ms)
{
    int error = 0;
    bool is_settled = false;
    for (uint32_t i = 0; error == 0 && (c->again || (!is_settled && i < LEAD_PASSES_MAX)); i++) {
        c->r->target = c->target = scan_target(c, target_ms);
        leads_begin(&c->leads);
        error = scan_pass(c, count);
        is_settled = leads_end(&c->leads) && scan_target(c, target_ms) == c->target;
    }
    c->r->target_is_guess = !is_settled || c->target < c->leads.doubted;
    return error;
}

/* --- the times of the results -------------------------------------------------------------- */

static void date_ms(const struct leads *l, uint64_t *ms)
{
    if (*ms != REWIND_LATEST)
        *ms = leads_time_ms(l, stamp_of_wall(*ms));
}

static void date_cut(const struct leads *l, struct rewind_cut *cut)
{
    cut->stamp_ms = leads_time_ms(l, cut->stamp);
    cut->written_ms = leads_time_ms(l, cut->written);
    cut->lacked_ms = leads_time_ms(l, cut->lacked);
}

static void date_sources(const struct leads *l, struct buffer *sources)
{
    struct rewind_source *all = (void *)sources->data;
    for (size_t i = 0; i < buffer_size(sources) / sizeof *all; i++)
        date_ms(l, &all[i].run_ms);
}

static void date_results(const struct leads *l, struct rewind *r)
{
    struct rewind_span *spans = (void *)r->spans.data;
    struct rewind_flush *flushes = (void *)r->flushes.data;
    for (size_t i = 0; i < buffer_size(&r->spans) / sizeof *spans; i++) {
        date_ms(l, &spans[i].oldest_ms);
        date_ms(l, &spans[i].newest_ms);
    }
    for (size_t i = 0; i < buffer_size(&r->flushes) / sizeof *flushes; i++) {
        flushes[i].ms = leads_time_ms(l, flushes[i].stamp);
        date_cut(l, &flushes[i].before);
    }
    date_cut(l, &r->at);
    date_cut(l, &r->nearest);
    date_sources(l, &r->at_sources);
    date_sources(l, &r->flush_sources);
    date_ms(l, &r->begun_ms);
    date_ms(l, &r->ended_ms);
}

int rewind_scan(struct rewind *r, uint64_t target_ms)
{
    uint32_t count;
    struct scan c = {.r = r, .reader.rewind = r, .again = true};
    struct vector *vectors[] = {&c.dropped,     &c.pending,      &c.first_pending, &c.base_records,
                                &c.base_vector, &c.base_dropped, &c.mark_vector,   &c.mark_dropped,
                                &c.writers,     &c.runs};
    int error = rewind_list(r);
    if (error != 0)
        return error;
    c.files = rewind_files(r, &count);
    c.follower = allocator_zalloc(r->allocator, sizeof *c.follower);
    if (c.follower == NULL)
        return rewind_fail(r, -ENOMEM, "the history");
    oplog_init(&c.follower->log, r->allocator);
    buffer_init(&c.reader.in, r->allocator);
    buffer_init(&c.shifts, r->allocator);
    buffer_init(&c.entry, r->allocator);
    leads_init(&c.leads, r->allocator);
    buffer_init(&c.sources, r->allocator);
    for (size_t i = 0; i < sizeof vectors / sizeof(struct vector *); i++)
        vector_init(vectors[i], r->allocator);
    error = scan_for_time(&c, count, target_ms);
    date_results(&c.leads, r);
    leads_close(&c.leads);
    for (size_t i = 0; i < sizeof vectors / sizeof(struct vector *); i++)
        vector_close(vectors[i]);
    buffer_close(&c.sources);
    buffer_close(&c.entry);
    buffer_close(&c.shifts);
    buffer_close(&c.reader.in);
    oplog_close(&c.follower->log);
    allocator_free(r->allocator, c.follower);
    return error;
}

const struct rewind_flush *rewind_meant_flush(const struct rewind *r)
{
    const struct rewind_flush *all = (const void *)buffer_bytes(&r->flushes).data, *meant = NULL;
    const struct rewind_flush *last = NULL;
    for (size_t i = buffer_size(&r->flushes) / sizeof *all; i-- > 0;) {
        const struct rewind_flush *f = &all[i];
        if (f->ended == 0)
            continue;
        last = last == NULL ? f : last;
        uint64_t since = last->records - f->records;
        bool is_recent = stamp_wall_ms(f->stamp) + SERIES_MS >= stamp_wall_ms(last->stamp);
        if (since == 0 || (is_recent && since * SERIES_TIMES <= f->ended))
            meant = f;
    }
    return meant;
}
