/* Finds the files that a rewind before a flush needs. They are the only copy of the keys, so they are pinned.
 *
 * A segment has a flush if the store has merged one while the segment was the current one. The record can still go to the next
 * segment. The header of the next segment tells of the flush, so a start need not read the entries of the history. */
#include "history.h"

#include "kv/data/replica.h"

bool storage_current_has_flush(const struct storage *s)
{
    return s->flushes != store_deleting_flushes(s->replica->store) ||
           (s->flushed_number != 0 && s->flushed_number >= s->current.number);
}

bool history_live_has_flush(const struct storage *s, uint64_t number)
{
    const struct storage_file *next = history_find_live(s, false, number + 1);
    if (next != NULL && next->follows_flush)
        return true;
    return number == s->current.number && storage_current_has_flush(s);
}

/* If the link of a segment has failed, the segment begins the next chain, and the one before it ends an earlier chain. */
static void note_flush_in_earlier_chain(struct storage *s, struct history_file *files,
                                        const struct history_file *next,
                                        const struct segment_header *header)
{
    struct segment_header earlier;
    for (struct history_file *f = files; f->name.chain != next->name.chain; f++) {
        if (!f->name.is_base && f->name.number + 1 == next->name.number &&
            history_read_header(s->disk, f, &earlier) &&
            earlier.position + f->bytes == header->position)
            f->has_flush = true;
    }
}

void history_find_flushes(struct storage *s)
{
    size_t count;
    struct history_file *files = history_files(s->history.state, &count), *walking = NULL;
    for (size_t i = 0; i < count; i++) {
        struct history_file *f = &files[i];
        struct segment_header header;
        bool is_last_chain = f->name.chain == files[count - 1].name.chain;
        if (f->name.is_base) {
            walking = f;
            f->walked = f->name.number > s->current.number ? f->name.number : s->current.number;
            continue;
        }
        f->has_flush |= is_last_chain && history_live_has_flush(s, f->name.number);
        bool is_read = history_read_header(s->disk, f, &header);
        /* A later run can have linked the base. It then counts from that run on, and not from the time of its file. */
        if (is_read && walking != NULL && header.position + f->bytes <= walking->name.needed)
            walking->stamp_ms = stamp_greater(walking->stamp_ms, f->ended_ms);
        if (is_read && walking != NULL && header.position + f->bytes >= walking->name.needed) {
            walking->walked = f->name.number;
            walking = NULL;
        }
        size_t before = i > 1 && files[i - 1].name.is_base ? i - 2 : i - 1;
        if (i > 0 && files[before].name.chain == f->name.chain &&
            files[before].name.number + 1 == f->name.number)
            files[before].has_flush |= !is_read || header.follows_flush;
        else if (is_read && header.follows_flush)
            note_flush_in_earlier_chain(s, files, f, &header);
    }
    if (walking != NULL)
        walking->stamp_ms = stamp_greater(walking->stamp_ms, s->recovery.begun.wall_ms);
}

/* Returns the number of the first segment of the data directory with a flush, from `next` on, or UINT64_MAX. */
static uint64_t first_live_flush(const struct storage *s, uint64_t next)
{
    size_t count;
    const struct storage_file *files = storage_files(s, &count);
    for (size_t i = 0; i < count; i++) {
        if (files[i].kind == STORAGE_JOURNAL && files[i].number >= next &&
            history_live_has_flush(s, files[i].number))
            return files[i].number;
    }
    return UINT64_MAX;
}

bool history_live_has_any_flush(const struct storage *s)
{
    return first_live_flush(s, 0) != UINT64_MAX;
}

bool storage_history_has_flush(const struct storage *s)
{
    size_t count;
    if (s->history.state == NULL)
        return false;
    const struct history_file *files = history_files(s->history.state, &count);
    for (size_t i = 0; i < count; i++) {
        if (files[i].has_flush)
            return true;
    }
    return history_live_has_any_flush(s);
}

/* Returns the number of the first segment with a flush that the history has not linked yet, or UINT64_MAX. */
static uint64_t first_unlinked_flush(const struct storage *s, uint64_t chain)
{
    const struct history_name *last = &history_last_file(s->history.state)->name;
    return first_live_flush(s, last->chain == chain ? last->number + !last->is_base : 0);
}

/* Returns the last segment whose flush needs the span that ends here. The next base has no state before the end of its walk. */
static uint64_t last_served_segment(const struct history_state *h, size_t end)
{
    size_t count;
    const struct history_file *files = history_files(h, &count);
    uint64_t chain = files[end - 1].name.chain;
    if (end < count && files[end].name.chain == chain)
        return files[end].walked;
    return chain == h->chain ? h->snapshot.walked : UINT64_MAX - 1;
}

void history_pin(struct storage *s)
{
    struct history_state *h = s->history.state;
    size_t count;
    struct history_file *files = history_files(h, &count);
    if (count == 0)
        return;
    uint64_t live_chain = h->chain != 0 ? h->chain : files[count - 1].name.chain;
    uint64_t unlinked = first_unlinked_flush(s, live_chain);
    for (size_t first = 0, end; first < count; first = end) {
        end = history_span_end(files, count, first);
        uint64_t chain = files[first].name.chain, served = last_served_segment(h, end), last = 0;
        size_t i = first > 0 && files[first - 1].name.chain == chain ? first - 1 : first;
        for (; i < count && files[i].name.chain == chain && files[i].name.number <= served; i++)
            last = files[i].has_flush ? files[i].name.number + 1 : last;
        if (chain == live_chain && unlinked <= served)
            last = unlinked + 1;
        for (i = first; i < end; i++)
            files[i].is_pinned = files[i].name.number <= last;
    }
}
