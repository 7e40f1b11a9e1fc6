/* The lengths and strings of which the format consists. The first byte says what follows:
 *
 *     00xxxxxx              a length of 6 bits
 *     01xxxxxx + 1 byte     a length of 14 bits, big-endian
 *     0x80, 0x81            a length of 4 or 8 bytes, big-endian
 *     0xC0, 0xC1, 0xC2      only for a string: it is a signed number of 1, 2 or 4 bytes, little-endian
 *     0xC3                  only for a string: the compressed length, the full length, and LZF
 *
 * Any other string is a length and its bytes. */
#include "read_internal.h"

#include "kv/data/position.h"
#include "kv/rdb/crc64.h"

#include <errno.h>
#include <lzf.h>

#define READ_BYTES (256u << 10)

#define COMPRESSED 0xC3u

/* Redis keeps a listpack below this size. */
#define STRING_BYTES_MAX (1u << 30)

void rdb_reader_init(struct rdb_reader *r, struct allocator *allocator)
{
    *r = (struct rdb_reader){.allocator = allocator};
    buffer_init(&r->window, allocator);
    buffer_init(&r->unpacked, allocator);
    buffer_init(&r->name, allocator);
    buffer_init(&r->value, allocator);
}

void rdb_reader_close(struct rdb_reader *r)
{
    buffer_close(&r->window);
    buffer_close(&r->unpacked);
    buffer_close(&r->name);
    buffer_close(&r->value);
}

void rdb_fail(struct rdb_reader *r, int error, const char *why)
{
    if (r->error != 0)
        return;
    r->error = error;
    r->why = why;
}

void rdb_malformed(struct rdb_reader *r)
{
    rdb_fail(r, -EBADMSG, "a malformed value");
}

/* --- numbers ------------------------------------------------------------------------------- */

uint64_t rdb_little_endian(struct bytes bytes)
{
    uint64_t number = 0;
    for (size_t i = bytes.size; i > 0; i--)
        number = number << 8 | bytes.data[i - 1];
    return number;
}

uint64_t rdb_big_endian(struct bytes bytes)
{
    uint64_t number = 0;
    for (size_t i = 0; i < bytes.size; i++)
        number = number << 8 | bytes.data[i];
    return number;
}

int64_t rdb_signed(uint64_t number, size_t bits)
{
    uint64_t sign = UINT64_C(1) << (bits - 1);
    return (int64_t)((number ^ sign) - sign);
}

struct bytes rdb_print(int64_t number, uint8_t digits[RDB_NUMBER_BYTES])
{
    size_t sign = number < 0;
    uint64_t magnitude = number < 0 ? 0 - (uint64_t)number : (uint64_t)number;
    digits[0] = '-';
    return bytes_of(digits, sign + bytes_print_u64(magnitude, digits + sign));
}

/* --- bytes --------------------------------------------------------------------------------- */

static size_t taken_bytes(const struct rdb_reader *r)
{
    return buffer_size(&r->window) - r->rest.size;
}

uint64_t rdb_offset(const struct rdb_reader *r)
{
    return r->offset + taken_bytes(r);
}

uint64_t rdb_checksum(const struct rdb_reader *r)
{
    return crc64_add(r->crc, buffer_bytes(&r->window).data, taken_bytes(r));
}

/* The window grows only by bytes that have arrived, whatever length the input claims. */
static bool read_more(struct rdb_reader *r)
{
    r->crc = rdb_checksum(r);
    r->offset = rdb_offset(r);
    buffer_consume(&r->window, taken_bytes(r));
    uint8_t *at = buffer_reserve(&r->window, READ_BYTES);
    int64_t got = at == nullptr ? -ENOMEM : r->source->read(r->source->context, at, READ_BYTES);
    if (got < 0)
        rdb_fail(r, (int)got, nullptr);
    else
        buffer_added(&r->window, (size_t)got);
    r->rest = buffer_bytes(&r->window);
    return got > 0;
}

bool rdb_has(struct rdb_reader *r, size_t size)
{
    while (r->error == 0 && r->rest.size < size) {
        if (r->source == nullptr || !read_more(r))
            return false;
    }
    return r->error == 0;
}

struct bytes rdb_take(struct rdb_reader *r, size_t size)
{
    if (!rdb_has(r, size)) {
        rdb_fail(r, -EBADMSG, "the file ends too early");
        return bytes_of(nullptr, 0);
    }
    struct bytes taken = bytes_of(r->rest.data, size);
    r->rest = bytes_after(r->rest, size);
    return taken;
}

uint64_t rdb_take_fixed(struct rdb_reader *r, size_t size)
{
    return rdb_little_endian(rdb_take(r, size));
}

/* --- lengths and strings ------------------------------------------------------------------- */

static uint64_t finish_length(struct rdb_reader *r, uint64_t first)
{
    if (first < 0x40)
        return first;
    if (first < 0x80)
        return (first & 0x3F) << 8 | rdb_take_fixed(r, 1);
    if (first > 0x81)
        rdb_malformed(r);
    return rdb_big_endian(rdb_take(r, first == 0x80 ? 4 : 8));
}

uint64_t rdb_take_length(struct rdb_reader *r)
{
    return finish_length(r, rdb_take_fixed(r, 1));
}

void rdb_skip_lengths(struct rdb_reader *r, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        rdb_take_length(r);
}

static size_t checked_size(struct rdb_reader *r, uint64_t size)
{
    if (size > STRING_BYTES_MAX)
        rdb_fail(r, -EBADMSG, "a string of more than 1 GiB");
    return r->error == 0 ? (size_t)size : 0;
}

/* Returns the size to which LZF unpacks, so that no memory is taken for a size that is only claimed. A byte below 32
 * announces literal bytes. Any other has the length of a copy in its high 3 bits; with 7, the next byte adds to it. */
static uint64_t unpacked_size(struct bytes packed)
{
    uint64_t size = 0;
    size_t at = 0;
    while (at + 1 < packed.size) {
        unsigned first = packed.data[at], copied = first >> 5;
        if (copied == 0) {
            size += first + 1;
            at += first + 2;
        } else {
            size += copied + 2 + (copied == 7 ? packed.data[at + 1] : 0u);
            at += copied == 7 ? 3 : 2;
        }
    }
    return at == packed.size ? size : 0;
}

/* Returns the compressed bytes, and sets *size to what they unpack to. */
static struct bytes take_lzf(struct rdb_reader *r, size_t *size)
{
    size_t packed_size = checked_size(r, rdb_take_length(r));
    *size = checked_size(r, rdb_take_length(r));
    struct bytes packed = rdb_take(r, packed_size);
    if (*size == 0 || *size != unpacked_size(packed))
        rdb_malformed(r);
    return packed;
}

static struct bytes take_compressed(struct rdb_reader *r, bool is_packed)
{
    size_t size;
    struct bytes packed = take_lzf(r, &size);
    if (r->error == 0 && r->sink.admit != nullptr)
        rdb_fail(r, r->sink.admit(r->sink.context, size, is_packed), nullptr);
    if (r->error != 0)
        return bytes_of(nullptr, 0);
    uint8_t *at = buffer_reserve(&r->unpacked, size);
    if (at == nullptr)
        rdb_fail(r, -ENOMEM, nullptr);
    else if (lzf_decompress(packed.data, (unsigned)packed.size, at, (unsigned)size) != size)
        rdb_malformed(r);
    return bytes_of(at, r->error == 0 ? size : 0);
}

static struct bytes take_uncompressed(struct rdb_reader *r, uint64_t first)
{
    if (first < 0xC0 || first > COMPRESSED)
        return rdb_take(r, checked_size(r, finish_length(r, first)));
    size_t size = (size_t)1 << (first - 0xC0);
    return rdb_print(rdb_signed(rdb_take_fixed(r, size), 8 * size), r->digits);
}

struct bytes rdb_take_string(struct rdb_reader *r)
{
    uint64_t first = rdb_take_fixed(r, 1);
    return first == COMPRESSED ? take_compressed(r, false) : take_uncompressed(r, first);
}

struct bytes rdb_take_string_of_elements(struct rdb_reader *r)
{
    uint64_t first = rdb_take_fixed(r, 1);
    return first == COMPRESSED ? take_compressed(r, true) : take_uncompressed(r, first);
}

size_t rdb_skip_string(struct rdb_reader *r)
{
    size_t size;
    uint64_t first = rdb_take_fixed(r, 1);
    if (first != COMPRESSED)
        return take_uncompressed(r, first).size;
    take_lzf(r, &size);
    return r->error == 0 ? size : 0;
}

struct bytes rdb_copy_string(struct rdb_reader *r, struct buffer *into)
{
    buffer_truncate(into, 0);
    buffer_append(into, rdb_take_string(r));
    if (buffer_failed(into))
        rdb_fail(r, -ENOMEM, nullptr);
    return buffer_bytes(into);
}

/* --- records ------------------------------------------------------------------------------- */

void rdb_emit(struct rdb_reader *r, enum record_kind kind, struct bytes part, struct bytes value)
{
    struct record rec = {
        .kind = (uint8_t)kind, .part = part, .value = value, .expires_ms = r->deadline_ms};
    size_t position =
        record_kinds[kind].is_element && !type_of_kind(rec.kind)->has_names ? POSITION_BYTES : 0;
    if (r->error != 0)
        return;
    if (part.size > RECORD_PART_BYTES_MAX ||
        record_part_bytes(&rec) + position + value.size > RECORD_VALUE_BYTES_MAX) {
        r->lacks = "a member or field name of more than 8 MiB, or a value of more than 512 MiB";
        r->too_large = true;
        return;
    }
    r->records++;
    rdb_fail(r, r->sink.take(r->sink.context, &rec), nullptr);
}
