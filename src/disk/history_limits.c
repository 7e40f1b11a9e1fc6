/* Keeps the history within its time and its space.
 *
 * A span is a base with the segments up to the next base, or the beginning of a chain without one. The oldest span is
 * removed first. Files that the data directory still has take no space of their own, so no limit removes them.
 *
 * Pinned files (history_flushes.c) go only by their age, or for a write of data that has found the disk full. The limits of
 * space remove the files after them, which leaves a gap. */
#include "history.h"

#include "kv/base/check.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"
#include "kv/data/restore_record.h"
#include "kv/disk/history_reserve.h"

#include <errno.h>

/* A snapshot becomes a base if the journal since the last base is so many times larger. */
#define BASE_JOURNAL_TIMES 4u

/* It also does if the last span takes this part of the space, so that the range shrinks in small steps. */
#define SPAN_PART 4u

/* The automatic limit is this part of the disk, and so many times the largest span: after many deletes, that span is all that is
 * left of the data. It takes two spans if they have come during a snapshot. */
#define LIMIT_DISK_PART 10u
#define LIMIT_SPANS     2u

/* More segments than this make a snapshot due: the node looks at each of them every second. */
#define LIVE_FILES_MAX 256u

/* A start must read the journal. So a snapshot is deferred only up to this size, and for records of this average size. */
#define DEFERRED_JOURNAL_BYTES_MAX (512u << 20)
#define DEFERRED_RECORD_BYTES_MIN  1024u

struct history_sums {
    uint64_t own_bytes; /* of the files that only the history has */
    uint64_t pinned_bytes; /* of these */
    uint64_t largest_bytes; /* the most of the others in one span */
    const struct history_file *newest; /* begins the last span, if that is of the current chain */
    uint64_t newest_bytes; /* of its segments before the snapshot of the data directory */
};

static bool is_only_in_history(const struct history_state *h, const struct history_file *f)
{
    return f->name.chain != h->chain || f->name.number < h->snapshot.name.number;
}

/* A crash during a removal leaves a span without its beginning. */
static bool span_is_usable(const struct history_file *files, size_t count, size_t i)
{
    const struct history_name *n = &files[i].name;
    if (files[i].is_missing)
        return false;
    if (!n->is_base)
        return n->number == 1 && (n->chain & 0xf) != HISTORY_CHAIN_HAS_BASE;
    return i + 1 == count || files[i + 1].name.chain != n->chain ||
           files[i + 1].name.number == n->number;
}

static struct history_sums history_add_up(const struct history_state *h)
{
    size_t count;
    struct history_file *files = history_files(h, &count);
    struct history_sums t = {};
    uint64_t span_bytes = 0;
    for (size_t i = 0; i < count; i++) {
        struct history_file *f = &files[i];
        if (history_begins_span(files, i))
            span_bytes = t.newest_bytes = 0;
        if (history_begins_span(files, i) && span_is_usable(files, count, i))
            t.newest = f->name.chain == h->chain ? f : nullptr;
        uint64_t bytes = is_only_in_history(h, f) ? f->bytes : 0;
        t.own_bytes += bytes;
        t.newest_bytes += f->name.is_base ? 0 : bytes;
        t.pinned_bytes += f->is_pinned ? bytes : 0;
        span_bytes += f->is_pinned ? 0 : bytes;
        t.largest_bytes = span_bytes > t.largest_bytes ? span_bytes : t.largest_bytes;
    }
    return t;
}

uint64_t history_marked_skew(const struct storage *s)
{
    const struct clock *c = &s->replica->clock;
    if (s->marked_skew_ms == 0)
        return s->marked_ahead ? c->ahead.by : 0;
    /* A rewind knows only the last mark, but the next one can come at any time. */
    return stamp_span(s->marked_skew_ms < clock_skew_ms(c) ? s->marked_skew_ms : clock_skew_ms(c));
}

/* A rewind corrects the stamps of a clock that was ahead. The earlier stamps stay. */
static uint64_t history_corrected_ms(const struct storage *s, uint64_t stamp_ms)
{
    uint64_t after = s->replica->clock.ahead.after;
    struct stamp_shift due = {.after = after, .by = history_marked_skew(s), .floor = after};
    return stamp_wall_ms(stamp_shifted(&due, stamp_of_wall(stamp_ms)));
}

/* Without a chain, files can be missing between the last one and the data directory. A start on a full disk has noted no snapshot. */
static bool history_ends_early(const struct storage *s)
{
    const struct history_state *h = s->history.state;
    const struct history_file *last = history_last_file(h);
    uint64_t first_live = s->current.file != nullptr ? h->snapshot.name.number : s->snapshot.number;
    return h->chain == 0 && last != nullptr && last->name.number + !last->name.is_base < first_live;
}

/* Only the spans after the last gap count. Without a span, a rewind has the files of the data directory. */
void history_note_oldest(struct storage *s)
{
    const struct history_state *h = s->history.state;
    size_t count;
    const struct history_file *files = history_files(h, &count);
    uint64_t oldest_ms = 0;
    bool has_span = false;
    for (size_t i = h->doomed; i < count; i++) {
        if (!has_span && history_begins_span(files, i) && span_is_usable(files, count, i)) {
            oldest_ms = files[i].stamp_ms;
            has_span = true;
        }
        has_span = has_span && !files[i].is_before_gap;
    }
    if ((!has_span && h->chain != 0) || (oldest_ms != 0 && history_ends_early(s)))
        oldest_ms = h->snapshot.stamp_ms != 0 ? h->snapshot.stamp_ms
                                              : history_stamp_ms(s, s->recovery.begun);
    s->history.oldest_ms = s->config.history_ms == 0 ? 0 : history_corrected_ms(s, oldest_ms);
}

/* --- space --------------------------------------------------------------------------------- */

/* The next snapshot must fit, too. */
static uint64_t history_reserve(const struct storage *s)
{
    const struct dump_file *dump = &s->snapshot.dump;
    uint64_t live = store_live_bytes(s->replica->store);
    uint64_t reserve = history_reserve_of_disk(s->history.state->disk_bytes);
    uint64_t written = dump->stage == DUMP_FILE_NONE ? 0 : dump->bytes;
    return live > written + reserve ? live - written : reserve;
}

static uint64_t history_unpinned_bytes(const struct storage *s)
{
    return s->history.bytes - s->history.pinned_bytes;
}

/* Returns the bytes that the history may have besides pinned files. extra_bytes: for the automatic limit. */
static uint64_t history_allowance(const struct storage *s, uint64_t extra_bytes)
{
    const struct history_state *h = s->history.state;
    uint64_t limit = s->config.history_bytes, reserve = history_reserve(s);
    if (limit == 0) {
        uint64_t most = s->config.history_automatic_bytes_max;
        limit = h->disk_bytes == 0 ? UINT64_MAX : h->disk_bytes / LIMIT_DISK_PART + extra_bytes;
        limit = most != 0 && most < limit ? most : limit;
    }
    if (h->disk_bytes == 0 || h->lock != HISTORY_UNLOCKED || h->awaits_retry)
        return limit;
    uint64_t room = history_unpinned_bytes(s) + h->free_bytes;
    room = room > reserve ? room - reserve : 0;
    return room < limit ? room : limit;
}

static void history_reverse(struct history_file *files, size_t count)
{
    for (size_t i = 0; i < count / 2; i++) {
        struct history_file other = files[count - 1 - i];
        files[count - 1 - i] = files[i];
        files[i] = other;
    }
}

/* If the span reaches into the files of the data directory, its snapshot becomes the next base. */
static void doom_span(struct history_state *h, size_t first, bool spares_pinned)
{
    size_t count;
    struct history_file *files = history_files(h, &count);
    size_t end = history_span_end(files, count, first);
    CHECK(first < count && h->doomed == 0);
    while (spares_pinned && first < end && files[first].is_pinned)
        first++;
    while (first + h->doomed < end && is_only_in_history(h, &files[first + h->doomed]))
        h->doomed++;
    if (h->doomed == 0)
        return;
    if (end == count && files[first].name.chain == h->chain) {
        h->wants_base = true;
        h->next = h->next > h->snapshot.name.number ? h->next : h->snapshot.name.number;
    }
    if (first > 0)
        files[first - 1].is_before_gap = true;
    /* Moves the doomed files to the front. */
    history_reverse(files, first);
    history_reverse(files + first, h->doomed);
    history_reverse(files, first + h->doomed);
}

/* Dooms the oldest files that take space, up to the end of their span. Returns false if there are none. */
static bool history_shorten(struct storage *s, bool spares_pinned)
{
    struct history_state *h = s->history.state;
    size_t count;
    const struct history_file *files = history_files(h, &count);
    for (size_t i = 0; i < count && h->doomed == 0; i = history_span_end(files, count, i))
        doom_span(h, i, spares_pinned);
    if (h->doomed == 0)
        return false;
    if (files[0].is_pinned)
        notice_add(&s->replica->notices, NOTICE_WARN,
                   "disk: full; the history gives way to new writes, so a rewind may no longer "
                   "undo a flush");
    else if (!h->was_shortened)
        notice_add(&s->replica->notices, NOTICE_INFO,
                   "disk: the history is shorter than --history, because of --history-size or the "
                   "free space of the disk; simple-kv status shows how far it goes back");
    history_note_oldest(s);
    h->was_shortened = h->lacks_space = true;
    return true;
}

/* After files were lost, only the memory has the data, until a snapshot succeeds. */
bool history_give_way(struct storage *s)
{
    bool is_vital = s->history.state->is_room_vital || s->lost.stage != STORAGE_WHOLE;
    if (s->lost.stage == STORAGE_WHOLE && history_must_stay(s))
        return false;
    history_pin(s);
    s->history.state->yielding_bytes = 0;
    return history_shorten(s, true) || (is_vital && history_shorten(s, false));
}

/* A history that has never worked must not stop the snapshots. */
int storage_history_objection(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    if (s->history.link_error == 0 || (!h->has_linked && buffer_size(&h->files) == 0) ||
        s->lost.stage != STORAGE_WHOLE || !history_live_has_any_flush(s))
        return 0;
    if (h->held_mono_ms == 0)
        h->held_mono_ms = now.mono_ms;
    if (now.mono_ms - h->held_mono_ms >= s->config.history_ms || s->write_error == -ENOSPC ||
        s->write_error == -EDQUOT)
        return 0;
    bool has_room = h->disk_bytes == 0 || h->free_bytes > store_live_bytes(s->replica->store) +
                                                              2 * s->config.segment_bytes;
    return has_room || s->stopping ? s->history.link_error : STORAGE_HISTORY_WAITS;
}

/* The base goes last, so that the segment after it never looks like the beginning of a chain. */
void history_take_doomed(struct history_state *h, char path[DISK_NAME_BYTES])
{
    size_t count;
    struct history_file *files = history_files(h, &count);
    CHECK(h->doomed > 0 && h->doomed <= count);
    size_t index = files[0].name.is_base && h->doomed > 1;
    history_name_print(&files[index].name, path);
    files[index] = files[0];
    buffer_consume(&h->files, sizeof *files);
    h->doomed--;
    h->must_measure = true;
}

/* --- time ---------------------------------------------------------------------------------- */

uint64_t history_stamp_ms(const struct storage *s, struct moment now)
{
    const struct replica *r = s->replica;
    return stamp_wall_ms(
        stamp_greater(clock_stamp_at(&r->clock, now.wall_ms), r->clock.stamps.last));
}

/* After a clock that was ahead, nothing may stay in the future. */
static void history_correct_times(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    size_t count;
    struct history_file *files = history_files(h, &count);
    uint64_t stamp_ms = history_stamp_ms(s, now);
    for (size_t i = 0; i <= count; i++) {
        struct history_file *f = i < count ? &files[i] : &h->snapshot;
        f->since_ms = f->since_ms < now.wall_ms ? f->since_ms : now.wall_ms;
        f->stamp_ms = f->stamp_ms < stamp_ms ? f->stamp_ms : stamp_ms;
        f->ended_ms = f->ended_ms < now.wall_ms ? f->ended_ms : now.wall_ms;
    }
    h->ended_ms = h->ended_ms < now.wall_ms ? h->ended_ms : now.wall_ms;
}

static bool is_a_period_ago(const struct storage *s, uint64_t wall_ms, struct moment now)
{
    return now.wall_ms >= wall_ms && now.wall_ms - wall_ms >= s->config.history_ms;
}

static void history_forget_old_flushes(struct storage *s, struct moment now)
{
    size_t count;
    struct history_file *files = history_files(s->history.state, &count);
    for (size_t i = 0; i < count; i++)
        files[i].has_flush = files[i].has_flush && !is_a_period_ago(s, files[i].ended_ms, now);
}

static void history_note_shortness(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    uint64_t oldest_ms = s->history.oldest_ms;
    if (oldest_ms != 0 && now.wall_ms >= oldest_ms + s->config.history_ms / 2)
        h->lacks_space = false;
    s->history.is_short = h->lacks_space && s->config.history_ms != 0;
}

/* A span is needed until the next one covers the whole period. Before a gap, it is needed for a period after its end.
 * So it is at the end of a chain: the next chain begins with the same old files, but may never get as far. */
static bool first_span_is_needless(const struct storage *s, struct moment now)
{
    const struct history_state *h = s->history.state;
    size_t count;
    const struct history_file *files = history_files(h, &count);
    size_t end = history_span_end(files, count, 0);
    if (s->config.history_ms == 0 || !span_is_usable(files, count, 0))
        return true;
    bool has_old_end = is_a_period_ago(s, files[end - 1].ended_ms, now);
    if (files[end - 1].is_before_gap && has_old_end)
        return true;
    if (end < count)
        return is_a_period_ago(s, files[end].since_ms, now) &&
               (files[end].name.chain == files[0].name.chain || has_old_end);
    return files[0].name.chain != h->chain && is_a_period_ago(s, h->ended_ms, now);
}

/* --- snapshots ----------------------------------------------------------------------------- */

/* During a snapshot, the journal grows by a third of the data. */
static uint64_t history_snapshot_room(const struct storage *s)
{
    uint64_t live = store_live_bytes(s->replica->store);
    return live + live / 2 + 2 * (uint64_t)STORAGE_SEGMENT_BYTES_FIRST;
}

/* A long journal cannot give way on a full disk. So older files must hold the room for the snapshot that replaces it.
 * Free space alone would not do: another program can take it, and a quota can hide that it is missing. */
static bool history_holds_snapshot_room(const struct storage *s)
{
    const struct history_state *h = s->history.state;
    return h != nullptr && h->chain != 0 && h->lock == HISTORY_UNLOCKED && !h->awaits_retry &&
           h->disk_bytes != 0 && h->free_bytes > history_reserve(s) &&
           h->yielding_bytes > history_snapshot_room(s);
}

/* Defers only a snapshot that history_plan_base() would not make a base, so the spans keep their sizes. */
bool storage_history_defers_snapshot(const struct storage *s)
{
    if (!s->config.may_defer_snapshots || !history_holds_snapshot_room(s))
        return false;
    uint64_t journal = storage_journal_bytes(s);
    /* A snapshot can begin with the current segment, and then does not cover it. */
    uint64_t span = s->history.state->unbased_bytes + journal - s->current.bytes;
    uint64_t records = s->replica->changed_records - s->snapshot.saved_records +
                       (s->snapshots == 0 ? s->recovery.records : 0);
    return journal < DEFERRED_JOURNAL_BYTES_MAX && journal / DEFERRED_RECORD_BYTES_MIN >= records &&
           span / BASE_JOURNAL_TIMES < store_live_bytes(s->replica->store) &&
           span + storage_snapshot_bytes(s) < history_allowance(s, 0) / SPAN_PART;
}

/* Returns the bytes of the journal that count against the limit of the history, because a snapshot would have moved them there. */
static uint64_t history_deferred_bytes(const struct storage *s)
{
    uint64_t journal = storage_journal_bytes(s), usual = s->config.snapshot_bytes;
    return journal > usual && storage_history_defers_snapshot(s) ? journal - usual : 0;
}

/* A snapshot that only the history needs must not fill the disk. */
static bool history_may_request_snapshot(const struct storage *s)
{
    const struct history_state *h = s->history.state;
    return s->snapshot.dump.stage == DUMP_FILE_NONE && !s->snapshot.cleaning && !s->stopping &&
           s->error == 0 &&
           (h->disk_bytes == 0 ||
            h->free_bytes + history_unpinned_bytes(s) > history_snapshot_room(s));
}

/* Deleted data leaves the disk only with its span. So a node with changes needs a new base in each period. The snapshot of
 * an earlier run will not do, because the end of its walk is unknown. */
static void history_plan_base(struct storage *s, const struct history_sums *t, struct moment now)
{
    struct history_state *h = s->history.state;
    struct storage_snapshot *p = &s->snapshot;
    size_t live_files;
    (void)storage_files(s, &live_files);
    bool is_old =
        is_a_period_ago(s, t->newest == nullptr ? h->snapshot.since_ms : t->newest->since_ms, now);
    bool is_large = t->newest != nullptr &&
                    (t->newest_bytes / BASE_JOURNAL_TIMES >= h->snapshot.bytes ||
                     t->newest_bytes + t->newest->bytes >= history_allowance(s, 0) / SPAN_PART);
    bool has_changes = s->replica->changed_records != p->saved_records ||
                       storage_lapses(s) != p->saved_lapses ||
                       (s->snapshots == 0 && s->recovery.records > 0);
    if (s->snapshots > 0 && h->based != h->snapshot.name.number && (is_old || is_large))
        h->wants_base = true;
    else if (((is_old && has_changes) || live_files > LIVE_FILES_MAX) &&
             history_may_request_snapshot(s))
        p->wanted = true;
}

/* After --history, the moment of an unfinished rewind is too old anyway. No tool reads a disk that has no locks. */
static bool history_awaits_retry(const struct storage *s, struct moment now)
{
    struct record rec;
    return s->disk->history_lock != nullptr &&
           cluster_records_find(s->replica->store, bytes_text(RESTORE_RECORD_NAME), &rec) &&
           rec.value.size == RESTORE_RECORD_BYTES &&
           history_stamp_ms(s, now) < stamp_wall_ms(rec.stamp) + s->config.history_ms;
}

void history_review(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    h->awaits_retry = history_awaits_retry(s, now);
    history_correct_times(s, now);
    history_forget_old_flushes(s, now);
    history_pin(s);
    struct history_sums t = history_add_up(h);
    s->history.bytes = t.own_bytes;
    s->history.pinned_bytes = t.pinned_bytes;
    if (h->chain != 0) /* first, because doomed files move */
        history_plan_base(s, &t, now);
    h->yielding_bytes = history_unpinned_bytes(s);
    h->unbased_bytes = h->wants_base ? 0 : t.newest_bytes;
    if (buffer_size(&h->files) > 0 && first_span_is_needless(s, now))
        doom_span(h, 0, false);
    else if (history_unpinned_bytes(s) + history_deferred_bytes(s) >
             history_allowance(s, LIMIT_SPANS * t.largest_bytes))
        (void)history_shorten(s, true);
    history_note_oldest(s);
    history_note_shortness(s, now);
}
