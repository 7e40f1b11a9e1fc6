/* Writes and reads libraries of functions. */
#include "kv/rdb/functions.h"

#include "read_internal.h"
#include "write_basics.h"

#include "kv/data/libraries.h"
#include "kv/rdb/crc64.h"
#include "kv/rdb/write.h"

#include <errno.h>

#define LIBRARY_MARK 245u

void rdb_write_library(struct buffer *out, struct bytes code)
{
    rdb_put_byte(out, LIBRARY_MARK);
    rdb_put_string(out, code);
}

void rdb_write_libraries(struct buffer *out, const struct store *s)
{
    for (struct record rec = {}; libraries_next(s, &rec);)
        rdb_write_library(out, rec.value);
}

void rdb_dump_libraries(struct buffer *out, const struct store *s)
{
    rdb_write_libraries(out, s);
    rdb_put_fixed(out, RDB_WRITE_VERSION_7_0, 2);
    rdb_put_fixed(out, crc64_add(0, buffer_bytes(out).data, buffer_size(out)), 8);
}

/* list: NULL = only measures. */
static const char *read_libraries(struct bytes payload, struct buffer *list,
                                  struct rdb_libraries_size *size)
{
    struct rdb_reader r;
    rdb_reader_init(&r, list == nullptr ? nullptr : list->allocator);
    r.rest = bytes_of(payload.data, payload.size - RDB_NO_LIBRARIES_BYTES);
    while (r.error == 0 && r.rest.size > 0) {
        if (rdb_take_fixed(&r, 1) != LIBRARY_MARK) {
            rdb_fail(&r, -EBADMSG, "given type is not a function");
        } else if (list != nullptr) {
            library_list_add(list, rdb_take_string(&r));
        } else {
            uint64_t bytes = rdb_skip_string(&r);
            size->longest_bytes = bytes > size->longest_bytes ? bytes : size->longest_bytes;
            size->all_bytes += bytes;
        }
    }
    rdb_reader_close(&r);
    return r.error == -ENOMEM ? "out of memory" : r.why;
}

const char *rdb_measure_libraries(struct bytes payload, struct rdb_libraries_size *size)
{
    *size = (struct rdb_libraries_size){};
    if (!rdb_payload_is_intact(payload))
        return "DUMP payload version or checksum are wrong";
    return read_libraries(payload, nullptr, size);
}

const char *rdb_read_libraries(struct bytes payload, struct buffer *list)
{
    return read_libraries(payload, list, nullptr);
}
