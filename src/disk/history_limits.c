/* Keeps the history within its time and its space.
 *
 * A span is a base with the segments up to the next base, or the beginning of a chain without one. Only the oldest span is
 * ever removed. Files that the data directory still has take no space of their own, so no limit removes them. */
#include "history.h"

#include "kv/base/check.h"
#include "kv/data/replica.h"

/* A snapshot becomes a base if the journal since the last base is so many times larger. */
#define BASE_JOURNAL_TIMES 4u

/* It also does if the last span takes this part of the space, so that the range shrinks in small steps. */
#define SPAN_PART 4u

/* The automatic limit is this part of the disk, and so many times the largest span: after a flush, that span is all that is
 * left of the data. It takes two spans if the flush has come during a snapshot. */
#define LIMIT_DISK_PART 10u
#define LIMIT_SPANS     2u

/* The history leaves this part of the disk free, up to a maximum. */
#define RESERVE_DISK_PART 5u
#define RESERVE_BYTES_MAX (UINT64_C(10) << 30)

/* More segments than this make a snapshot due: the node looks at each of them every second. */
#define LIVE_FILES_MAX 256u

struct history_sums {
    uint64_t own_bytes; /* of the files that only the history has */
    uint64_t largest_bytes; /* the most of these in one span */
    const struct history_file *newest; /* begins the last span, if that is of the current chain */
    uint64_t newest_bytes; /* of its segments before the snapshot of the data directory */
};

static bool is_only_in_history(const struct history_state *h, const struct history_file *f)
{
    return f->name.chain != h->chain || f->name.number < h->snapshot.name.number;
}

static bool begins_span(const struct history_file *files, size_t i)
{
    return i == 0 || files[i].name.is_base || files[i].name.chain != files[i - 1].name.chain;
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

static size_t first_span_files(const struct history_file *files, size_t count)
{
    size_t end = 1;
    while (end < count && !begins_span(files, end))
        end++;
    return end;
}

static struct history_sums history_add_up(const struct history_state *h)
{
    size_t count;
    struct history_file *files = history_files(h, &count);
    struct history_sums t = {0};
    uint64_t span_bytes = 0;
    for (size_t i = 0; i < count; i++) {
        struct history_file *f = &files[i];
        if (begins_span(files, i))
            span_bytes = t.newest_bytes = 0;
        if (begins_span(files, i) && span_is_usable(files, count, i))
            t.newest = f->name.chain == h->chain ? f : NULL;
        uint64_t bytes = is_only_in_history(h, f) ? f->bytes : 0;
        t.own_bytes += bytes;
        t.newest_bytes += f->name.is_base ? 0 : bytes;
        span_bytes += bytes;
        t.largest_bytes = span_bytes > t.largest_bytes ? span_bytes : t.largest_bytes;
    }
    return t;
}

/* Without a span, a rewind has the files of the data directory. */
static void history_note_oldest(struct storage *s)
{
    const struct history_state *h = s->history.state;
    size_t count, i = h->doomed;
    const struct history_file *files = history_files(h, &count);
    while (i < count && !(begins_span(files, i) && span_is_usable(files, count, i)))
        i++;
    s->history.oldest_ms = s->config.history_ms == 0 ? 0
                           : i < count               ? files[i].stamp_ms
                           : h->chain != 0           ? h->snapshot.stamp_ms
                                                     : 0;
    /* A rewind corrects the stamps of a clock that was ahead, also before the node does. */
    s->history.oldest_ms =
        stamp_wall_ms(stamp_shifted(&s->replica->clock.due, stamp_of_wall(s->history.oldest_ms)));
}

/* --- space --------------------------------------------------------------------------------- */

/* The next snapshot must fit, too. */
static uint64_t history_reserve(const struct storage *s)
{
    const struct dump_file *dump = &s->snapshot.dump;
    uint64_t part = s->history.state->disk_bytes / RESERVE_DISK_PART;
    uint64_t live = store_live_bytes(s->replica->store);
    uint64_t reserve = part < RESERVE_BYTES_MAX ? part : RESERVE_BYTES_MAX;
    uint64_t written = dump->stage == DUMP_FILE_NONE ? 0 : dump->bytes;
    return live > written + reserve ? live - written : reserve;
}

/* Returns the bytes that the history may have. extra_bytes: for the automatic limit. */
static uint64_t history_allowance(const struct storage *s, uint64_t extra_bytes)
{
    const struct history_state *h = s->history.state;
    uint64_t limit = s->config.history_bytes, reserve = history_reserve(s);
    if (h->disk_bytes == 0)
        return limit == 0 ? UINT64_MAX : limit;
    if (limit == 0)
        limit = h->disk_bytes / LIMIT_DISK_PART + extra_bytes;
    uint64_t room = s->history.bytes + h->free_bytes;
    room = room > reserve ? room - reserve : 0;
    return room < limit ? room : limit;
}

/* If the span reaches into the files of the data directory, its snapshot becomes the next base. */
static void doom_first_span(struct history_state *h)
{
    size_t count;
    const struct history_file *files = history_files(h, &count);
    size_t end = first_span_files(files, count);
    CHECK(count > 0 && h->doomed == 0);
    while (h->doomed < end && is_only_in_history(h, &files[h->doomed]))
        h->doomed++;
    if (h->doomed > 0 && end == count && files[0].name.chain == h->chain) {
        h->wants_base = true;
        h->next = h->next > h->snapshot.name.number ? h->next : h->snapshot.name.number;
    }
}

bool history_shorten(struct storage *s)
{
    struct history_state *h = s->history.state;
    if (buffer_size(&h->files) > 0)
        doom_first_span(h);
    if (h->doomed > 0 && !h->was_shortened)
        notice_add(&s->replica->notices, NOTICE_INFO,
                   "disk: the history is shorter than --history, because of --history-size or the "
                   "free space of the disk; ./kv-cli.sh status shows how far it goes back");
    history_note_oldest(s);
    h->was_shortened |= h->doomed > 0;
    return h->doomed > 0;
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
    uint64_t ms = now.wall_ms + r->clock.lead_ms, last_ms = stamp_wall_ms(r->clock.stamps.last);
    return ms > last_ms ? ms : last_ms;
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
    }
    h->ended_ms = h->ended_ms < now.wall_ms ? h->ended_ms : now.wall_ms;
}

static bool is_a_period_ago(const struct storage *s, uint64_t wall_ms, struct moment now)
{
    return now.wall_ms >= wall_ms && now.wall_ms - wall_ms >= s->config.history_ms;
}

/* A span is needed until the next one covers the whole period. */
static bool first_span_is_needless(const struct storage *s, struct moment now)
{
    const struct history_state *h = s->history.state;
    size_t count;
    const struct history_file *files = history_files(h, &count);
    size_t end = first_span_files(files, count);
    if (s->config.history_ms == 0 || !span_is_usable(files, count, 0))
        return true;
    if (end < count)
        return is_a_period_ago(s, files[end].since_ms, now);
    return files[0].name.chain != h->chain && is_a_period_ago(s, h->ended_ms, now);
}

/* A snapshot that only the history needs must not fill the disk. Meanwhile, the journal grows by a third of the data. */
static bool history_may_request_snapshot(const struct storage *s)
{
    const struct history_state *h = s->history.state;
    uint64_t live = store_live_bytes(s->replica->store);
    uint64_t segments = 2 * STORAGE_SEGMENT_BYTES_FIRST;
    return s->snapshot.dump.stage == DUMP_FILE_NONE && !s->snapshot.cleaning && !s->stopping &&
           s->error == 0 &&
           (h->disk_bytes == 0 || h->free_bytes + s->history.bytes > live + live / 2 + segments);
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
        is_a_period_ago(s, t->newest == NULL ? h->snapshot.since_ms : t->newest->since_ms, now);
    bool is_large = t->newest != NULL &&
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

void history_review(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    history_correct_times(s, now);
    struct history_sums t = history_add_up(h);
    s->history.bytes = t.own_bytes;
    if (buffer_size(&h->files) > 0 && first_span_is_needless(s, now))
        doom_first_span(h);
    else if (t.own_bytes > history_allowance(s, LIMIT_SPANS * t.largest_bytes))
        (void)history_shorten(s);
    history_note_oldest(s);
    if (h->chain != 0)
        history_plan_base(s, &t, now);
}
