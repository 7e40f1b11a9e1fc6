/* Gives a backup the oldest format that can have its records, so that nodes of earlier releases accept it. */
#include "kv/formats/segment_file.h"
#include "routing.h"

/* Of 0.3.0. Later formats have only added kinds of records. */
#define OLDEST_FORMAT 5u

int routing_print_old_header(struct routing *r)
{
    struct segment_file f;
    struct segment_entry e;
    uint8_t header[SEGMENT_HEADER_BYTES];
    unsigned format = OLDEST_FORMAT;
    int more = segment_file_open(&f, stdin, &r->allocator);
    more = more != 0 ? more : segment_file_header(&f);
    if (more == 0 && f.reader.header.has_deletes) /* older nodes would ignore the deletes */
        format = SEGMENT_VERSION;
    while (more >= 0 && (more = segment_file_next(&f, &e)) > 0) {
        if (e.kind == ENTRY_RECORD && record_format(&e.record) > format)
            format = record_format(&e.record);
    }
    if (more == 0) {
        size_t checked = sizeof header - sizeof(uint32_t);
        uint32_t version = f.reader.header.version;
        segment_header_encode(&f.reader.header, header);
        put_u32(header + SEGMENT_MAGIC_BYTES, version < format ? version : format);
        put_u32(header + checked, hash_checksum(bytes_of(header, checked)));
        fwrite(header, sizeof header, 1, stdout);
    }
    segment_file_close(&f);
    routing_object_to_error(r, "standard input", more);
    return steps_go_ahead(&r->steps, stderr);
}
