/* Converts the parts of a stream to JSON objects, and back. docs/internals/files.md shows them. */
#include "exchange_internal.h"

#include "kv/base/base64.h"
#include "kv/data/xstream.h"

#include <errno.h>
#include <inttypes.h>

#define HEX_BYTES (2 * XGROUP_KEY_BYTES + 1)

/* --- to JSON --------------------------------------------------------------------------------- */

static json_t *id_to_json(struct xid id)
{
    char text[XID_TEXT_BYTES];
    xid_text(id, text);
    return json_string(text);
}

static const char *hex_of_group(const uint8_t *key, char hex[HEX_BYTES])
{
    snprintf(hex, HEX_BYTES, "%016" PRIx64, get_u64(key));
    return hex;
}

/* The parts of a group's consumers and pending entries come after the group, and have only its key. */
static bool note_group(struct exchange *x, struct bytes name)
{
    uint8_t key[XGROUP_KEY_BYTES];
    char hex[HEX_BYTES];
    if (x->groups == nullptr)
        x->groups = json_object();
    return json_object_set_new(
               x->groups, hex_of_group(xgroup_key(name, key).data, hex),
               json_stringn_nocheck(name.size == 0 ? "" : (const char *)name.data, name.size)) == 0;
}

static json_t *fields_to_json(struct exchange *x, struct bytes value, bool encoded)
{
    json_t *fields = json_array();
    for (struct bytes text; xentry_next(&value, &text);) {
        if (json_array_append_new(fields, exchange_text(x, text, encoded)) != 0) {
            json_decref(fields);
            return nullptr;
        }
    }
    return fields;
}

/* Returns NULL if a text is not UTF-8, or if out of memory. */
static json_t *part_to_json(struct exchange *x, const struct record *rec, struct bytes group,
                            bool encoded)
{
    if (rec->kind == RECORD_XENTRY)
        return json_pack("{so,so}", "id", id_to_json(xid_read(rec->part.data)), "fields",
                         fields_to_json(x, rec->value, encoded));
    if (rec->kind == RECORD_XSTATE) {
        struct xstate s = xstate_read(rec->value);
        return json_pack("{so,so,sI}", "last_id", id_to_json(s.last), "max_deleted_id",
                         id_to_json(s.deleted), "removed", (json_int_t)s.removed);
    }
    json_t *name = exchange_text(x, group, encoded);
    if (rec->kind == RECORD_XGROUP) {
        struct xgroup g = xgroup_read(rec->value);
        return json_pack("{so,so,sI}", "group", name, "last_id", id_to_json(g.delivered),
                         "entries_read", (json_int_t)g.read);
    }
    struct bytes rest = bytes_after(rec->part, XGROUP_KEY_BYTES);
    if (rec->kind == RECORD_XCONSUMER)
        return json_pack("{so,so,sI}", "group", name, "consumer", exchange_text(x, rest, encoded),
                         "seen_ms", (json_int_t)get_u64(rec->value.data));
    struct xpending p = xpending_read(rec->value);
    return json_pack("{so,so,so,sI,sI}", "group", name, "consumer",
                     exchange_text(x, p.consumer, encoded), "pending",
                     id_to_json(xid_read(rest.data)), "delivered_ms", (json_int_t)p.delivered_ms,
                     "deliveries", (json_int_t)p.deliveries);
}

int xstream_to_json(struct exchange *x, const struct record *rec, json_t **object)
{
    struct bytes group = rec->part;
    char hex[HEX_BYTES];
    if (rec->kind == RECORD_XGROUP && !note_group(x, group))
        return -ENOMEM;
    if (rec->kind == RECORD_XCONSUMER || rec->kind == RECORD_XPENDING) {
        const json_t *name = json_object_get(x->groups, hex_of_group(rec->part.data, hex));
        if (name == nullptr)
            return 0;
        group = bytes_of(json_string_value(name), json_string_length(name));
    }
    *object = part_to_json(x, rec, group, false);
    if (*object != nullptr)
        return 1;
    *object = part_to_json(x, rec, group, true);
    return json_object_set_new(*object, "base64", json_true()) == 0 ? 1 : -ENOMEM;
}

/* --- from JSON ------------------------------------------------------------------------------- */

/* Puts the name of a part together in x->text, and then its value. */
struct reading {
    struct buffer *out;
    struct buffer *decoded; /* the last text that was in base64 */
    json_t *object;
    bool encoded;
    size_t fields; /* of the object that were read */
    bool invalid;
    size_t name_bytes;
};

static json_t *read_field(struct reading *r, const char *name)
{
    r->fields++;
    return json_object_get(r->object, name);
}

/* The text is valid until the next one is read. */
static struct bytes read_stream_text(struct reading *r, const json_t *json)
{
    struct bytes text = bytes_of(json_string_value(json), json_string_length(json));
    r->invalid = r->invalid || !json_is_string(json);
    if (!r->encoded)
        return text;
    buffer_truncate(r->decoded, 0);
    r->invalid = base64_decode(text, r->decoded) != 0 || r->invalid;
    return buffer_bytes(r->decoded);
}

static int64_t read_number(struct reading *r, const char *name, int64_t least)
{
    const json_t *json = read_field(r, name);
    r->invalid = r->invalid || !json_is_integer(json) || json_integer_value(json) < least;
    return json_integer_value(json);
}

static struct xid read_id(struct reading *r, const char *name)
{
    const json_t *json = read_field(r, name);
    struct bytes text = bytes_of(json_string_value(json), json_string_length(json));
    const uint8_t *dash = text.size == 0 ? nullptr : memchr(text.data, '-', text.size);
    size_t first = dash == nullptr ? 0 : (size_t)(dash - text.data);
    struct xid id = {};
    r->invalid = r->invalid || dash == nullptr ||
                 !bytes_parse_u64(bytes_of(text.data, first), &id.ms) ||
                 !bytes_parse_u64(bytes_after(text, first + 1), &id.sequence);
    return id;
}

static void add_to_name(struct reading *r, struct bytes bytes)
{
    buffer_append(r->out, bytes);
    r->name_bytes += bytes.size;
}

static uint8_t read_stream_entry(struct reading *r)
{
    uint8_t name[XID_BYTES];
    struct xid id = read_id(r, "id");
    const json_t *fields = read_field(r, "fields");
    r->invalid = r->invalid || (id.ms == 0 && id.sequence == 0);
    add_to_name(r, xid_write(id, name));
    for (size_t i = 0; i < json_array_size(fields); i++)
        xentry_append(r->out, read_stream_text(r, json_array_get(fields, i)));
    return RECORD_XENTRY;
}

static uint8_t read_state(struct reading *r)
{
    uint8_t value[XSTATE_BYTES];
    struct xstate s = {.last = read_id(r, "last_id")};
    s.deleted = read_id(r, "max_deleted_id");
    s.removed = (uint64_t)read_number(r, "removed", 0);
    buffer_append(r->out, xstate_write(&s, value));
    return RECORD_XSTATE;
}

static uint8_t read_group(struct reading *r)
{
    uint8_t value[XGROUP_BYTES];
    struct xgroup g = {.delivered = read_id(r, "last_id")};
    g.read = read_number(r, "entries_read", -1);
    add_to_name(r, read_stream_text(r, read_field(r, "group")));
    buffer_append(r->out, xgroup_write(&g, value));
    return RECORD_XGROUP;
}

static uint8_t read_of_consumer(struct reading *r)
{
    uint8_t key[XGROUP_KEY_BYTES], id[XID_BYTES], seen[XCONSUMER_BYTES];
    add_to_name(r, xgroup_key(read_stream_text(r, read_field(r, "group")), key));
    struct xpending p = {.consumer = read_stream_text(r, read_field(r, "consumer"))};
    if (json_object_get(r->object, "pending") == nullptr) {
        put_u64(seen, (uint64_t)read_number(r, "seen_ms", 0));
        add_to_name(r, p.consumer);
        buffer_append(r->out, bytes_of(seen, sizeof seen));
        return RECORD_XCONSUMER;
    }
    add_to_name(r, xid_write(read_id(r, "pending"), id));
    p.delivered_ms = (uint64_t)read_number(r, "delivered_ms", 0);
    p.deliveries = (uint64_t)read_number(r, "deliveries", 0);
    xpending_append(r->out, &p);
    return RECORD_XPENDING;
}

int xstream_from_json(struct exchange *x, json_t *object, struct record *rec)
{
    const json_t *encoded = json_object_get(object, "base64");
    struct reading r = {.out = &x->text,
                        .decoded = &x->string,
                        .object = object,
                        .encoded = json_is_true(encoded),
                        .fields = json_is_boolean(encoded)};
    buffer_truncate(r.out, 0);
    if (json_object_get(object, "consumer") != nullptr)
        rec->kind = read_of_consumer(&r);
    else if (json_object_get(object, "group") != nullptr)
        rec->kind = read_group(&r);
    else
        rec->kind =
            json_object_get(object, "id") != nullptr ? read_stream_entry(&r) : read_state(&r);
    if (buffer_failed(r.out) || buffer_failed(r.decoded))
        return -ENOMEM;
    rec->part = bytes_of(buffer_bytes(r.out).data, r.name_bytes);
    rec->value = bytes_after(buffer_bytes(r.out), r.name_bytes);
    bool fits = rec->part.size <= RECORD_PART_BYTES_MAX &&
                record_part_bytes(rec) + rec->value.size <= RECORD_VALUE_BYTES_MAX;
    bool valid = !r.invalid && r.fields == json_object_size(object) && fits &&
                 record_kinds[rec->kind].is_valid(rec->part, &rec->value);
    return valid ? 0 : -EINVAL;
}
