/* The decoders of records, vectors and files' entries: what they accept encodes to the same bytes. */
#include "input.h"
#include "repair.h"

#include "kv/disk/segment.h"

#include <errno.h>
#include <stdlib.h>

enum { RECORD, VECTOR, ENTRY, HEADER, DECODERS };
#define RAW          0x80u /* checksums stay as they are */
#define MEMORY_BYTES (1u << 20)

static void decode_record(struct bytes from)
{
    struct record rec;
    int64_t size = record_decode(&rec, from);
    CHECK(size >= -EBADMSG && size <= (int64_t)from.size);
    if (size <= 0)
        return;
    CHECK(record_bytes(&rec) == (size_t)size && record_size_at(from.data) == (size_t)size);
    uint8_t *again = malloc((size_t)size);
    CHECK(again != nullptr);
    record_encode(&rec, again);
    CHECK(memcmp(again, from.data, (size_t)size) == 0);
    CHECK(bytes_equal(record_key_at(from.data), rec.key));
    CHECK(record_stamp_at(from.data) == rec.stamp && record_compare(&rec, &rec) == 0);
    free(again);
}

static void decode_vector(struct bytes from, struct allocator *allocator)
{
    struct vector v;
    struct buffer again;
    vector_init(&v, allocator);
    buffer_init(&again, allocator);
    int64_t size = vector_decode(&v, from);
    CHECK(size != 0 && size <= (int64_t)from.size);
    if (size > 0) {
        vector_encode(&v, &again);
        CHECK(bytes_equal(buffer_bytes(&again), bytes_of(from.data, (size_t)size)));
        CHECK(vector_covers_vector(&v, &v));
    }
    vector_close(&v);
    buffer_close(&again);
}

/* This bit of old files is read, and not written. */
#define MARK_AT_OLD_FLAG 28

static void decode_mark(const struct mark *m, struct bytes entry, struct allocator *allocator)
{
    struct vector vector, dropped;
    struct buffer again;
    vector_init(&vector, allocator);
    vector_init(&dropped, allocator);
    buffer_init(&again, allocator);
    if (mark_vectors(m, &vector, &dropped) == 0) {
        mark_encode(m, &vector, &dropped, &again);
        const bool has_old_flag = (entry.data[MARK_AT_OLD_FLAG] & 1) != 0;
        CHECK(has_old_flag || bytes_equal(buffer_bytes(&again), entry));
    }
    vector_close(&vector);
    vector_close(&dropped);
    buffer_close(&again);
}

static void decode_entries(struct bytes from, struct allocator *allocator)
{
    struct bytes keys[16];
    struct segment_entry e;
    int64_t size;
    size_t count = record_all_intact(from) ? record_keys(from, keys, 16) : 0;
    for (size_t i = 0; i < count; i++)
        CHECK(keys[i].data >= from.data && keys[i].data + keys[i].size <= from.data + from.size);
    while ((size = segment_entry_decode(&e, from)) > 0) {
        CHECK(size == segment_entry_claims(from) && (uint64_t)size <= from.size);
        if (e.kind == ENTRY_RECORD)
            decode_record(bytes_of(from.data, (size_t)size));
        else if (e.kind == ENTRY_MARK)
            decode_mark(&e.mark, bytes_of(from.data, (size_t)size), allocator);
        from = bytes_after(from, (size_t)size);
    }
    CHECK(size == 0 || size == -EBADMSG);
}

static void decode_header(struct bytes from)
{
    struct segment_header h;
    uint8_t again[SEGMENT_HEADER_BYTES];
    if (segment_header_decode(&h, from) <= 0)
        return;
    CHECK(h.kind >= SEGMENT_JOURNAL && h.kind <= SEGMENT_BACKUP);
    segment_header_encode(&h, again);
    put_u32(again + 8, get_u32(from.data + 8)); /* older versions are read, and not written */
    CHECK(memcmp(again, from.data, 48) == 0); /* what follows is kept for later versions */
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz_input in;
    struct failing_allocator allocator;
    if (!fuzz_input_begin(&in, data, size))
        return 0;
    failing_allocator_init(&allocator);
    fuzz_limit(&allocator, MEMORY_BYTES);
    uint8_t *copy = fuzz_copy(in.rest);
    struct bytes from = bytes_of(copy, in.rest.size);
    unsigned kind = (in.choices & 0x7f) % DECODERS;
    if ((in.choices & RAW) == 0 && kind == HEADER)
        repair_file(copy, from.size, false);
    else if ((in.choices & RAW) == 0 && kind != VECTOR)
        repair_records(copy, from.size);
    if (kind == RECORD)
        decode_record(from);
    else if (kind == VECTOR)
        decode_vector(from, &allocator.allocator);
    else if (kind == ENTRY)
        decode_entries(from, &allocator.allocator);
    else
        decode_header(from);
    free(copy);
    fuzz_check_released(&allocator);
    return 0;
}
