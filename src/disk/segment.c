/* Encodes headers and marks. Decodes headers and entries. */
#include "kv/disk/segment.h"

#include "flush_size.h"
#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/data/stamp.h"

#include <errno.h>

enum {
    AT_VERSION = 8,
    AT_KIND = 12,
    AT_NUMBER = 16,
    AT_POSITION = 24,
    AT_CREATED = 32,
    AT_ORIGIN = 40,
    AT_SHARE = 48,
    AT_FLAGS = 56,
    AT_HEADER_CHECKSUM = 60
};
static_assert(AT_HEADER_CHECKSUM + 4 == SEGMENT_HEADER_BYTES, "the checksum ends the header");

enum {
    MARK_AT_PAYLOAD_BYTES = 4,
    MARK_AT_FLAGS = 10,
    MARK_AT_TYPE = 11,
    MARK_AT_POSITION = 12,
    MARK_AT_SYNCED = 20,
    MARK_AT_UNCONFIRMED = 28,
    MARK_AT_RECORDS = 36,
    MARK_AT_VECTORS = 44 /* in MARK_SHIFT, the shift comes first */
};
#define MARK_SHIFT_BYTES 32u
#define MARK_FLAGS       0x80u
#define MARK_PAYLOAD_MIN (MARK_AT_VECTORS - SEGMENT_PREFIX_BYTES + 2 * 4u)
#define MARK_PAYLOAD_MAX (MARK_PAYLOAD_MIN + MARK_SHIFT_BYTES + 2 * 16u * VECTOR_ORIGINS_MAX)
static_assert(MARK_FLAGS > (RECORD_EXPIRES | RECORD_SINCE), "no record has the flags of a mark");

#define FLUSH_SIZE_SHIFT 8u /* in the word of the flags */

uint32_t segment_flush_size(uint64_t bytes)
{
    uint32_t exponent = 0;
    for (; bytes >> FLUSH_MANTISSA_BITS != 0; bytes >>= 1)
        exponent++;
    return exponent << FLUSH_MANTISSA_BITS | (uint32_t)bytes;
}

void segment_header_encode(const struct segment_header *h, uint8_t at[SEGMENT_HEADER_BYTES])
{
    CHECK(h->kind >= SEGMENT_JOURNAL && h->kind <= SEGMENT_BACKUP);
    memcpy(at, SEGMENT_MAGIC, SEGMENT_MAGIC_BYTES);
    put_u32(at + AT_VERSION, SEGMENT_VERSION);
    put_u32(at + AT_KIND, h->kind);
    put_u64(at + AT_NUMBER, h->number);
    put_u64(at + AT_POSITION, h->position);
    put_u64(at + AT_CREATED, h->created_ms);
    put_u64(at + AT_ORIGIN, h->origin);
    put_u64(at + AT_SHARE, h->share_run);
    put_u32(at + AT_FLAGS, (h->may_have_changes ? 1u : 0u) | (h->is_unsharded ? 2u : 0u) |
                               (h->has_deletes ? 4u : 0u) | (h->follows_flush ? 8u : 0u) |
                               h->flush_size << FLUSH_SIZE_SHIFT);
    put_u32(at + AT_HEADER_CHECKSUM, hash_checksum(bytes_of(at, AT_HEADER_CHECKSUM)));
}

int segment_header_decode(struct segment_header *h, struct bytes from)
{
    const uint8_t *at = from.data;
    if (from.size < SEGMENT_HEADER_BYTES)
        return 0;
    if (memcmp(at, SEGMENT_MAGIC, SEGMENT_MAGIC_BYTES) != 0 ||
        get_u32(at + AT_HEADER_CHECKSUM) != hash_checksum(bytes_of(at, AT_HEADER_CHECKSUM)))
        return -EBADMSG;
    if (get_u32(at + AT_VERSION) == 0 || get_u32(at + AT_VERSION) > SEGMENT_VERSION)
        return -EPROTONOSUPPORT;
    uint32_t kind = get_u32(at + AT_KIND);
    *h = (struct segment_header){.kind = (enum segment_kind)kind,
                                 .version = get_u32(at + AT_VERSION),
                                 .number = get_u64(at + AT_NUMBER),
                                 .position = get_u64(at + AT_POSITION),
                                 .created_ms = get_u64(at + AT_CREATED),
                                 .origin = get_u64(at + AT_ORIGIN),
                                 .share_run = get_u64(at + AT_SHARE),
                                 .may_have_changes =
                                     kind == SEGMENT_BACKUP && (at[AT_FLAGS] & 1) != 0,
                                 .has_deletes = kind == SEGMENT_BACKUP && (at[AT_FLAGS] & 4) != 0,
                                 .is_unsharded = (at[AT_FLAGS] & 2) != 0,
                                 .follows_flush = (at[AT_FLAGS] & 8) != 0,
                                 .flush_size = get_u32(at + AT_FLAGS) >> FLUSH_SIZE_SHIFT};
    return kind < SEGMENT_JOURNAL || kind > SEGMENT_BACKUP ? -EBADMSG : (int)SEGMENT_HEADER_BYTES;
}

/* A flag in `by`, which is in whole milliseconds. */
#define SHIFT_KEEPS_EXPIRIES UINT64_C(2)
#define SHIFT_SKEW_UNIT      UINT64_C(4) /* times enum mark_skew */
#define SHIFT_SKEW_BITS      (3 * SHIFT_SKEW_UNIT)

static void put_shift(const struct mark *m, struct buffer *out)
{
    const struct stamp_shift *shift = &m->shift;
    uint64_t flags = (shift->keeps_expiries ? SHIFT_KEEPS_EXPIRIES : 0) | m->skew * SHIFT_SKEW_UNIT;
    uint8_t *at = buffer_reserve(out, MARK_SHIFT_BYTES);
    if (at == nullptr)
        return;
    put_u64(at, shift->after);
    put_u64(at + 8, shift->by | flags);
    put_u64(at + 16, shift->floor);
    put_u64(at + 24, shift->origin);
    buffer_added(out, MARK_SHIFT_BYTES);
}

/* 0.6.0 and 0.7.0 had a flag in the stamp, so it is rounded up. A stamp that is too great only costs comparisons. */
#define MARK_DOUBTS_EXPIRIES UINT64_C(1)

static uint64_t unconfirmed_field(const struct mark *m)
{
    uint64_t stamp = m->unconfirmed_stamp + (m->unconfirmed_stamp < STAMP_MAX);
    return stamp & ~MARK_DOUBTS_EXPIRIES;
}

void mark_encode(const struct mark *m, const struct vector *vector, const struct vector *dropped,
                 struct buffer *out)
{
    size_t begun = buffer_size(out);
    uint8_t *at = buffer_reserve(out, MARK_AT_VECTORS);
    if (at == nullptr)
        return;
    put_u16(at + 8, 0);
    at[MARK_AT_FLAGS] = MARK_FLAGS;
    at[MARK_AT_TYPE] = (uint8_t)m->type;
    put_u64(at + MARK_AT_POSITION, m->position);
    put_u64(at + MARK_AT_SYNCED, m->synced);
    put_u64(at + MARK_AT_UNCONFIRMED, unconfirmed_field(m));
    put_u64(at + MARK_AT_RECORDS, m->records);
    buffer_added(out, MARK_AT_VECTORS);
    if (m->type == MARK_SHIFT)
        put_shift(m, out);
    vector_encode(vector, out);
    vector_encode(dropped, out);
    if (buffer_failed(out)) {
        buffer_truncate(out, begun);
        return;
    }
    at = out->data + out->start + begun;
    size_t size = buffer_size(out) - begun;
    put_u32(at + MARK_AT_PAYLOAD_BYTES, (uint32_t)(size - SEGMENT_PREFIX_BYTES));
    put_u32(at, hash_checksum(bytes_of(at + 4, size - 4)));
}

int mark_vectors(const struct mark *m, struct vector *vector, struct vector *dropped)
{
    int64_t size = vector_decode(vector, m->vectors);
    if (size < 0)
        return (int)size;
    struct bytes rest = bytes_after(m->vectors, (size_t)size);
    size = vector_decode(dropped, rest);
    if (size < 0)
        return (int)size;
    return (size_t)size == rest.size ? 0 : -EBADMSG;
}

int64_t segment_entry_claims(struct bytes from)
{
    const uint8_t *at = from.data;
    if (from.size < SEGMENT_PREFIX_BYTES)
        return 0;
    if (at[MARK_AT_FLAGS] == MARK_FLAGS) {
        uint32_t payload = get_u32(at + MARK_AT_PAYLOAD_BYTES);
        bool fits =
            payload >= MARK_PAYLOAD_MIN && payload <= MARK_PAYLOAD_MAX && get_u16(at + 8) == 0;
        return fits ? (int64_t)(SEGMENT_PREFIX_BYTES + payload) : -EBADMSG;
    }
    if (bytes_are_zero(bytes_of(at, SEGMENT_PREFIX_BYTES)))
        return SEGMENT_PREFIX_BYTES;
    struct record rec;
    /* Given only the header, record_decode() checks only the header. */
    int64_t size = record_decode(
        &rec, bytes_of(at, from.size < RECORD_HEADER_BYTES ? from.size : RECORD_HEADER_BYTES));
    if (size < 0)
        return size;
    return from.size < RECORD_HEADER_BYTES ? 0 : (int64_t)record_size_at(at);
}

/* Decodes the shift and removes it from m->vectors. False if it is malformed. */
static bool segment_take_shift(struct mark *m)
{
    const uint8_t *at = m->vectors.data;
    if (m->vectors.size < MARK_SHIFT_BYTES)
        return false;
    m->shift =
        (struct stamp_shift){.after = get_u64(at),
                             .by = get_u64(at + 8) & ~(SHIFT_KEEPS_EXPIRIES | SHIFT_SKEW_BITS),
                             .floor = get_u64(at + 16),
                             .origin = get_u64(at + 24),
                             .keeps_expiries = (get_u64(at + 8) & SHIFT_KEEPS_EXPIRIES) != 0};
    m->skew = (enum mark_skew)((get_u64(at + 8) & SHIFT_SKEW_BITS) / SHIFT_SKEW_UNIT);
    m->vectors = bytes_after(m->vectors, MARK_SHIFT_BYTES);
    return m->shift.after <= STAMP_MAX && m->shift.floor <= m->shift.after && m->shift.by != 0 &&
           m->shift.by <= STAMP_MAX;
}

static int64_t decode_mark(struct mark *m, struct bytes from, size_t size)
{
    const uint8_t *at = from.data;
    if (hash_checksum(bytes_of(at + 4, size - 4)) != get_u32(at))
        return -EBADMSG;
    uint64_t unconfirmed = get_u64(at + MARK_AT_UNCONFIRMED);
    *m = (struct mark){.type = (enum mark_type)at[MARK_AT_TYPE],
                       .position = get_u64(at + MARK_AT_POSITION),
                       .synced = get_u64(at + MARK_AT_SYNCED),
                       .unconfirmed_stamp = unconfirmed & ~MARK_DOUBTS_EXPIRIES,
                       .records = get_u64(at + MARK_AT_RECORDS),
                       .vectors = bytes_of(at + MARK_AT_VECTORS, size - MARK_AT_VECTORS)};
    bool known = at[MARK_AT_TYPE] == MARK_VECTOR || at[MARK_AT_TYPE] == MARK_CHANGES ||
                 mark_ends((enum mark_type)at[MARK_AT_TYPE]) ||
                 (at[MARK_AT_TYPE] == MARK_SHIFT && segment_take_shift(m));
    return known && m->unconfirmed_stamp <= STAMP_MAX ? (int64_t)size : -EBADMSG;
}

int64_t segment_entry_decode(struct segment_entry *e, struct bytes from)
{
    int64_t size = segment_entry_claims(from);
    if (size <= 0)
        return size;
    if (from.size < (uint64_t)size)
        return 0;
    if (from.data[MARK_AT_FLAGS] == MARK_FLAGS) {
        e->kind = ENTRY_MARK;
        return decode_mark(&e->mark, from, (size_t)size);
    }
    if (bytes_are_zero(bytes_of(from.data, SEGMENT_PREFIX_BYTES))) {
        e->kind = ENTRY_ZEROS;
        return size;
    }
    e->kind = ENTRY_RECORD;
    return record_decode(&e->record, bytes_of(from.data, (size_t)size));
}
