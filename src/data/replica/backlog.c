/* The ring. No record wraps around its end: if the next record does not fit, the rest of the lap
 * stays unused, from lap_end to lap_start. There is at most one such gap, because all records
 * together span at most one capacity. */
#include "kv/data/backlog.h"

#include "kv/base/check.h"

#include <errno.h>

int backlog_init(struct backlog *j, struct allocator *allocator, uint64_t capacity_bytes)
{
    CHECK(capacity_bytes >= BACKLOG_BYTES_MIN);
    *j = (struct backlog){.allocator = allocator, .capacity = capacity_bytes};
    j->mark_capacity = (uint32_t)(capacity_bytes / BACKLOG_BLOCK_BYTES) + 2;
    j->ring = allocator_alloc(allocator, capacity_bytes);
    j->marks = allocator_alloc(allocator, j->mark_capacity * sizeof *j->marks);
    if (j->ring == NULL || j->marks == NULL) {
        backlog_close(j);
        return -ENOMEM;
    }
    return 0;
}

void backlog_close(struct backlog *j)
{
    allocator_free(j->allocator, j->ring);
    allocator_free(j->allocator, j->marks);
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
    return j->head - oldest_position(j);
}

void backlog_skip(struct backlog *j, uint64_t stamp)
{
    j->mark_count = 0;
    j->last = stamp;
    /* The position moves, too, so that all existing readers count as overtaken. */
    j->head++;
    j->lap_end = j->lap_start = 0;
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
    while (j->mark_count > 0 && j->head + size - mark_at(j, 0)->position > j->capacity) {
        j->mark_first = (j->mark_first + 1) % j->mark_capacity;
        j->mark_count--;
    }
}

static void mark_block(struct backlog *j)
{
    if (j->mark_count > 0 &&
        j->head - mark_at(j, j->mark_count - 1)->position < BACKLOG_BLOCK_BYTES)
        return;
    CHECK(j->mark_count < j->mark_capacity);
    j->marks[(j->mark_first + j->mark_count) % j->mark_capacity] =
        (struct backlog_mark){.position = j->head, .after = j->last, .records = j->records};
    j->mark_count++;
}

/* Makes room for a record. Returns where to write it at once, or NULL if it exceeds the ring. */
static uint8_t *place_next(struct backlog *j, uint64_t stamp, size_t size)
{
    CHECK(stamp > j->last);
    if (size > j->capacity) {
        backlog_skip(j, stamp);
        return NULL;
    }
    backlog_make_room(j, size);
    mark_block(j);
    uint8_t *at = j->ring + j->head % j->capacity;
    j->head += size;
    j->records++;
    j->last = stamp;
    return at;
}

void backlog_append(struct backlog *j, const struct record *rec)
{
    uint8_t *at = place_next(j, rec->stamp, record_bytes(rec));
    if (at != NULL)
        record_encode(rec, at);
}

void backlog_append_encoded(struct backlog *j, uint64_t stamp, struct bytes encoded)
{
    uint8_t *at = place_next(j, stamp, encoded.size);
    if (at != NULL)
        memcpy(at, encoded.data, encoded.size);
}

/* If the reader is at the end of a lap, moves it to the start of the next one. */
static void step_over_seam(const struct backlog *j, struct backlog_reader *reader)
{
    if (reader->position == j->lap_end && j->lap_start > j->lap_end)
        reader->position = j->lap_start;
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

/* Moves a reader from the start of a block to the first record after a stamp. This record must
 * exist. Returns how many records the reader has skipped. */
static uint64_t pass_records(const struct backlog *j, struct backlog_reader *reader, uint64_t after)
{
    for (uint64_t passed = 0;; passed++) {
        step_over_seam(j, reader);
        CHECK(reader->position < j->head); /* a record after the stamp exists */
        const uint8_t *at = j->ring + reader->position % j->capacity;
        if (record_stamp_at(at) > after)
            return passed;
        reader->position += record_size_at(at);
    }
}

bool backlog_seek(const struct backlog *j, uint64_t after, struct backlog_reader *reader)
{
    if (after < backlog_floor(j))
        return false;
    if (after >= j->last) {
        *reader = (struct backlog_reader){.position = j->head, .after = after};
        return true;
    }
    const struct backlog_mark *block = find_block(j, after);
    *reader = (struct backlog_reader){.position = block->position, .after = after};
    pass_records(j, reader, after);
    return true;
}

uint64_t backlog_next_stamp(const struct backlog *j, uint64_t after)
{
    struct backlog_reader reader;
    if (after >= j->last || !backlog_seek(j, after, &reader))
        return 0;
    return record_stamp_at(j->ring + reader.position % j->capacity);
}

uint64_t backlog_count_after(const struct backlog *j, uint64_t after, bool *all)
{
    *all = after >= backlog_floor(j);
    if (after >= j->last || j->mark_count == 0)
        return 0;
    if (!*all)
        return j->records - mark_at(j, 0)->records;
    const struct backlog_mark *block = find_block(j, after);
    struct backlog_reader reader = {.position = block->position, .after = after};
    return j->records - block->records - pass_records(j, &reader, after);
}

struct backlog_reader backlog_end(const struct backlog *j)
{
    return (struct backlog_reader){.position = j->head, .after = j->last};
}

bool backlog_overtaken(const struct backlog *j, const struct backlog_reader *reader)
{
    return reader->position < oldest_position(j);
}

void backlog_read(const struct backlog *j, struct backlog_reader *reader, size_t bytes_wanted,
                  struct buffer *out)
{
    CHECK(!backlog_overtaken(j, reader));
    size_t copied = 0;
    while (reader->position < j->head && copied < bytes_wanted) {
        step_over_seam(j, reader);
        const uint8_t *at = j->ring + reader->position % j->capacity;
        size_t size = record_size_at(at);
        CHECK(reader->position % j->capacity + size <= j->capacity); /* no record wraps around */
        uint8_t *into = buffer_reserve(out, size);
        if (into == NULL)
            return;
        memcpy(into, at, size);
        buffer_added(out, size);
        reader->position += size;
        reader->after = record_stamp_at(at);
        copied += size;
    }
}
