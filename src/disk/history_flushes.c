/* Finds the files that a rewind before a flush needs. They are the only copy of the keys, so two flushes pin them: the
 * largest one, and the last large one, because an accident can happen again after its rewind.
 * If each flush pinned its files, a cache that is flushed regularly would fill the disk. A flush of unknown size could be
 * the largest one, so it also pins its files, but displaces no other.
 *
 * A segment has a flush if the store has merged one while the segment was the current one. The record can still go to the next
 * segment. The header of the next segment tells of the flush and its size, so a start need not read the entries of the history. */
#include "history.h"

#include "flush_size.h"
#include "kv/data/replica.h"

/* A large flush has deleted at least this part of the bytes of the largest one. */
#define LARGE_FLUSH_PART 8u

struct sized_flush {
    uint64_t number; /* of its segment, which several chains can have */
    uint32_t size;
};

struct pinning_flushes {
    struct sized_flush largest, last_large;
};

bool storage_current_has_flush(const struct storage *s)
{
    return s->flushes != store_deleting_flushes(s->replica->store) ||
           (s->flushed_number != 0 && s->flushed_number >= s->current.number);
}

/* An unknown size stays unknown. */
static uint32_t raised_flush_size(const struct storage *s)
{
    uint32_t size = segment_flush_size(store_flushed_bytes(s->replica->store));
    return s->flushed_size != 0 && size > s->flushed_size ? size : s->flushed_size;
}

uint32_t storage_current_flush_size(const struct storage *s)
{
    if (s->flushed_number != 0 && s->flushed_number >= s->current.number)
        return raised_flush_size(s);
    return segment_flush_size(store_flushed_bytes(s->replica->store));
}

void storage_take_flush_size(struct storage *s)
{
    s->flushed_size = raised_flush_size(s);
    store_reset_flushed_bytes(s->replica->store);
}

uint32_t history_live_flush_size(const struct storage *s, uint64_t number)
{
    const struct storage_file *next = history_find_live(s, false, number + 1);
    if (next != nullptr && next->follows_flush)
        return next->flush_size;
    return number == s->current.number ? storage_current_flush_size(s) : 0;
}

bool history_live_has_flush(const struct storage *s, uint64_t number)
{
    const struct storage_file *next = history_find_live(s, false, number + 1);
    if (next != nullptr && next->follows_flush)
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
            earlier.position + f->bytes == header->position) {
            f->has_flush = true;
            f->flush_size = header->flush_size;
        }
    }
}

void history_find_flushes(struct storage *s)
{
    size_t count;
    struct history_file *files = history_files(s->history.state, &count), *walking = nullptr;
    for (size_t i = 0; i < count; i++) {
        struct history_file *f = &files[i];
        struct segment_header header;
        bool is_last_chain = f->name.chain == files[count - 1].name.chain;
        if (f->name.is_base) {
            walking = f;
            f->walked = f->name.number > s->current.number ? f->name.number : s->current.number;
            continue;
        }
        if (!f->has_flush && is_last_chain) {
            f->has_flush = history_live_has_flush(s, f->name.number);
            f->flush_size = history_live_flush_size(s, f->name.number);
        }
        bool is_read = history_read_header(s->disk, f, &header);
        /* A later run can have linked the base. It then counts from that run on, and not from the time of its file. */
        if (is_read && walking != nullptr && header.position + f->bytes <= walking->name.needed)
            walking->stamp_ms = stamp_greater(walking->stamp_ms, f->ended_ms);
        if (is_read && walking != nullptr && header.position + f->bytes >= walking->name.needed) {
            walking->walked = f->name.number;
            walking = nullptr;
        }
        size_t before = i > 1 && files[i - 1].name.is_base ? i - 2 : i - 1;
        if (i > 0 && files[before].name.chain == f->name.chain &&
            files[before].name.number + 1 == f->name.number) {
            files[before].has_flush |= !is_read || header.follows_flush;
            if (is_read && header.follows_flush)
                files[before].flush_size = header.flush_size;
        } else if (is_read && header.follows_flush) {
            note_flush_in_earlier_chain(s, files, f, &header);
        }
    }
    if (walking != nullptr)
        walking->stamp_ms = stamp_greater(walking->stamp_ms, s->recovery.begun.wall_ms);
}

static bool flush_pins(const struct pinning_flushes *pinning, uint64_t number, uint32_t size)
{
    return size == 0 || (number == pinning->largest.number && size == pinning->largest.size) ||
           (number == pinning->last_large.number && size == pinning->last_large.size);
}

/* Returns the number of the first segment of the data directory whose flush pins files, from `next` on, or UINT64_MAX.
 * pinning: NULL = any flush counts. */
static uint64_t first_live_flush(const struct storage *s, uint64_t next,
                                 const struct pinning_flushes *pinning)
{
    size_t count;
    const struct storage_file *files = storage_files(s, &count);
    for (size_t i = 0; i < count; i++) {
        uint64_t number = files[i].number;
        if (files[i].kind == STORAGE_JOURNAL && number >= next &&
            history_live_has_flush(s, number) &&
            (pinning == nullptr || flush_pins(pinning, number, history_live_flush_size(s, number))))
            return number;
    }
    return UINT64_MAX;
}

bool history_live_has_any_flush(const struct storage *s)
{
    return first_live_flush(s, 0, nullptr) != UINT64_MAX;
}

/* Takes the flushes in their order. Of equal ones, the first stays the largest. */
static void weigh_flush(struct pinning_flushes *pinning, uint64_t number, uint32_t size)
{
    if (size > pinning->largest.size)
        pinning->largest = (struct sized_flush){number, size};
    if (size != 0 &&
        flush_size_bytes(size) >= flush_size_bytes(pinning->largest.size) / LARGE_FLUSH_PART)
        pinning->last_large = (struct sized_flush){number, size};
}

/* next: the first segment that the history has not linked yet. */
static struct pinning_flushes find_pinning_flushes(const struct storage *s, uint64_t next)
{
    struct pinning_flushes pinning = {};
    size_t count;
    const struct history_file *files = history_files(s->history.state, &count);
    for (size_t i = 0; i < count; i++) {
        if (files[i].has_flush)
            weigh_flush(&pinning, files[i].name.number, files[i].flush_size);
    }
    const struct storage_file *live = storage_files(s, &count);
    for (size_t i = 0; i < count; i++) {
        if (live[i].kind == STORAGE_JOURNAL && live[i].number >= next)
            weigh_flush(&pinning, live[i].number, history_live_flush_size(s, live[i].number));
    }
    return pinning;
}

/* Returns the last segment whose flush needs the span that ends here. The next base has no state before the end of its walk.
 * A span is of no use to a flush after a gap. */
static uint64_t last_served_segment(const struct history_state *h, size_t end)
{
    size_t count;
    const struct history_file *files = history_files(h, &count);
    uint64_t chain = files[end - 1].name.chain;
    if (end < count && files[end].name.chain == chain)
        return files[end - 1].is_before_gap ? files[end - 1].name.number : files[end].walked;
    return chain == h->chain ? h->snapshot.walked : UINT64_MAX - 1;
}

void history_pin(struct storage *s)
{
    struct history_state *h = s->history.state;
    size_t count;
    struct history_file *files = history_files(h, &count);
    if (count == 0)
        return;
    const struct history_name *newest = &files[count - 1].name;
    uint64_t live_chain = h->chain != 0 ? h->chain : newest->chain;
    uint64_t next = newest->chain == live_chain ? newest->number + !newest->is_base : 0;
    struct pinning_flushes pinning = find_pinning_flushes(s, next);
    uint64_t unlinked = first_live_flush(s, next, &pinning);
    for (size_t first = 0, end; first < count; first = end) {
        end = history_span_end(files, count, first);
        uint64_t chain = files[first].name.chain, served = last_served_segment(h, end), last = 0;
        size_t i = first > 0 && files[first - 1].name.chain == chain ? first - 1 : first;
        for (; i < count && files[i].name.chain == chain && files[i].name.number <= served; i++) {
            if (files[i].has_flush &&
                flush_pins(&pinning, files[i].name.number, files[i].flush_size))
                last = files[i].name.number + 1;
        }
        if (chain == live_chain && unlinked <= served)
            last = unlinked + 1;
        for (i = first; i < end; i++)
            files[i].is_pinned = files[i].name.number <= last;
    }
}
