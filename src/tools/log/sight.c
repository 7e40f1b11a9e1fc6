#include "sight.h"

#include "kv/base/decimal.h"
#include "kv/data/parts.h"
#include "kv/data/score.h"
#include "kv/db/hyperloglog_math.h"
#include "kv/options/escape.h"
#include "kv/tools/when.h"

#include <inttypes.h>

#define SIGHT_TEXT_BYTES     100u /* of a name or value, after escaping */
#define SIGHT_CONTEXT_BYTES  16u /* on each side of a difference; they fit even if all are escaped */
#define SIGHT_ELEMENTS_SHOWN 5u
#define SIGHT_SEARCHED_MAX   1000u /* fields, at each deadline */

static_assert(SIGHT_TEXT_BYTES <= PIECE_BYTES, "the head of a value has all that is shown");

/* --- looking ---------------------------------------------------------------------------------- */

static bool sight_find(const struct viewer *v, struct record *key)
{
    return store_get_in(v->store, v->database, v->key, v->now_ms, key);
}

static struct parts sight_parts(const struct viewer *v, const struct record *key, uint8_t kind)
{
    struct parts parts;
    (void)parts_of(v->store, key, kind, &parts);
    parts_hide_due(&parts, v->now_ms);
    return parts;
}

static uint64_t sight_string_bytes(const struct viewer *v, const struct record *key)
{
    struct part last;
    if (key->holds != RECORD_PIECE)
        return key->value.size;
    const struct parts pieces = sight_parts(v, key, RECORD_PIECE);
    if (pieces.count == 0)
        return key->value.size;
    parts_last(&pieces, &last);
    const uint64_t end = piece_offset(last.name) + last.value.size;
    return end > key->value.size ? end : key->value.size;
}

struct key_sight sight_of_key(const struct viewer *v)
{
    struct record key;
    if (!sight_find(v, &key))
        return (struct key_sight){};
    struct key_sight seen = {.type = type_of_kind(key.holds), .expires_ms = key.expires_ms};
    if (seen.type->kind != RECORD_KEY) {
        seen.size = sight_parts(v, &key, seen.type->kind).count;
    } else {
        seen.size = sight_string_bytes(v, &key);
        seen.digest = hash_key(key.value);
    }
    return seen;
}

static void sight_keep_value(struct part_sight *seen, struct bytes value)
{
    seen->exists = true;
    seen->size = value.size;
    seen->digest = hash_key(value);
    bytes_copy(bytes_of(value.data, value.size < PIECE_BYTES ? value.size : PIECE_BYTES),
               seen->head);
}

static struct bytes sight_head(const struct part_sight *seen)
{
    return bytes_of(seen->head, seen->size < PIECE_BYTES ? seen->size : PIECE_BYTES);
}

/* A piece covers the key's own value. */
static void sight_of_piece(const struct record *key, uint64_t offset, struct part_sight *seen)
{
    uint8_t whole[PIECE_BYTES];
    size_t size = key->value.size > offset ? key->value.size - offset : 0;
    size = size < PIECE_BYTES ? size : PIECE_BYTES;
    if (size <= seen->size)
        return;
    memcpy(whole, key->value.data + offset, size);
    memcpy(whole, seen->head, seen->size);
    sight_keep_value(seen, bytes_of(whole, size));
}

void sight_of_part(const struct viewer *v, const struct record *of, struct part_sight *seen)
{
    struct record key;
    struct part part;
    seen->exists = false;
    seen->deadline_ms = seen->digest = seen->size = 0;
    if (!sight_find(v, &key) || type_of_kind(key.holds) != type_of_kind(of->kind))
        return;
    const struct parts parts = sight_parts(v, &key, of->kind);
    if (parts.count > 0 && parts_find(&parts, of->part, &part))
        sight_keep_value(seen, part.value);
    if (of->kind == RECORD_PIECE)
        sight_of_piece(&key, piece_offset(of->part), seen);
    if (of->kind == RECORD_FIELD && seen->exists)
        seen->deadline_ms = parts_deadline(&parts, of->part);
    if (of->kind == RECORD_XCONSUMER) /* each read changes its times */
        seen->digest = 0;
}

void sight_copy_text(const struct viewer *v, const struct record *of, struct buffer *out)
{
    struct record key;
    struct part part;
    if (!sight_find(v, &key) || type_of_kind(key.holds) != type_of_kind(of->kind))
        return;
    const struct type *type = type_of_kind(key.holds);
    if (type->kind == RECORD_KEY) {
        if (key.holds != RECORD_REGISTERS && !hll_string_has_header(key.value))
            parts_whole_string(v->store, &key, out);
    } else if (type->value == TYPE_VALUE_TEXT && of->kind == type->kind) {
        const struct parts parts = sight_parts(v, &key, of->kind);
        if (parts.count > 0 && parts_find(&parts, of->part, &part))
            buffer_append(out, part.value);
    }
}

/* --- words ------------------------------------------------------------------------------------ */

/* Returns true if it had to cut the text. */
static bool sight_escape(char to[SIGHT_TEXT_BYTES], struct bytes text)
{
    static const char CUT[] = "…";
    const size_t used =
        escape_text(to, SIGHT_TEXT_BYTES, (const char *)text.data, text.size, ESCAPE_TEXT);
    return used >= strlen(CUT) && strcmp(to + used - strlen(CUT), CUT) == 0;
}

/* head: the beginning of a text that has `size` bytes. */
static void sight_quote_head(struct buffer *out, struct bytes head, uint64_t size)
{
    char text[SIGHT_TEXT_BYTES];
    const bool is_cut = sight_escape(text, head);
    buffer_append_text(out, "\"");
    for (const char *at = text; *at != '\0';) {
        const size_t plain = strcspn(at, "\"");
        buffer_append(out, bytes_of(at, plain));
        at += plain;
        buffer_append_text(out, *at != '\0' ? "\\\"" : "");
        at += *at != '\0';
    }
    buffer_append_text(out, "\"");
    if (is_cut || head.size < size)
        buffer_printf(out, " (%" PRIu64 " bytes)", size);
}

static void sight_quote(struct buffer *out, struct bytes text)
{
    sight_quote_head(out, text, text.size);
}

static bool sight_looks_alike(struct bytes a, struct bytes b)
{
    char of_a[SIGHT_TEXT_BYTES], of_b[SIGHT_TEXT_BYTES];
    sight_escape(of_a, a);
    sight_escape(of_b, b);
    return strcmp(of_a, of_b) == 0;
}

/* Returns how many of the next bytes continue a character of UTF-8. */
static size_t sight_rest_of_character(struct bytes text)
{
    size_t count = 0;
    while (count < text.size && count < 3 && (text.data[count] & 0xc0) == 0x80)
        count++;
    return count;
}

void sight_describe_difference(const char *lead, struct bytes before, struct bytes after,
                               struct buffer *out)
{
    const size_t shorter = before.size < after.size ? before.size : after.size;
    size_t head = 0, tail = 0; /* the equal bytes that are left out */
    if (shorter == 0 || bytes_equal(before, after) || !sight_looks_alike(before, after))
        return;
    while (head < shorter && before.data[head] == after.data[head])
        head++;
    while (head + tail < shorter &&
           before.data[before.size - 1 - tail] == after.data[after.size - 1 - tail])
        tail++;
    head = head > SIGHT_CONTEXT_BYTES ? head - SIGHT_CONTEXT_BYTES : 0;
    head += head > 0 ? sight_rest_of_character(bytes_after(after, head)) : 0;
    tail = tail > SIGHT_CONTEXT_BYTES ? tail - SIGHT_CONTEXT_BYTES : 0;
    tail -= sight_rest_of_character(bytes_after(after, after.size - tail));
    buffer_printf(out, "%s at byte %zu ", lead, head);
    sight_quote(out, bytes_of(before.data + head, before.size - head - tail));
    buffer_append_text(out, " became ");
    sight_quote(out, bytes_of(after.data + head, after.size - head - tail));
}

void sight_describe_likeness(uint8_t kind, struct bytes text, struct buffer *last_cut,
                             struct buffer *out)
{
    char shown[SIGHT_TEXT_BYTES];
    if (type_of_kind(kind)->value == TYPE_VALUE_STREAM || !sight_escape(shown, text))
        return;
    if (!buffer_failed(last_cut)) /* a lack of memory only leaves the line shorter */
        sight_describe_difference(kind == RECORD_FIELD ? ", named like the one before, but"
                                                       : ", like the one before, but",
                                  buffer_bytes(last_cut), text, out);
    buffer_close(last_cut);
    buffer_append(last_cut, text);
}

void sight_describe_size(const struct key_sight *seen, struct buffer *out)
{
    const uint8_t kind = seen->type->kind;
    const bool is_one = seen->size == 1;
    buffer_append_u64(out, seen->size);
    buffer_append_text(out, kind == RECORD_FIELD    ? (is_one ? " field" : " fields")
                            : kind == RECORD_ITEM   ? (is_one ? " item" : " items")
                            : kind == RECORD_XENTRY ? (is_one ? " entry" : " entries")
                                                    : (is_one ? " member" : " members"));
}

void sight_describe_piece(const struct record *of, const struct part_sight *before,
                          const struct part_sight *after, struct buffer *out)
{
    size_t first = 0, end = after->size;
    while (first + 1 < end &&
           after->head[first] == (first < before->size ? before->head[first] : 0))
        first++;
    while (end > first + 1 && end <= before->size && after->head[end - 1] == before->head[end - 1])
        end--;
    sight_quote(out, bytes_of(after->head + first, end - first));
    buffer_printf(out, " at byte %" PRIu64, piece_offset(of->part) + first);
}

static void sight_describe_id(const uint8_t *at, struct buffer *out)
{
    buffer_append(out, xid_text(xid_read(at), (char[XID_TEXT_BYTES]){}));
}

static void sight_describe_entry(const struct part_sight *seen, struct buffer *out)
{
    struct bytes rest = sight_head(seen), text;
    for (unsigned i = 0; i < 2 * SIGHT_ELEMENTS_SHOWN && xentry_next(&rest, &text); i++) {
        buffer_append_text(out, i % 2 == 0 ? " " : " = ");
        sight_quote(out, text);
    }
    if (seen->size > PIECE_BYTES || xentry_next(&rest, &text))
        buffer_printf(out, " … (%zu bytes)", seen->size);
}

static void sight_describe_stream_part(const struct record *of, const struct part_sight *seen,
                                       bool is_gone, struct buffer *out)
{
    if (of->kind == RECORD_XENTRY) {
        sight_describe_id(of->part.data, out);
        if (!is_gone)
            sight_describe_entry(seen, out);
    } else if (of->kind == RECORD_XGROUP) {
        buffer_append_text(out, "group ");
        sight_quote(out, of->part);
        buffer_append_text(out, is_gone ? "" : " at ");
        if (!is_gone)
            buffer_append(
                out, xid_text(xgroup_read(sight_head(seen)).delivered, (char[XID_TEXT_BYTES]){}));
    } else if (of->kind == RECORD_XCONSUMER) {
        buffer_append_text(out, "consumer ");
        sight_quote(out, bytes_after(of->part, XGROUP_KEY_BYTES));
    } else {
        buffer_append_text(out, "pending entry ");
        sight_describe_id(of->part.data + XGROUP_KEY_BYTES, out);
        buffer_append_text(out, " of ");
        sight_quote(out, xpending_read(sight_head(seen)).consumer);
    }
}

void sight_describe_part(const struct record *of, const struct part_sight *seen, bool is_gone,
                         struct buffer *out)
{
    const struct type *type = type_of_kind(of->kind);
    uint8_t score[DECIMAL_BYTES_MAX];
    if (type->value == TYPE_VALUE_STREAM) {
        sight_describe_stream_part(of, seen, is_gone, out);
        return;
    }
    if (type->has_names)
        sight_quote(out, of->part);
    if (type->value == TYPE_VALUE_NONE || (type->has_names && is_gone))
        return;
    buffer_append_text(out, type->has_names ? " = " : "");
    if (type->value == TYPE_VALUE_SCORE)
        buffer_append(out, bytes_of(score, decimal_print(score_read(sight_head(seen)), score)));
    else
        sight_quote_head(out, sight_head(seen), seen->size);
    if (seen->deadline_ms != 0)
        buffer_printf(out, " until %s", when_text(seen->deadline_ms, (char[WHEN_TEXT_BYTES]){}));
}

/* False if the string is none. */
static bool sight_describe_hyperloglog(const struct viewer *v, const struct record *key,
                                       struct buffer *out)
{
    struct buffer string;
    if (key->holds != RECORD_REGISTERS && !hll_string_has_header(key->value))
        return false;
    buffer_init(&string, out->allocator);
    parts_whole_string(v->store, key, &string);
    const bool is_valid = hll_string_is_valid(buffer_bytes(&string));
    if (is_valid) {
        uint8_t registers[HLL_REGISTERS] = {};
        hll_string_read(buffer_bytes(&string), registers);
        buffer_printf(out, "HyperLogLog that counts %" PRId64, hll_estimate(registers));
    }
    buffer_close(&string);
    return is_valid;
}

static void sight_describe_string(const struct viewer *v, const struct record *key,
                                  struct buffer *out)
{
    uint8_t name[PIECE_NAME_BYTES];
    struct part_sight first;
    struct bytes head = key->value;
    if (sight_describe_hyperloglog(v, key, out))
        return;
    if (key->holds == RECORD_PIECE) {
        sight_of_part(v, &(struct record){.kind = RECORD_PIECE, .part = piece_name(0, name)},
                      &first);
        head = sight_head(&first);
    }
    buffer_append_text(out, "value ");
    sight_quote_head(out, head, sight_string_bytes(v, key));
}

void sight_describe(const struct viewer *v, struct buffer *last_cut, struct buffer *out)
{
    const struct key_sight whole = sight_of_key(v);
    struct record key;
    struct part part;
    if (!sight_find(v, &key))
        return;
    if (whole.type->kind == RECORD_KEY) {
        sight_describe_string(v, &key, out);
        return;
    }
    buffer_printf(out, "%s with ", whole.type->name);
    sight_describe_size(&whole, out);
    struct parts parts = sight_parts(v, &key, whole.type->kind);
    struct parts_walk walk = parts_walk(&parts, 0);
    for (unsigned i = 0; i < SIGHT_ELEMENTS_SHOWN && parts_next(&walk, &part); i++) {
        struct part_sight seen = {};
        sight_keep_value(&seen, part.value);
        buffer_append_text(out, i == 0 ? ": " : ", ");
        sight_describe_part(&(struct record){.kind = whole.type->kind, .part = part.name}, &seen,
                            false, out);
        sight_describe_likeness(whole.type->kind, whole.type->has_names ? part.name : part.value,
                                last_cut, out);
    }
    buffer_append_text(out, whole.size > SIGHT_ELEMENTS_SHOWN ? ", …" : "");
}

void sight_describe_due(const struct viewer *v, uint64_t deadline_ms, struct buffer *last_cut,
                        struct buffer *out)
{
    struct record key;
    struct part part;
    unsigned count = 0;
    if (!sight_find(v, &key))
        return;
    struct parts fields = sight_parts(v, &key, RECORD_FIELD);
    struct parts_walk walk = parts_walk(&fields, 0);
    while (fields.count <= SIGHT_SEARCHED_MAX && parts_next(&walk, &part)) {
        if (parts_deadline(&fields, part.name) != deadline_ms || ++count > SIGHT_ELEMENTS_SHOWN)
            continue;
        buffer_append_text(out, count == 1 ? ": " : ", ");
        sight_quote(out, part.name);
        sight_describe_likeness(RECORD_FIELD, part.name, last_cut, out);
    }
    buffer_append_text(out, count > SIGHT_ELEMENTS_SHOWN ? ", …" : "");
}
