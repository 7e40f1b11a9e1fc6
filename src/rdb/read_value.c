/* Reads a value of each type. L is a length, and S a string: see read_input.c. */
#include "read_internal.h"

#include "kv/data/score.h"
#include "kv/rdb/crc64.h"

#include <errno.h>
#include <stdlib.h>

/* A reply of DUMP is the type (1), the value, the version (2) and the checksum (8). */
#define PAYLOAD_TAIL_BYTES   10u
#define VALKEY_VERSION_LEAST 80u

#define SCORE_TEXT_BYTES 256u

static const struct bytes NONE = {nullptr, 0};

/* --- elements ------------------------------------------------------------------------------ */

static void emit_score(struct rdb_reader *r, enum record_kind kind, struct bytes member,
                       double score)
{
    uint8_t stored[SCORE_BYTES];
    if (__builtin_isnan(score))
        rdb_malformed(r);
    else
        rdb_emit(r, kind, member, score_write(score, stored));
}

/* Returns NaN if the text is no number. */
static double parse_score(struct bytes text)
{
    char copy[SCORE_TEXT_BYTES], *end;
    if (text.size == 0 || text.size >= sizeof copy)
        return __builtin_nan("");
    memcpy(copy, text.data, text.size);
    copy[text.size] = 0;
    double score = strtod(copy, &end);
    return end == copy + text.size ? score : __builtin_nan("");
}

/* expires_ms: 0 = never. */
static void emit_field(struct rdb_reader *r, struct bytes name, struct bytes value,
                       uint64_t expires_ms)
{
    if (expires_ms != 0 && expires_ms <= r->now_ms)
        return;
    r->deadline_ms = expires_ms < TYPE_DEADLINE_MS_MAX ? expires_ms : TYPE_DEADLINE_MS_MAX;
    rdb_emit(r, RECORD_FIELD, name, value);
    r->deadline_ms = 0;
}

/* --- collections with a count: L, and then each element ------------------------------------ */

/* The plain form of any type: S for the name, and S or a double (8) for the value, if the type has them. */
static void read_plain(struct rdb_reader *r, const struct type *type)
{
    bool has_value = type->value != TYPE_VALUE_NONE;
    struct bytes name = NONE;
    if (type->has_names) /* the next read can overwrite what was only taken */
        name = has_value ? rdb_copy_string(r, &r->name) : rdb_take_string(r);
    if (type->value == TYPE_VALUE_SCORE) {
        uint64_t bits = rdb_take_fixed(r, 8);
        double score;
        memcpy(&score, &bits, sizeof score);
        emit_score(r, type->kind, name, score);
    } else {
        rdb_emit(r, type->kind, name, has_value ? rdb_take_string(r) : NONE);
    }
}

/* S, S, and the expiry (8); -1 = never. */
static void read_field_of_valkey(struct rdb_reader *r)
{
    struct bytes name = rdb_copy_string(r, &r->name), value = rdb_copy_string(r, &r->value);
    uint64_t expires_ms = rdb_take_fixed(r, 8);
    emit_field(r, name, value, expires_ms == UINT64_MAX ? 0 : expires_ms + (expires_ms == 0));
}

/* S, a size (1) and a text. The sizes 253 to 255 stand for NaN, inf and -inf. */
static void read_score_as_text(struct rdb_reader *r)
{
    static const char *const special[] = {"nan", "inf", "-inf"};
    struct bytes member = rdb_copy_string(r, &r->name);
    size_t size = (size_t)rdb_take_fixed(r, 1);
    emit_score(r, RECORD_SCORE, member,
               parse_score(size >= 253 ? bytes_text(special[size - 253]) : rdb_take(r, size)));
}

/* The earliest expiry (8) and L. Before each field an L: 0 = never, otherwise 1 more than the time after the earliest. */
static void read_expiring_hash(struct rdb_reader *r)
{
    uint64_t earliest = rdb_take_fixed(r, 8);
    for (uint64_t left = rdb_take_length(r); left > 0 && r->error == 0; left--) {
        uint64_t after = rdb_take_length(r);
        struct bytes name = rdb_copy_string(r, &r->name);
        emit_field(r, name, rdb_take_string(r), after == 0 ? 0 : earliest + after - 1);
    }
}

/* --- packed collections -------------------------------------------------------------------- */

static void read_packed(struct rdb_reader *r, enum rdb_packing packing, enum record_kind kind)
{
    const struct type *type = type_of_kind((uint8_t)kind);
    struct rdb_element first, second;
    for (struct rdb_packed p = rdb_take_packed(r, packing); rdb_packed_has_more(&p);) {
        struct bytes name = type->has_names ? rdb_packed_next(&p, &first) : NONE;
        struct bytes value = type->value == TYPE_VALUE_NONE ? NONE : rdb_packed_next(&p, &second);
        if (type->value == TYPE_VALUE_SCORE)
            emit_score(r, kind, name, parse_score(value));
        else
            rdb_emit(r, kind, name, value);
    }
}

/* The earliest expiry (8), and a listpack of field, value and expiry. */
static void read_packed_expiring_hash(struct rdb_reader *r)
{
    struct rdb_element name, value;
    rdb_take(r, 8);
    for (struct rdb_packed p = rdb_take_packed(r, RDB_LISTPACK); rdb_packed_has_more(&p);) {
        rdb_packed_next(&p, &name);
        rdb_packed_next(&p, &value);
        emit_field(r, name.text, value.text, (uint64_t)rdb_packed_number(&p));
    }
}

static void read_ziplist_of_items(struct rdb_reader *r)
{
    read_packed(r, RDB_ZIPLIST, RECORD_ITEM);
}

/* L: 1 = a single item follows, 2 = a listpack. */
static void read_node_of_list(struct rdb_reader *r)
{
    uint64_t form = rdb_take_length(r);
    if (form == 1)
        rdb_emit(r, RECORD_ITEM, NONE, rdb_take_string(r));
    else if (form == 2)
        read_packed(r, RDB_LISTPACK, RECORD_ITEM);
    else
        rdb_malformed(r);
}

/* --- what simple-kv lacks ------------------------------------------------------------------ */

/* Each item begins with an L: 0 = the end; 1 and 2 = an L follows; 3 = a float; 4 = a double; 5 = an S. */
void rdb_skip_module(struct rdb_reader *r)
{
    for (uint64_t form; (form = rdb_take_length(r)) != 0;) {
        if (form <= 2)
            rdb_take_length(r);
        else if (form <= 4)
            rdb_take(r, form == 3 ? 4 : 8);
        else if (form == 5)
            rdb_skip_string(r);
        else
            rdb_malformed(r);
    }
}

static void skip_value_of_module(struct rdb_reader *r)
{
    r->lacks = "a value of a module";
    r->module = rdb_take_length(r);
    rdb_skip_module(r);
}

/* L count; L, and another one unless it is 0. Each element: L index, L form, and 8 bytes (forms 1 and 2) or S. */
static void skip_array(struct rdb_reader *r)
{
    uint64_t left = rdb_take_length(r);
    r->lacks = "an array";
    rdb_skip_lengths(r, rdb_take_length(r) != 0);
    for (; left > 0 && r->error == 0; left--) {
        rdb_take_length(r);
        uint64_t form = rdb_take_length(r);
        if (form == 1 || form == 2)
            rdb_take(r, 8);
        else
            rdb_skip_string(r);
    }
}

/* --- the types ----------------------------------------------------------------------------- */

/* A form other than the plain one. A row has one of these: `whole`, `each`, `packed` with its packing, or `xstream`. */
struct form {
    void (*whole)(struct rdb_reader *);
    void (*each)(struct rdb_reader *);
    enum record_kind packed;
    enum rdb_packing packing;
    unsigned xstream; /* its generation */
};

static const struct form FORMS[] = {
    [3] = {.each = read_score_as_text},
    [7] = {.whole = skip_value_of_module},
    [10] = {.packed = RECORD_ITEM, .packing = RDB_ZIPLIST},
    [11] = {.packed = RECORD_MEMBER, .packing = RDB_INTSET},
    [12] = {.packed = RECORD_SCORE, .packing = RDB_ZIPLIST},
    [13] = {.packed = RECORD_FIELD, .packing = RDB_ZIPLIST},
    [14] = {.each = read_ziplist_of_items},
    [15] = {.xstream = 1},
    [16] = {.packed = RECORD_FIELD, .packing = RDB_LISTPACK},
    [17] = {.packed = RECORD_SCORE, .packing = RDB_LISTPACK},
    [18] = {.each = read_node_of_list},
    [19] = {.xstream = 2},
    [20] = {.packed = RECORD_MEMBER, .packing = RDB_LISTPACK},
    [21] = {.xstream = 3},
    [22] = {.each = read_field_of_valkey},
    [24] = {.whole = read_expiring_hash},
    [25] = {.whole = read_packed_expiring_hash},
    [26] = {.xstream = 4},
    [27] = {.xstream = 5},
    [28] = {.whole = skip_array},
};

/* Valkey's own type. Those below it are common, and those above it are Redis' own. */
#define TYPE_OF_VALKEY 22u

/* Returns the type whose plain form has this number, or NULL. */
static const struct type *plain_type(uint8_t number)
{
    const struct type *type = TYPE_TABLE;
    while (type->name != nullptr && type->rdb_type != number)
        type++;
    return type->name != nullptr ? type : nullptr;
}

bool rdb_knows_type(const struct rdb_reader *r, uint8_t type)
{
    if (type >= sizeof FORMS / sizeof *FORMS ||
        (r->valkey ? type > TYPE_OF_VALKEY : type == TYPE_OF_VALKEY))
        return false;
    const struct form *f = &FORMS[type];
    return f->whole != nullptr || f->each != nullptr || f->packed != RECORD_KEY ||
           f->xstream != 0 || plain_type(type) != nullptr;
}

void rdb_read_value(struct rdb_reader *r, uint8_t type)
{
    const struct form *f = &FORMS[type];
    const struct type *plain = plain_type(type);
    r->records = r->module = 0;
    r->lacks = nullptr;
    r->too_large = false;
    if (f->whole != nullptr) {
        f->whole(r);
    } else if (f->xstream != 0) {
        rdb_read_xstream(r, f->xstream);
    } else if (f->packed != RECORD_KEY) {
        read_packed(r, f->packing, f->packed);
    } else {
        /* Each element takes at least a byte, so a false count ends with the input. */
        uint64_t left = plain != nullptr && plain->kind == RECORD_KEY ? 1 : rdb_take_length(r);
        for (; left > 0 && r->error == 0; left--) {
            if (plain != nullptr)
                read_plain(r, plain);
            else
                f->each(r);
        }
    }
}

/* --- replies of DUMP ----------------------------------------------------------------------- */

bool rdb_payload_is_intact(struct bytes payload)
{
    return payload.size >= PAYLOAD_TAIL_BYTES &&
           crc64_add(0, payload.data, payload.size - 8) == get_u64(payload.data + payload.size - 8);
}

int rdb_read_payload(struct bytes payload, struct allocator *allocator, const struct rdb_sink *sink,
                     const char **why)
{
    struct rdb_reader r;
    *why = nullptr;
    if (payload.size <= PAYLOAD_TAIL_BYTES)
        return -EBADMSG;
    size_t size = payload.size - PAYLOAD_TAIL_BYTES;
    rdb_reader_init(&r, allocator);
    r.rest = bytes_of(payload.data + 1, size - 1);
    r.valkey = get_u16(payload.data + size) >= VALKEY_VERSION_LEAST;
    r.sink = *sink;
    if (rdb_knows_type(&r, payload.data[0]))
        rdb_read_value(&r, payload.data[0]);
    else
        rdb_malformed(&r);
    if (r.lacks != nullptr)
        rdb_fail(&r, r.too_large ? -E2BIG : -ENOTSUP, r.lacks);
    if (r.rest.size > 0 || r.records == 0)
        rdb_malformed(&r);
    *why = r.why;
    rdb_reader_close(&r);
    return r.error;
}
