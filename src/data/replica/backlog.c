/* The ring. No record wraps around its end: if the next record does not fit, the rest of the lap
 * stays unused, from lap_end to lap_start. There is at most one such gap, because all records
 * together span at most one capacity. */
#include "kv/data/backlog.h"

#include "kv/base/check.h"

#include <errno.h>

/* Set in the flags of a record, but only here: it belongs to the same request as the one before. */
#define SAME_REQUEST 0x80u

int backlog_init(struct backlog *j, struct allocator *allocator, uint64_t capacity_bytes)
{
    CHECK(capacity_bytes >= BACKLOG_BYTES_MIN);
    *j = (struct backlog){.allocator = allocator, .capacity = capacity_bytes};
    j->mark_capacity = (uint32_t)(capacity_bytes / BACKLOG_BLOCK_BYTES) + 3;
    buffer_init(&j->overflow.records, allocator);
    j->ring = allocator_alloc(allocator, capacity_bytes);
    j->marks = allocator_alloc(allocator, j->mark_capacity * sizeof *j->marks);
    if (j->ring == nullptr || j->marks == nullptr) {
        backlog_close(j);
        return -ENOMEM;
    }
    return 0;
}

void backlog_close(struct backlog *j)
{
    allocator_free(j->allocator, j->ring);
    allocator_free(j->allocator, j->marks);
    if (j->overflow.last != 0)
        buffer_close(&j->overflow.records);
    *j = (struct backlog){.allocator = j->allocator};
}

static const struct backlog_mark *mark_at(const struct backlog *j, uint32_t index)
{
    return &j->marks[(j->mark_first + index) % j->mark_capacity];
}

uint64_t backlog_floor(const struct backlog *j)
{
    return j->mark_count > 0 ? mark_at(j, 0)->after : j->last;
}

static uint64_t oldest_position(const struct backlog *j)
{
    return j->mark_count > 0 ? mark_at(j, 0)->position : j->head;
}

uint64_t backlog_bytes(const struct backlog *j)
{
    return j->head - oldest_position(j) + buffer_size(&j->overflow.records);
}

static void drop_block(struct backlog *j)
{
    j->mark_first = (j->mark_first + 1) % j->mark_capacity;
    j->mark_count--;
}

void backlog_end_overflow(struct backlog *j)
{
    while (j->mark_count > 0 && mark_at(j, 0)->after < j->overflow.last)
        drop_block(j);
    j->overflow.earlier_bytes += buffer_size(&j->overflow.records);
    buffer_close(&j->overflow.records);
    j->overflow.last = 0;
}

void backlog_skip(struct backlog *j, uint64_t stamp)
{
    if (j->overflow.last != 0)
        backlog_end_overflow(j);
    j->mark_count = 0;
    j->last = stamp;
    /* The position moves, too, so that all existing readers count as overtaken. */
    j->head++;
    j->lap_end = j->lap_start = 0;
}

void backlog_trim(struct backlog *j, uint64_t stamp)
{
    while (j->mark_count > 1 && mark_at(j, 1)->after <= stamp &&
           j->head - mark_at(j, 1)->position >= BACKLOG_BYTES_MIN)
        drop_block(j);
}

struct bytes backlog_take_unused(struct backlog *j, size_t most_bytes)
{
    if (j->head > j->capacity && j->unused_from < j->head - j->capacity)
        j->unused_from = j->head - j->capacity; /* newer records are there now */
    uint64_t offset = j->unused_from % j->capacity, oldest = oldest_position(j);
    uint64_t size = oldest > j->unused_from ? oldest - j->unused_from : 0;
    if (size < BACKLOG_BLOCK_BYTES)
        return bytes_of(nullptr, 0);
    size = size < j->capacity - offset ? size : j->capacity - offset;
    size = size < most_bytes ? size : most_bytes;
    j->unused_from += size;
    return bytes_of(j->ring + offset, size);
}

int backlog_resize(struct backlog *j, uint64_t capacity_bytes)
{
    struct backlog fresh;
    CHECK(j->overflow.last == 0);
    if (backlog_init(&fresh, j->allocator, capacity_bytes) != 0)
        return -ENOMEM;
    fresh.head = fresh.unused_from = j->head;
    fresh.last = j->last;
    fresh.records = j->records;
    fresh.overflow.earlier_bytes = j->overflow.earlier_bytes;
    backlog_close(j);
    *j = fresh;
    return 0;
}

/* Moves the head to where `size` bytes fit in one piece. Drops the blocks that they overwrite. */
static void backlog_make_room(struct backlog *j, uint64_t size)
{
    CHECK(size <= j->capacity);
    uint64_t left = j->capacity - j->head % j->capacity;
    if (left < size) {
        j->lap_end = j->head;
        j->lap_start = j->head + left;
        j->head = j->lap_start;
    }
    while (j->mark_count > 0 && j->head + size - mark_at(j, 0)->position > j->capacity)
        drop_block(j);
}

/* A new block begins after the overflow, too, so that the blocks before it can go with it. */
static void mark_block(struct backlog *j)
{
    if (j->mark_count > 0 && j->last != j->overflow.last &&
        j->head - mark_at(j, j->mark_count - 1)->position < BACKLOG_BLOCK_BYTES)
        return;
    CHECK(j->mark_count < j->mark_capacity);
    j->marks[(j->mark_first + j->mark_count) % j->mark_capacity] =
        (struct backlog_mark){.position = j->head, .after = j->last, .records = j->records};
    j->mark_count++;
}

/* Returns NULL if out of memory. */
static uint8_t *place_in_overflow(struct backlog *j, size_t size, bool begins)
{
    if (begins) {
        backlog_end_overflow(j);
        mark_block(j);
        j->overflow.position = j->head;
    }
    uint8_t *at = buffer_reserve(&j->overflow.records, size);
    if (at != nullptr)
        buffer_added(&j->overflow.records, size);
    return at;
}

/* Makes room for a record. Returns where to write it at once, or NULL if it is left out. */
static uint8_t *place_next(struct backlog *j, uint64_t stamp, size_t size, uint64_t request_bytes)
{
    uint8_t *at;
    CHECK(stamp > j->last);
    if (request_bytes + size <= j->capacity / 2) {
        backlog_make_room(j, size);
        mark_block(j);
        at = j->ring + j->head % j->capacity;
        j->head += size;
    } else {
        at = place_in_overflow(j, size,
                               request_bytes <= j->capacity / 2 || j->overflow.last != j->last);
        j->overflow.last = stamp;
        if (at == nullptr) {
            backlog_skip(j, stamp);
            return nullptr;
        }
    }
    j->records++;
    j->last = stamp;
    return at;
}

void backlog_append(struct backlog *j, const struct record *rec, uint64_t request_bytes)
{
    uint8_t *at = place_next(j, rec->stamp, record_bytes(rec), request_bytes);
    if (at == nullptr)
        return;
    record_encode(rec, at);
    if (request_bytes > 0)
        at[RECORD_AT_FLAGS] |= SAME_REQUEST;
}

void backlog_append_encoded(struct backlog *j, uint64_t stamp, struct bytes encoded,
                            uint64_t request_bytes)
{
    uint8_t *at = place_next(j, stamp, encoded.size, request_bytes);
    if (at == nullptr)
        return;
    memcpy(at, encoded.data, encoded.size);
    if (request_bytes > 0)
        at[RECORD_AT_FLAGS] |= SAME_REQUEST;
}

/* --- reading ------------------------------------------------------------------------------- */

static bool is_in_overflow(const struct backlog *j, const struct backlog_reader *reader)
{
    return reader->after < j->overflow.last && reader->position >= j->overflow.position;
}

/* Returns the reader's next record, which must exist. */
static const uint8_t *next_record(const struct backlog *j, struct backlog_reader *reader)
{
    const struct backlog_overflow *o = &j->overflow;
    if (is_in_overflow(j, reader)) {
        if (reader->overflow_bytes < o->earlier_bytes)
            reader->overflow_bytes = o->earlier_bytes;
        return buffer_bytes(&o->records).data + (reader->overflow_bytes - o->earlier_bytes);
    }
    if (reader->position == j->lap_end && j->lap_start > j->lap_end)
        reader->position = j->lap_start;
    CHECK(reader->position < j->head);
    return j->ring + reader->position % j->capacity;
}

/* at: from next_record(). */
static void pass_record(const struct backlog *j, struct backlog_reader *reader, const uint8_t *at,
                        size_t size)
{
    if (is_in_overflow(j, reader))
        reader->overflow_bytes += size;
    else
        reader->position += size;
    reader->after = record_stamp_at(at);
}

/* Returns the last mark with mark->after <= after. The first mark must match. */
static const struct backlog_mark *find_block(const struct backlog *j, uint64_t after)
{
    uint32_t low = 0, high = j->mark_count;
    CHECK(j->mark_count > 0 && mark_at(j, 0)->after <= after);
    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2;
        if (mark_at(j, middle)->after <= after)
            low = middle;
        else
            high = middle;
    }
    return mark_at(j, low);
}

/* Places a reader at the first record after a stamp. This record must exist. Returns how many records were appended
 * before it. */
static uint64_t find_record(const struct backlog *j, uint64_t after, struct backlog_reader *reader)
{
    const struct backlog_mark *block = find_block(j, after);
    uint64_t records = block->records;
    const uint8_t *at;
    *reader = (struct backlog_reader){.position = block->position, .after = block->after};
    for (; record_stamp_at(at = next_record(j, reader)) <= after; records++)
        pass_record(j, reader, at, record_size_at(at));
    return records;
}

bool backlog_seek(const struct backlog *j, uint64_t after, struct backlog_reader *reader)
{
    if (after < backlog_floor(j))
        return false;
    if (after >= j->last)
        *reader = backlog_end(j);
    else
        find_record(j, after, reader);
    reader->after = after;
    return true;
}

uint64_t backlog_next_stamp(const struct backlog *j, uint64_t after)
{
    struct backlog_reader reader;
    if (after >= j->last || !backlog_seek(j, after, &reader))
        return 0;
    return record_stamp_at(next_record(j, &reader));
}

uint64_t backlog_count_after(const struct backlog *j, uint64_t after, bool *all)
{
    *all = after >= backlog_floor(j);
    if (after >= j->last || j->mark_count == 0)
        return 0;
    if (!*all)
        return j->records - mark_at(j, 0)->records;
    struct backlog_reader reader;
    return j->records - find_record(j, after, &reader);
}

struct backlog_reader backlog_end(const struct backlog *j)
{
    return (struct backlog_reader){.position = j->head,
                                   .after = j->last,
                                   .overflow_bytes = j->overflow.earlier_bytes +
                                                     buffer_size(&j->overflow.records)};
}

bool backlog_overtaken(const struct backlog *j, const struct backlog_reader *reader)
{
    uint64_t position = reader->position == j->lap_end ? j->lap_start : reader->position;
    return position < oldest_position(j) || reader->after < backlog_floor(j);
}

uint64_t backlog_unread_bytes(const struct backlog *j, const struct backlog_reader *reader)
{
    return j->head - reader->position +
           (reader->after < j->overflow.last ? buffer_size(&j->overflow.records) : 0);
}

enum backlog_stop backlog_read(const struct backlog *j, struct backlog_reader *reader,
                               uint64_t until, size_t bytes_wanted, struct buffer *out)
{
    CHECK(!backlog_overtaken(j, reader));
    for (size_t copied = 0; backlog_has_more(j, reader);) {
        const uint8_t *at = next_record(j, reader);
        bool same = (at[RECORD_AT_FLAGS] & SAME_REQUEST) != 0;
        size_t size = record_size_at(at);
        if (record_stamp_at(at) > until)
            break;
        bool enough = copied >= bytes_wanted && (!same || copied >= BACKLOG_BLOCK_BYTES);
        uint8_t *into = enough ? nullptr : buffer_reserve(out, size);
        if (into == nullptr)
            return same ? BACKLOG_IN_REQUEST : BACKLOG_AFTER_REQUEST;
        memcpy(into, at, size);
        into[RECORD_AT_FLAGS] &= (uint8_t)~SAME_REQUEST;
        buffer_added(out, size);
        pass_record(j, reader, at, size);
        copied += size;
    }
    return BACKLOG_ALL_READ;
}
