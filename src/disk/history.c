/* Keeps the history for rewinds: gives finished segments, and some snapshots, a second name (history_names.h).
 *
 * No start loads these files, and only the end of a snapshot waits for them. After any failure, the chain
 * ends, and a new one begins later with the files of the data directory. history_limits.c decides what is removed. */
#include "history.h"

#include "kv/base/hash.h"
#include "kv/data/replica.h"
#include "kv/data/replica_log.h"
#include "rewind_reader.h"

#include <errno.h>
#include <stdlib.h>

#define HISTORY_MEASURE_MS 1000u

/* A segment with entries ends after this part of the period, within the limits. */
#define HISTORY_SEGMENT_PART   60u
#define HISTORY_SEGMENT_MS_MIN 1000u
#define HISTORY_SEGMENT_MS_MAX 60000u

/* A start continues no chain whose last file is older. The disk may be an old image, and a bucket may then have only the later
 * files of this chain, so that offsite.sh would find no repeated name. */
#define HISTORY_CONTINUE_MS (UINT64_C(24) * 3600 * 1000)

static uint64_t history_segment_ms(const struct storage *s)
{
    uint64_t ms = s->config.history_ms / HISTORY_SEGMENT_PART;
    ms = ms < HISTORY_SEGMENT_MS_MIN ? HISTORY_SEGMENT_MS_MIN : ms;
    return ms < HISTORY_SEGMENT_MS_MAX ? ms : HISTORY_SEGMENT_MS_MAX;
}

/* Logs only the first failure of each operation. */
static void history_warn(struct storage *s, enum disk_operation operation, const char *path,
                         int error)
{
    struct history_state *h = s->history.state;
    const char *doing = operation == DISK_LINK     ? "create the hard link"
                        : operation == DISK_REMOVE ? "remove"
                                                   : "find";
    if ((h->warned & 1u << operation) == 0)
        notice_add(&s->replica->notices, NOTICE_WARN, "disk: cannot %s %s: %s; %s", doing, path,
                   s->disk->error_text(s->disk, error),
                   operation == DISK_REMOVE
                       ? "the node tries again"
                       : "the data is safe, but rewinds may fail; --history 0 turns them off");
    h->warned |= 1u << operation;
}

static int history_compare(const void *a, const void *b)
{
    const struct history_name *x = a, *y = b; /* the first field of a file */
    if (x->chain != y->chain)
        return x->chain < y->chain ? -1 : 1;
    if (x->number != y->number)
        return x->number < y->number ? -1 : 1;
    return (int)y->is_base - (int)x->is_base;
}

static bool history_has_gap(const struct history_name *a, const struct history_name *b)
{
    return a->chain == b->chain && a->number + !a->is_base != b->number;
}

/* --- chains -------------------------------------------------------------------------------- */

static void history_end_chain(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    const struct history_file *last = history_last_file(h);
    if (last != nullptr && last->name.chain == h->chain)
        h->ended_ms = now.wall_ms;
    h->chain = 0;
    h->must_measure = true;
}

/* The names of chains rise, even if the clock has gone back. */
static void history_begin_chain(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    const struct history_file *last = history_last_file(h);
    uint64_t after_ms = last == nullptr ? 0 : last->name.chain >> HISTORY_CHAIN_TIME_SHIFT;
    uint64_t ms = now.wall_ms > after_ms ? now.wall_ms : after_ms + 1;
    h->wants_base = h->snapshot.name.number != 0;
    h->chain = ms << HISTORY_CHAIN_TIME_SHIFT |
               (hash_mix(s->replica->origin, now.mono_ms) & 0xffff0) |
               (h->wants_base ? HISTORY_CHAIN_HAS_BASE : 0);
    h->next = h->wants_base ? h->snapshot.name.number : 1;
    h->based = 0;
    h->must_measure = true;
}

/* True if the files of the data directory follow this one. Inodes would not do: a copy of the directory has others. */
static bool history_is_continued(const struct storage *s, const struct history_file *last)
{
    const struct history_state *h = s->history.state;
    uint64_t number = last->name.number, first = h->snapshot.name.number;
    if (!last->name.is_base && number + 1 == first) {
        const struct storage_file *snapshot = history_find_live(s, true, first);
        return snapshot != nullptr && snapshot->origin == h->last_origin;
    }
    const struct storage_file *f = history_find_live(s, last->name.is_base, number);
    return f != nullptr && number >= first && f->origin == h->last_origin &&
           f->bytes == last->bytes;
}

/* Goes on with the last chain, unless its last span has a gap. */
static void history_continue_chain(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    size_t count;
    const struct history_file *files = history_files(h, &count);
    if (count == 0 || !history_is_continued(s, &files[count - 1]) ||
        now.wall_ms > h->last_written_ms + HISTORY_CONTINUE_MS)
        return;
    const struct history_name *last = &files[count - 1].name;
    uint64_t next = last->number + !last->is_base, expected = next;
    for (size_t i = count; i-- > 0 && files[i].name.chain == last->chain && h->based == 0;) {
        expected -= !files[i].name.is_base;
        if (files[i].name.number != expected)
            return;
        h->based = files[i].name.is_base ? expected : 0;
    }
    if (h->based == 0 && (expected != 1 || (last->chain & 0xf) == HISTORY_CHAIN_HAS_BASE))
        return;
    h->chain = last->chain;
    h->next = next;
}

/* --- a start ------------------------------------------------------------------------------- */

/* Adds the files that are not known yet. */
static void history_take_listed(struct history_state *h, struct bytes listed, struct moment now)
{
    size_t count, known = buffer_size(&h->files) / sizeof(struct history_file);
    struct disk_listed l;
    for (; listed.size > 0; listed = bytes_after(listed, sizeof l)) {
        memcpy(&l, listed.data, sizeof l);
        struct history_file f = {
            .bytes = l.bytes, .since_ms = l.written_ms, .ended_ms = l.written_ms};
        if (!history_path_parse(&f.name, l.name) || f.name.chain == 0 || f.name.chain > INT64_MAX)
            continue;
        if (known > 0 &&
            bsearch(&f, history_files(h, &count), known, sizeof f, history_compare) != nullptr)
            continue;
        h->last_written_ms = l.written_ms > h->last_written_ms ? l.written_ms : h->last_written_ms;
        uint64_t chain_ms = f.name.chain >> HISTORY_CHAIN_TIME_SHIFT;
        if (chain_ms <= now.wall_ms && (!f.name.is_base || chain_ms > f.since_ms))
            f.since_ms = chain_ms;
        f.stamp_ms = f.since_ms;
        buffer_append(&h->files, bytes_of(&f, sizeof f));
    }
    struct history_file *files = history_files(h, &count);
    if (count > 1)
        qsort(files, count, sizeof *files, history_compare);
    for (size_t i = 1; i < count; i++)
        files[i - 1].is_before_gap |= history_has_gap(&files[i - 1].name, &files[i].name);
}

/* Reads up to the first record of a key. A node that has run without data leaves only marks and empty notes. */
static bool history_has_data(const struct storage *s)
{
    size_t count;
    const struct history_file *files = history_files(s->history.state, &count);
    struct rewind silent = {};
    struct rewind_reader reader = {.rewind = &silent};
    struct segment_entry e;
    bool has_data = false;
    buffer_init(&reader.in, s->allocator);
    for (size_t i = 0; i < count && !has_data; i++) {
        struct rewind_file f = {.disk = s->disk, .is_base = files[i].name.is_base};
        history_name_print(&files[i].name, f.name);
        if (!history_read_header(s->disk, &files[i], &f.header) ||
            s->disk->open(s->disk, f.name, &f.open, &f.bytes) != 0)
            continue;
        rewind_reader_begin(&reader, &f);
        while (!has_data && rewind_reader_next(&reader, &e) > 0)
            has_data = e.kind == ENTRY_RECORD && !replica_record_is_blank(&e.record);
        s->disk->close(s->disk, f.open);
    }
    buffer_close(&reader.in);
    return has_data;
}

/* path: of DISK_NAME_BYTES. Without memory for the path, the next listing finds the file again. */
static void history_removed(struct storage *s, const char *path, int error)
{
    struct buffer *stuck = &s->history.state->stuck;
    if (error == 0)
        return;
    history_warn(s, DISK_REMOVE, path, error);
    buffer_append(stuck, bytes_of(path, DISK_NAME_BYTES));
    s->history.state->must_list |= buffer_failed(stuck);
    stuck->failed = false;
}

static void history_take_stuck(struct history_state *h, char path[DISK_NAME_BYTES])
{
    memcpy(path, buffer_bytes(&h->stuck).data, DISK_NAME_BYTES);
    buffer_consume(&h->stuck, DISK_NAME_BYTES);
}

/* Blocks, but only while the disk accepts no writes. */
static bool history_make_room(void *storage)
{
    struct storage *s = storage;
    struct history_state *h = s->history.state;
    const struct disk_request *r = &s->history.request;
    char path[DISK_NAME_BYTES] = "";
    size_t stuck_bytes = buffer_size(&h->stuck);
    if (r->busy && r->operation == DISK_REMOVE && !h->was_removed) {
        h->was_removed = true;
        (void)s->disk->remove_now(s->disk, r->name);
        return true;
    }
    for (size_t at = 0; at < stuck_bytes; at += DISK_NAME_BYTES) {
        history_take_stuck(h, path);
        history_removed(s, path, s->disk->remove_now(s->disk, path));
    }
    if (buffer_size(&h->stuck) < stuck_bytes)
        return true;
    if (h->doomed == 0 && !history_give_way(s))
        return false;
    while (h->doomed > 0) {
        history_take_doomed(h, path);
        history_removed(s, path, s->disk->remove_now(s->disk, path));
    }
    return true;
}

void storage_history_open(struct storage *s)
{
    struct buffer listed;
    struct segment_header header;
    struct history_state *h = nullptr;
    buffer_init(&listed, s->allocator);
    int error = s->disk->list_history(s->disk, &listed);
    bool is_needed = s->config.history_ms != 0 || buffer_size(&listed) > 0 || error != 0;
    if (is_needed && (h = allocator_zalloc(s->allocator, sizeof *h)) != nullptr) {
        buffer_init(&h->files, s->allocator);
        buffer_init(&h->stuck, s->allocator);
        history_take_listed(h, buffer_bytes(&listed), s->recovery.begun);
        if (history_last_file(h) != nullptr)
            h->last_origin = history_read_header(s->disk, history_last_file(h), &header)
                                 ? header.origin
                                 : UINT64_MAX;
        s->history.state = h;
        history_find_flushes(s);
        s->disk->make_room = history_make_room;
        s->disk->owner = s;
    }
    if (buffer_failed(&listed) || (is_needed && (h == nullptr || buffer_failed(&h->files))))
        error = -ENOMEM;
    if (h != nullptr)
        h->must_list = error != 0;
    if (error != 0)
        notice_add(&s->replica->notices, NOTICE_WARN,
                   "disk: cannot list " HISTORY_DIRECTORY ": %s; %s",
                   s->disk->error_text(s->disk, error),
                   h != nullptr ? "the node tries again" : "its files stay until the next start");
    buffer_close(&listed);
}

bool storage_history_has_lost(struct storage *s, char folder[DISK_NAME_BYTES])
{
    if (s->config.read_only && s->history.state == nullptr)
        storage_history_open(s);
    if (s->history.state == nullptr)
        return false;
    size_t count;
    const struct history_file *files = history_files(s->history.state, &count);
    for (size_t i = count; i-- > 0 && files[i].name.chain == files[count - 1].name.chain;) {
        const struct history_file *f = &files[i];
        struct segment_header header;
        if (history_find_live(s, true, f->name.number + 1) != nullptr)
            break; /* the snapshot covers this file */
        if (f->name.is_base || f->bytes <= SEGMENT_HEADER_BYTES ||
            history_find_live(s, false, f->name.number) != nullptr ||
            !history_read_header(s->disk, f, &header) || header.position != s->recovery.expected)
            continue;
        history_name_print(&f->name, folder);
        *strchr(folder + sizeof HISTORY_DIRECTORY, '/') = 0;
        return true;
    }
    return false;
}

/* Blocks, but only after a failed listing or a lack of memory. Unknown files would keep deleted data, and their space. */
static void history_list_again(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    struct buffer listed;
    buffer_init(&listed, s->allocator);
    int error = s->disk->list_history(s->disk, &listed);
    history_take_listed(h, buffer_bytes(&listed), now);
    history_find_flushes(s);
    h->must_list = error != 0 || buffer_failed(&listed) || buffer_failed(&h->files);
    h->measured_mono_ms = now.mono_ms;
    h->must_measure = true;
    buffer_close(&listed);
    if (h->chain != 0 && history_last_file(h) != nullptr &&
        history_last_file(h)->name.chain > h->chain)
        history_end_chain(s, now); /* the current chain must be the last one */
}

void storage_history_close(struct storage *s)
{
    if (s->history.state == nullptr)
        return;
    s->disk->make_room = nullptr;
    buffer_close(&s->history.state->files);
    buffer_close(&s->history.state->stuck);
    allocator_free(s->allocator, s->history.state);
}

static void history_note_snapshot(struct storage *s, uint64_t needed, struct moment now)
{
    struct history_state *h = s->history.state;
    const struct storage_file *f = history_find_live(s, true, s->snapshot.number);
    h->snapshot = (struct history_file){
        .name = {.number = s->snapshot.number, .needed = needed, .is_base = true},
        .bytes = f == nullptr ? 0 : f->bytes,
        .since_ms = now.wall_ms,
        .stamp_ms = history_stamp_ms(s, now),
        .walked = s->current.number};
    h->is_trusted = h->must_measure = s->history.is_due = true;
}

void storage_history_resume(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    if (h == nullptr)
        return;
    history_end_chain(s, now);
    h->is_trusted = false;
    if (s->lost.stage != STORAGE_WHOLE)
        return;
    h->ended_ms = now.wall_ms;
    if (s->recovery.pass == RECOVERY_SALVAGE || s->recovery.lacks_walked)
        return;
    history_note_snapshot(s, s->current.start, now);
    if (s->config.history_ms == 0)
        return;
    history_continue_chain(s, now);
    if (history_last_file(h) != nullptr && !history_is_continued(s, history_last_file(h)) &&
        history_has_data(s))
        notice_add(&s->replica->notices, NOTICE_INFO,
                   "disk: the folder " HISTORY_DIRECTORY " has earlier data, which is not loaded; "
                   "simple-kv rewind can restore it until --history has passed");
}

void storage_history_walked(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    if (h == nullptr)
        return;
    h->walked_ms = now.wall_ms;
    h->walked_stamp_ms = history_stamp_ms(s, now);
}

/* A rewind can use the snapshot from the end of its walk on, however long the syncs have taken. */
void storage_history_published(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    if (h == nullptr)
        return;
    history_note_snapshot(s, s->snapshot.journal_needed, now);
    h->snapshot.since_ms = h->walked_ms;
    h->snapshot.stamp_ms = h->walked_stamp_ms;
}

/* --- requests ------------------------------------------------------------------------------ */

static bool history_is_linking(const struct storage *s)
{
    const struct history_state *h = s->history.state;
    return h != nullptr && h->chain != 0 && s->lost.stage == STORAGE_WHOLE;
}

static bool history_base_is_due(const struct history_state *h)
{
    return h->wants_base && h->based != h->snapshot.name.number &&
           h->next >= h->snapshot.name.number;
}

bool storage_history_has_links(const struct storage *s)
{
    const struct history_state *h = s->history.state;
    if (!history_is_linking(s))
        return false;
    uint64_t unfinished = s->ended.file != nullptr                   ? s->ended.number
                          : s->stopped_synced && s->write_error == 0 ? s->current.number + 1
                                                                     : s->current.number;
    return history_base_is_due(h) || h->next < unfinished;
}

bool storage_history_awaits(const struct storage *s, const struct storage_file *f)
{
    const struct disk_request *r = &s->history.request;
    if (r->busy && r->operation == DISK_LINK && strcmp(r->name, f->name) == 0)
        return true;
    return history_is_linking(s) && f->kind == STORAGE_JOURNAL &&
           f->number >= s->history.state->next;
}

bool storage_history_awaits_base(const struct storage *s)
{
    const struct history_state *h = s->history.state;
    const struct disk_request *r = &s->history.request;
    return history_is_linking(s) &&
           (history_base_is_due(h) ||
            (r->busy && r->operation == DISK_LINK && h->requested.name.is_base));
}

static void history_begin_link(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    struct history_file *f = &h->requested;
    char name[DISK_NAME_BYTES], path[DISK_NAME_BYTES];
    if (history_base_is_due(h)) {
        *f = h->snapshot;
        h->based = f->name.number;
        h->wants_base = false;
    } else {
        const struct storage_file *live = history_find_live(s, false, h->next);
        *f = (struct history_file){.name.number = h->next,
                                   .bytes = h->next == s->current.number ? s->current.bytes
                                            : live == nullptr            ? 0
                                                                         : live->bytes,
                                   .since_ms = h->snapshot.since_ms,
                                   .stamp_ms = h->snapshot.stamp_ms,
                                   .ended_ms = now.wall_ms,
                                   .flush_size = history_live_flush_size(s, h->next),
                                   .has_flush = history_live_has_flush(s, h->next)};
        h->next++;
    }
    f->name.chain = h->chain;
    storage_file_name(f->name.is_base ? STORAGE_SNAPSHOT : STORAGE_JOURNAL, f->name.number, name);
    history_name_print(&f->name, path);
    s->history.request.bytes = f->name.is_base ? 0 : f->bytes;
    disk_begin(s->disk, &s->history.request, DISK_LINK, name, path);
}

/* The doomed files have counted on the base, which was to serve their flushes. The next review decides again. */
static void history_spare_doomed(struct history_state *h)
{
    size_t count;
    struct history_file *files = history_files(h, &count);
    if (h->doomed == 0)
        return;
    h->doomed = 0;
    qsort(files, count, sizeof *files, history_compare);
    for (size_t i = 1; i < count; i++) {
        if (files[i - 1].name.chain == files[i].name.chain)
            files[i - 1].is_before_gap = history_has_gap(&files[i - 1].name, &files[i].name);
    }
}

static void history_linked(struct storage *s, int status, struct moment now)
{
    struct history_state *h = s->history.state;
    size_t count;
    s->history.link_error = status;
    if (status != 0) {
        history_warn(s, DISK_LINK, s->history.request.new_name, status);
        history_spare_doomed(h);
        history_end_chain(s, now);
        h->retry_mono_ms = now.mono_ms + history_segment_ms(s);
        return;
    }
    h->has_linked = true;
    h->held_mono_ms = 0;
    buffer_append(&h->files, bytes_of(&h->requested, sizeof h->requested)); /* was reserved */
    struct history_file *files = history_files(h, &count);
    size_t i = count - 1;
    for (; i > h->doomed && history_compare(&files[i - 1], &h->requested) > 0; i--)
        files[i] = files[i - 1];
    files[i] = h->requested;
    if (!h->requested.name.is_base && h->next >= s->current.number)
        h->complete_mono_ms = now.mono_ms;
}

/* Also looks if an operator has deleted files: in turn the oldest one, and the oldest of the current chain. */
static void history_begin_measure(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    char path[DISK_NAME_BYTES] = "";
    size_t count, i = 0;
    const struct history_file *files = history_files(h, &count);
    h->probes_chain = !h->probes_chain;
    while (h->probes_chain && i < count && files[i].name.chain != h->chain)
        i++;
    if (count > 0) {
        h->requested = files[i < count ? i : 0];
        history_name_print(&h->requested.name, path);
    }
    h->must_measure = false;
    h->measured_mono_ms = now.mono_ms;
    s->history.request.bytes = 0;
    disk_begin(s->disk, &s->history.request, DISK_MEASURE, path, nullptr);
}

static void history_measured(struct storage *s, int status, struct moment now)
{
    struct history_state *h = s->history.state;
    size_t count;
    struct history_file *files = history_files(h, &count);
    history_note_lock(s, now);
    if (h->must_measure) /* files have changed meanwhile */
        return;
    h->disk_bytes = s->history.request.bytes;
    h->free_bytes = s->history.request.free_bytes;
    if (status == -ENOENT || status == -ENOTDIR) {
        for (size_t i = 0; i < count; i++)
            files[i].is_missing |= history_compare(&files[i], &h->requested) == 0;
        history_warn(s, DISK_MEASURE, s->history.request.name, status);
        if (h->requested.name.chain == h->chain)
            history_end_chain(s, now);
    }
    history_review(s, now);
}

bool storage_history_done(struct storage *s, struct disk_request *r, int status, struct moment now)
{
    if (r != &s->history.request)
        return false;
    if (r->operation == DISK_LINK)
        history_linked(s, status, now);
    else if (r->operation == DISK_MEASURE)
        history_measured(s, status, now);
    else
        history_removed(s, r->name, status);
    if (r->operation == DISK_REMOVE && status != 0)
        s->history.state->stuck_mono_ms = now.mono_ms + STORAGE_RETRY_MS;
    return true;
}

/* Begins no request before the journal is open: claim() allows none. */
void storage_history_step(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    char path[DISK_NAME_BYTES];
    if (h != nullptr && h->marked_skew != history_marked_skew(s)) {
        h->marked_skew = history_marked_skew(s);
        history_note_oldest(s);
    }
    if (h == nullptr || !(s->history.is_due || s->stopping) || s->history.request.busy ||
        s->current.file == nullptr)
        return;
    s->history.is_due = false;
    if (h->chain == 0 && h->is_trusted && s->config.history_ms != 0 && !s->stopping &&
        now.mono_ms >= h->retry_mono_ms)
        history_begin_chain(s, now);
    h->files.failed = false; /* the list is intact */
    bool may_tidy = !s->stopping && !(history_is_linking(s) && history_base_is_due(h));
    bool retries = buffer_size(&h->stuck) > 0 && now.mono_ms >= h->stuck_mono_ms;
    if (may_tidy && (h->doomed > 0 || retries)) {
        (h->doomed > 0 ? history_take_doomed : history_take_stuck)(h, path);
        h->was_removed = false;
        disk_begin(s->disk, &s->history.request, DISK_REMOVE, path, nullptr);
    } else if (may_tidy && h->must_measure) {
        history_begin_measure(s, now);
    } else if (storage_history_has_links(s)) {
        if (buffer_reserve(&h->files, sizeof h->requested) != nullptr)
            history_begin_link(s, now);
        else if (s->stopping) /* otherwise, the next tick tries again */
            history_end_chain(s, now);
    }
}

/* If no segment can end or be linked, an off-site copy of all files still lacks the newest writes. */
static void history_note_stall(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    bool has_all = history_is_linking(s) && h->next >= s->current.number &&
                   s->current.bytes <= SEGMENT_HEADER_BYTES && buffer_size(&s->outbox->batch) == 0;
    if (has_all || h->complete_mono_ms == 0 || s->config.history_ms == 0)
        h->complete_mono_ms = now.mono_ms;
    uint64_t age_ms = now.mono_ms - h->complete_mono_ms;
    s->history.stalled_ms = age_ms > 2 * history_segment_ms(s) ? now.wall_ms - age_ms : 0;
}

void storage_history_tick(struct storage *s, struct moment now)
{
    struct history_state *h = s->history.state;
    if (h == nullptr)
        return;
    s->history.is_due = true;
    h->has_refused_write = h->has_refused_write && s->error != 0;
    history_note_stall(s, now);
    history_note_lock(s, now);
    if (h->must_list && now.mono_ms - h->measured_mono_ms >= HISTORY_MEASURE_MS &&
        !s->history.request.busy && h->doomed == 0)
        history_list_again(s, now);
    if (now.mono_ms - h->measured_mono_ms >= HISTORY_MEASURE_MS && !s->history.request.busy &&
        (s->config.history_ms != 0 || buffer_size(&h->files) > 0))
        h->must_measure = true;
    if (history_is_linking(s) && !s->stopping && s->current.bytes > SEGMENT_HEADER_BYTES) {
        if (h->segment != s->current.number)
            h->segment_mono_ms = now.mono_ms;
        h->segment = s->current.number;
        if (now.mono_ms - h->segment_mono_ms >= history_segment_ms(s))
            storage_end_early(s);
    }
    storage_history_step(s, now);
}
