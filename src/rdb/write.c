/* Writes values of all types. A string is a length and its bytes. A collection is a count, and then the name and the
 * value of each element, if its type has them. Both are strings, but a score is a double of 8 bytes, little-endian. */
#include "kv/rdb/write.h"

#include "write_basics.h"
#include "write_fields.h"
#include "write_stream.h"

#include "kv/data/score.h"
#include "kv/rdb/crc64.h"
#include "kv/rdb/read_value.h"

#include <errno.h>

#define WRITTEN_TYPE_OF_STREAM_7_0 19
#define WRITTEN_VERSION_7_4        12u
#define WRITTEN_VERSION_OF_VALKEY  80u

void rdb_writer_init(struct rdb_writer *w, struct allocator *allocator)
{
    *w = (struct rdb_writer){.type = type_of_kind(RECORD_KEY)};
    buffer_init(&w->head, allocator);
    buffer_init(&w->body, allocator);
    buffer_init(&w->deadlines, allocator);
    buffer_init(&w->stream.node, allocator);
    buffer_init(&w->stream.master, allocator);
    buffer_init(&w->stream.group_parts, allocator);
}

void rdb_writer_close(struct rdb_writer *w)
{
    buffer_close(&w->head);
    buffer_close(&w->body);
    buffer_close(&w->deadlines);
    buffer_close(&w->stream.node);
    buffer_close(&w->stream.master);
    buffer_close(&w->stream.group_parts);
}

void rdb_writer_reset(struct rdb_writer *w)
{
    struct rdb_written_stream *s = &w->stream;
    bool was_stream = w->type->value == TYPE_VALUE_STREAM;
    w->type = type_of_kind(RECORD_KEY);
    w->count = 0;
    buffer_truncate(&w->head, 0);
    buffer_truncate(&w->body, 0);
    buffer_truncate(&w->deadlines, 0);
    if (!was_stream)
        return;
    buffer_truncate(&s->node, 0);
    buffer_truncate(&s->group_parts, 0);
    *s = (struct rdb_written_stream){
        .node = s->node, .master = s->master, .group_parts = s->group_parts};
}

/* A backup has several records for a number that was incremented, and each brings a new sum. */
static void drop_element_of_same_name(struct rdb_writer *w, struct bytes name)
{
    if (w->count == 0 || buffer_failed(&w->body))
        return;
    if (!bytes_equal(bytes_of(buffer_bytes(&w->body).data + w->last_name_at, w->last_name_bytes),
                     name))
        return;
    buffer_truncate(&w->body, w->last_at);
    w->count--;
    if (buffer_size(&w->deadlines) > w->count * sizeof(uint64_t))
        buffer_truncate(&w->deadlines, w->count * sizeof(uint64_t));
}

static void write_element(struct rdb_writer *w, uint8_t kind, struct bytes name, struct bytes value)
{
    if (record_kinds[kind].merge != KIND_NEWEST_WINS)
        drop_element_of_same_name(w, name);
    w->count++;
    w->last_at = buffer_size(&w->body);
    if (w->type->has_names) {
        rdb_put_string(&w->body, name);
        w->last_name_at = buffer_size(&w->body) - name.size;
        w->last_name_bytes = name.size;
    }
    if (w->type->value == TYPE_VALUE_TEXT)
        rdb_put_value(&w->body, value, w->compresses);
    if (w->type->value == TYPE_VALUE_SCORE) {
        double score = score_read(value);
        uint64_t bits;
        memcpy(&bits, &score, sizeof bits);
        rdb_put_fixed(&w->body, bits, sizeof bits);
    }
}

void rdb_writer_add(struct rdb_writer *w, uint8_t kind, struct bytes name, struct bytes value)
{
    const struct type *type = type_of_kind(kind);
    if (type != w->type || type->kind == RECORD_KEY)
        rdb_writer_reset(w);
    w->type = type;
    if (type->kind == RECORD_KEY && w->compresses)
        rdb_put_value(&w->body, value, true);
    else if (type->kind == RECORD_KEY)
        buffer_append(&w->body, value);
    else if (type->value == TYPE_VALUE_STREAM)
        rdb_writer_add_to_stream(w, kind, name, value);
    else
        write_element(w, kind, name, value);
}

int rdb_writer_finish(struct rdb_writer *w, unsigned version)
{
    if (rdb_writer_earliest(w) != 0)
        return rdb_writer_finish_fields(w);
    if (w->type->value == TYPE_VALUE_STREAM)
        rdb_writer_finish_stream(w, version);
    if (w->type->kind != RECORD_KEY)
        rdb_put_length(&w->head, w->count);
    else if (!w->compresses || buffer_size(&w->body) == 0) /* otherwise the body has the length */
        rdb_put_length(&w->head, buffer_size(&w->body));
    if (buffer_failed(&w->head) || buffer_failed(&w->body))
        return -ENOMEM;
    return w->type->value == TYPE_VALUE_STREAM && version >= RDB_WRITE_VERSION_7_0
               ? WRITTEN_TYPE_OF_STREAM_7_0
               : w->type->rdb_type;
}

void rdb_writer_payload(struct rdb_writer *w, struct buffer *out)
{
    /* The oldest version that has all of the value. */
    unsigned version =
        w->type->value == TYPE_VALUE_STREAM ? RDB_WRITE_VERSION_7_0 : RDB_WRITE_VERSION_6_2;
    int type = rdb_writer_finish(w, version);
    if (type == RDB_DEADLINES_OF_REDIS || type == RDB_DEADLINES_OF_VALKEY)
        version = w->for_valkey ? WRITTEN_VERSION_OF_VALKEY : WRITTEN_VERSION_7_4;
    out->failed = out->failed || type < 0;
    rdb_put_byte(out, (uint64_t)type);
    buffer_append(out, buffer_bytes(&w->head));
    buffer_append(out, buffer_bytes(&w->body));
    rdb_put_fixed(out, version, 2);
    rdb_put_fixed(out, crc64_add(0, buffer_bytes(out).data, buffer_size(out)), 8);
}

static int add_read_field(void *writer, struct record *rec)
{
    rdb_writer_add(writer, rec->kind, rec->part, rec->value);
    rdb_writer_expire_field(writer, rec->expires_ms);
    return 0;
}

bool rdb_payload_for_valkey(struct bytes payload, struct buffer *out)
{
    struct rdb_writer w;
    const char *why;
    rdb_writer_init(&w, out->allocator);
    w.for_valkey = true;
    bool read = rdb_payload_is_intact(payload) &&
                rdb_read_payload(payload, out->allocator, &(struct rdb_sink){add_read_field, &w},
                                 &why) == 0;
    if (read)
        rdb_writer_payload(&w, out);
    rdb_writer_close(&w);
    return read && !buffer_failed(out);
}
