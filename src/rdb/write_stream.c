/* Writes a stream: its nodes, its length and last id, and its groups. A node is two strings: the id of its first
 * entry, and a listpack with these elements:
 *
 *     entries, 0, number of fields, field …, 0               the fields of the first entry
 *     2, ms, sequence, value …, elements                     an entry with these fields
 *     0, ms, sequence, number of fields, field, value …, elements
 *
 * `ms` and `sequence` are differences to the first id. `elements` counts those of the entry before it. */
#include "write_stream.h"

#include "write_basics.h"
#include "write_groups.h"

#include "kv/data/kind.h"

/* The defaults of Redis, which reads a whole node to find an entry. */
#define WRITTEN_NODE_ENTRIES 100u
#define WRITTEN_NODE_BYTES   4096u

#define HAS_SAME_FIELDS 2

/* --- a listpack: 4 bytes of size, 2 of count, the elements, 255 ------------------------------ */

#define PACK_FRAME_BYTES   7u
#define PACK_COUNT_UNKNOWN 65535u

/* The greatest sizes that fit into 2, 3 and 4 bytes of 7 bits. Redis 6.2 and 7.0 take one more byte for exactly these,
 * but Redis 8.8 and Valkey 9.1 do not. No form suits both, so we use that of the versions that we write. */
static bool is_disputed(size_t size)
{
    return size == 16383 || size == 2097151 || size == 268435455;
}

/* An element ends with its size, 7 bits in each byte. */
static void pack_end_element(struct rdb_written_stream *s, size_t size)
{
    unsigned more = size <= 127        ? 0
                    : size < 16383     ? 1
                    : size < 2097151   ? 2
                    : size < 268435455 ? 3
                                       : 4;
    rdb_put_byte(&s->node, size >> 7 * more);
    while (more-- > 0)
        rdb_put_byte(&s->node, size >> 7 * more | 128);
    s->node_elements++;
}

/* number: the bits of a signed one. */
static void pack_number(struct rdb_written_stream *s, uint64_t number)
{
    size_t size = 0;
    if (number <= 127) {
        rdb_put_byte(&s->node, number);
    } else {
        size = (int64_t)number == (int16_t)number ? 2 : (int64_t)number == (int32_t)number ? 4 : 8;
        rdb_put_byte(&s->node, size == 2 ? 0xF1 : size == 4 ? 0xF3 : 0xF4);
        rdb_put_fixed(&s->node, number, size);
    }
    pack_end_element(s, 1 + size);
}

static void pack_string(struct rdb_written_stream *s, struct bytes string)
{
    size_t begin = buffer_size(&s->node);
    if (string.size < 1u << 6) {
        rdb_put_byte(&s->node, 0x80 | string.size);
    } else if (string.size < 1u << 12) {
        rdb_put_byte(&s->node, 0xE0 | string.size >> 8);
        rdb_put_byte(&s->node, string.size);
    } else {
        rdb_put_byte(&s->node, 0xF0);
        rdb_put_fixed(&s->node, string.size, 4);
    }
    buffer_append(&s->node, string);
    if (is_disputed(buffer_size(&s->node) - begin))
        s->disputed_bytes = string.size;
    pack_end_element(s, buffer_size(&s->node) - begin);
}

/* --- nodes ----------------------------------------------------------------------------------- */

static bool next_pair(struct bytes *entry, struct bytes *field, struct bytes *value)
{
    return xentry_next(entry, field) && xentry_next(entry, value);
}

static uint64_t count_pairs(struct bytes entry)
{
    uint64_t count = 0;
    for (struct bytes field, value; next_pair(&entry, &field, &value);)
        count++;
    return count;
}

static bool have_same_fields(struct bytes a, struct bytes b)
{
    for (struct bytes of_a, of_b, value; next_pair(&a, &of_a, &value);) {
        if (!next_pair(&b, &of_b, &value) || !bytes_equal(of_a, of_b))
            return false;
    }
    return count_pairs(b) == 0;
}

static void begin_stream_node(struct rdb_written_stream *s, struct xid id, struct bytes entry)
{
    s->master_id = id;
    buffer_truncate(&s->master, 0);
    buffer_append(&s->master, entry);
    pack_number(s, 0); /* end_stream_node() puts the number of entries here */
    pack_number(s, 0);
    pack_number(s, count_pairs(entry));
    for (struct bytes field, value; next_pair(&entry, &field, &value);)
        pack_string(s, field);
    pack_number(s, 0);
}

/* The body ends with a listpack of `size` bytes, whose length is at string_at. */
static void compress_stream_node(struct rdb_writer *w, size_t string_at, size_t size)
{
    struct buffer *plain = &w->stream.node;
    buffer_truncate(plain, 0);
    buffer_append(plain, bytes_after(buffer_bytes(&w->body), buffer_size(&w->body) - size));
    buffer_truncate(&w->body, string_at);
    w->body.failed = buffer_failed(plain);
    rdb_put_value(&w->body, buffer_bytes(plain), true);
}

static void end_stream_node(struct rdb_writer *w)
{
    static_assert(WRITTEN_NODE_ENTRIES <= 127, "the number of entries takes one byte");
    struct rdb_written_stream *s = &w->stream;
    uint8_t id[XID_BYTES];
    size_t size = PACK_FRAME_BYTES + buffer_size(&s->node);
    w->body.failed = w->body.failed || buffer_failed(&s->node) || buffer_failed(&s->master);
    if (s->node_entries == 0 || buffer_failed(&w->body))
        return;
    rdb_put_string(&w->body, xid_write(s->master_id, id));
    const size_t string_at = buffer_size(&w->body);
    rdb_put_length(&w->body, size);
    rdb_put_fixed(&w->body, size, 4);
    rdb_put_fixed(&w->body,
                  s->node_elements < PACK_COUNT_UNKNOWN ? s->node_elements : PACK_COUNT_UNKNOWN, 2);
    rdb_put_byte(&w->body, s->node_entries);
    buffer_append(&w->body, bytes_after(buffer_bytes(&s->node), 1));
    rdb_put_byte(&w->body, 255);
    if (w->compresses && !buffer_failed(&w->body))
        compress_stream_node(w, string_at, size);
    buffer_truncate(&s->node, 0);
    s->node_entries = s->node_elements = 0;
    w->count++;
}

static void pack_entry(struct rdb_writer *w, struct xid id, struct bytes entry)
{
    struct rdb_written_stream *s = &w->stream;
    if (s->node_entries >= WRITTEN_NODE_ENTRIES ||
        buffer_size(&s->node) + entry.size > WRITTEN_NODE_BYTES)
        end_stream_node(w);
    if (s->node_entries++ == 0)
        begin_stream_node(s, id, entry);
    if (s->length++ == 0)
        s->first_id = id;
    s->last_id = id;
    bool same = have_same_fields(buffer_bytes(&s->master), entry);
    uint64_t elements_before = s->node_elements;
    pack_number(s, same ? HAS_SAME_FIELDS : 0);
    pack_number(s, id.ms - s->master_id.ms);
    pack_number(s, id.sequence - s->master_id.sequence);
    if (!same)
        pack_number(s, count_pairs(entry));
    for (struct bytes field, value; next_pair(&entry, &field, &value);) {
        if (!same)
            pack_string(s, field);
        pack_string(s, value);
    }
    pack_number(s, s->node_elements - elements_before);
}

/* --- the whole stream ------------------------------------------------------------------------ */

void rdb_writer_add_to_stream(struct rdb_writer *w, uint8_t kind, struct bytes name,
                              struct bytes value)
{
    if (kind == RECORD_XENTRY)
        pack_entry(w, xid_read(name.data), value);
    else if (kind == RECORD_XSTATE)
        w->stream.state = xstate_read(value);
    else
        rdb_writer_keep_group_part(&w->stream, kind, name, value);
}

static void put_id_as_lengths(struct buffer *out, struct xid id)
{
    rdb_put_length(out, id.ms);
    rdb_put_length(out, id.sequence);
}

void rdb_writer_finish_stream(struct rdb_writer *w, unsigned version)
{
    const struct rdb_written_stream *s = &w->stream;
    end_stream_node(w);
    rdb_put_length(&w->body, s->length);
    put_id_as_lengths(&w->body,
                      xid_compare(s->last_id, s->state.last) > 0 ? s->last_id : s->state.last);
    if (version >= RDB_WRITE_VERSION_7_0) {
        put_id_as_lengths(&w->body, s->first_id);
        put_id_as_lengths(&w->body, s->state.deleted);
        rdb_put_length(&w->body, s->state.removed + s->length);
    }
    rdb_writer_put_groups(&w->body, s, version);
}
