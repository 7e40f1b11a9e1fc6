/* The body has the plain form until the earliest deadline is known. read_value.c describes the two forms with deadlines. */
#include "write_fields.h"

#include "read_internal.h"
#include "write_basics.h"

#include <errno.h>

#define DEADLINE_BYTES 8u

void rdb_writer_expire_field(struct rdb_writer *w, uint64_t expires_ms)
{
    if (expires_ms == 0)
        return;
    for (uint64_t i = buffer_size(&w->deadlines) / DEADLINE_BYTES + 1; i < w->count; i++)
        rdb_put_fixed(&w->deadlines, 0, DEADLINE_BYTES);
    rdb_put_fixed(&w->deadlines, expires_ms, DEADLINE_BYTES);
    w->body.failed = w->body.failed || buffer_failed(&w->deadlines);
}

static uint64_t written_deadline(const struct rdb_writer *w, uint64_t index)
{
    struct bytes all = buffer_bytes(&w->deadlines);
    return index < all.size / DEADLINE_BYTES ? get_u64(all.data + index * DEADLINE_BYTES) : 0;
}

uint64_t rdb_writer_earliest(const struct rdb_writer *w)
{
    uint64_t earliest = 0;
    for (uint64_t i = 0; i < buffer_size(&w->deadlines) / DEADLINE_BYTES; i++) {
        uint64_t deadline = written_deadline(w, i);
        if (deadline != 0 && (earliest == 0 || deadline < earliest))
            earliest = deadline;
    }
    return earliest;
}

int rdb_writer_finish_fields(struct rdb_writer *w)
{
    struct buffer plain = w->body;
    struct rdb_reader r;
    uint64_t earliest = rdb_writer_earliest(w);
    if (buffer_failed(&plain))
        return -ENOMEM;
    buffer_init(&w->body, plain.allocator);
    rdb_reader_init(&r, plain.allocator);
    r.rest = buffer_bytes(&plain);
    if (!w->for_valkey)
        rdb_put_fixed(&w->head, earliest, DEADLINE_BYTES);
    rdb_put_length(&w->head, w->count);
    for (uint64_t i = 0; i < w->count; i++) {
        uint64_t deadline = written_deadline(w, i);
        if (!w->for_valkey)
            rdb_put_length(&w->body, deadline == 0 ? 0 : deadline - earliest + 1);
        const struct bytes field = r.rest;
        rdb_skip_string(&r);
        rdb_skip_string(&r);
        buffer_append(&w->body, bytes_of(field.data, field.size - r.rest.size));
        if (w->for_valkey)
            rdb_put_fixed(&w->body, deadline == 0 ? UINT64_MAX : deadline, DEADLINE_BYTES);
    }
    rdb_reader_close(&r);
    buffer_close(&plain);
    if (buffer_failed(&w->head) || buffer_failed(&w->body))
        return -ENOMEM;
    return w->for_valkey ? RDB_DEADLINES_OF_VALKEY : RDB_DEADLINES_OF_REDIS;
}
