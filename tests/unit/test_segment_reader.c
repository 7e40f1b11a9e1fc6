/* Reading a whole file from pieces of any size. */
#include "unit.h"

#include "kv/base/allocator.h"
#include "kv/disk/segment_reader.h"

#include <errno.h>

static void put_mark(struct buffer *out, enum mark_type type, uint64_t records)
{
    struct vector none;
    struct mark mark = {.type = type, .position = buffer_size(out), .records = records};
    vector_init(&none, out->allocator);
    mark_encode(&mark, &none, &none, out);
}

static void put_records(struct buffer *out, enum segment_kind kind)
{
    struct segment_header header = {.kind = kind, .origin = 1};
    struct record rec = {
        .key = bytes_text("key"), .value = bytes_text("value"), .stamp = 7, .origin = 1};
    segment_header_encode(&header, buffer_reserve(out, SEGMENT_HEADER_BYTES));
    buffer_added(out, SEGMENT_HEADER_BYTES);
    put_mark(out, MARK_VECTOR, 0);
    for (int i = 0; i < 3; i++) {
        record_encode(&rec, buffer_reserve(out, record_bytes(&rec)));
        buffer_added(out, record_bytes(&rec));
    }
}

static void put_file(struct buffer *out, enum segment_kind kind)
{
    put_records(out, kind);
    put_mark(out, MARK_END, 3);
}

/* Reads a file of which `piece` more bytes are there each time. Returns 0 if it is whole. */
static int64_t read_in_pieces(struct segment_reader *r, struct bytes file, size_t piece)
{
    size_t at = 0, there = 0;
    int64_t taken = 0;
    *r = (struct segment_reader){};
    while (!r->complete) {
        struct segment_entry e;
        struct bytes from = bytes_of(file.data + at, there - at);
        bool ended = there == file.size;
        taken = r->offset == 0 ? segment_reader_begin(r, from, ended)
                               : segment_reader_next(r, from, ended, &e);
        if (taken < 0)
            return taken;
        at += (size_t)taken;
        if (taken == 0)
            there = file.size - there < piece ? file.size : there + piece;
    }
    return 0;
}

TEST(segment_reader_refuses_binary_bytes_before_the_header)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer file, whole;
    struct segment_reader r;
    buffer_init(&file, &allocator);
    buffer_init(&whole, &allocator);
    put_file(&file, SEGMENT_BACKUP);
    buffer_append_text(&whole, "OK\037\n");
    buffer_append(&whole, buffer_bytes(&file));
    assert_int_equal(read_in_pieces(&r, buffer_bytes(&whole), 5), -EBADMSG);
    buffer_close(&whole);
    buffer_close(&file);
}

TEST(segment_reader_reads_pieces_of_every_size_after_text)
{
    static const char *const texts[] = {"", "OK\n", "+OK\r\n",
                                        "Trying ::1...\r\nEscape character is '^]'.\r\n+OK\r\n"};
    struct allocator allocator = allocator_of_c_library();
    struct buffer file, whole;
    struct segment_reader r;
    buffer_init(&file, &allocator);
    put_file(&file, SEGMENT_BACKUP);
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        buffer_init(&whole, &allocator);
        buffer_append_text(&whole, texts[i]);
        buffer_append(&whole, buffer_bytes(&file));
        for (size_t piece = 1; piece <= buffer_size(&whole); piece++) {
            assert_int_equal(read_in_pieces(&r, buffer_bytes(&whole), piece), 0);
            assert_int_equal(r.records, 3);
            assert_int_equal(r.offset, buffer_size(&file));
        }
        for (size_t size = 0; size < buffer_size(&whole); size++)
            assert_int_equal(read_in_pieces(&r, bytes_of(buffer_bytes(&whole).data, size), 5),
                             -EBADMSG);
        buffer_close(&whole);
    }
    buffer_close(&file);
}

TEST(segment_reader_notices_a_mark_that_counts_more_records)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer file;
    struct segment_reader r;
    buffer_init(&file, &allocator);
    put_records(&file, SEGMENT_BACKUP);
    put_mark(&file, MARK_END, 4);
    assert_int_equal(read_in_pieces(&r, buffer_bytes(&file), 5), -EBADMSG);
    buffer_close(&file);
}

TEST(segment_reader_finds_no_header_in_other_files)
{
    static const char *const others[] = {"ERROR log in first\n", "{\"key\":\"SIMPLEKV\"}\n",
                                         "OK SIMPLEKV", "\x01\nSIMPLEKV"};
    struct segment_reader r;
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++)
        assert_int_equal(read_in_pieces(&r, bytes_text(others[i]), 3), -EBADMSG);
}

TEST(segment_reader_accepts_only_zeros_after_the_entries_of_a_segment)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer file;
    struct segment_reader r;
    const uint8_t zeros[100] = {};
    buffer_init(&file, &allocator);
    put_file(&file, SEGMENT_JOURNAL);
    buffer_truncate(&file, buffer_size(&file) - 52); /* without the end mark */
    uint64_t end = buffer_size(&file);
    buffer_append(&file, bytes_of(zeros, sizeof zeros));
    for (size_t piece = 1; piece <= buffer_size(&file); piece++) {
        assert_int_equal(read_in_pieces(&r, buffer_bytes(&file), piece), 0);
        assert_int_equal(r.offset, end);
    }
    buffer_append_text(&file, "x");
    for (size_t piece = 1; piece <= buffer_size(&file); piece++)
        assert_int_equal(read_in_pieces(&r, buffer_bytes(&file), piece), -EBADMSG);
    buffer_close(&file);
}
