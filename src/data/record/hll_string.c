/* Checks, reads and changes a HyperLogLog in the format of Redis. */
#include "kv/data/hll_string.h"

#define HLL_MAGIC        "HYLL"
#define HLL_AT_ENCODING  4u
#define HLL_AT_COUNT     8u
#define HLL_HEADER_BYTES 16u
#define HLL_DENSE_BYTES  (HLL_HEADER_BYTES + HLL_REGISTERS * HLL_REGISTER_BITS / 8)
#define HLL_OUT_OF_DATE  (UINT64_C(1) << 63)
static_assert(HLL_DENSE_BYTES == 12304, "the size in Redis");

enum hll_encoding { HLL_DENSE, HLL_SPARSE };

#define SPARSE_BYTES_MAX  3000u /* the default of hll-sparse-max-bytes in Redis */
#define SPARSE_VALUE_MAX  32u
#define SPARSE_VALUES     0x80u
#define SPARSE_VALUES_MAX 4u
#define SPARSE_LONG_ZEROS 0x40u
#define SPARSE_ZEROS_MAX  64u /* in one byte */

/* --- dense ----------------------------------------------------------------------------------- */

/* Three bytes hold four registers. */
static uint32_t four_registers(const uint8_t *at)
{
    return (uint32_t)at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16;
}

uint8_t hll_dense_get(const uint8_t *dense, unsigned index)
{
    uint32_t four = four_registers(dense + (size_t)index / 4 * 3);
    return (uint8_t)(four >> (index % 4 * HLL_REGISTER_BITS) & HLL_REGISTER_MAX);
}

void hll_dense_set(uint8_t *dense, unsigned index, uint8_t value)
{
    uint8_t *at = dense + (size_t)index / 4 * 3;
    unsigned shift = index % 4 * HLL_REGISTER_BITS;
    uint32_t four = (four_registers(at) & ~(HLL_REGISTER_MAX << shift)) | (uint32_t)value << shift;
    put_u16(at, (uint16_t)four);
    at[2] = (uint8_t)(four >> 16);
}

/* Two words, or their 16 bytes. The compiler keeps them in a vector register if the processor has one. */
typedef uint64_t hll_words [[gnu::vector_size(16)]];
typedef uint8_t hll_bytes [[gnu::vector_size(16)]];

/* Gives each of the eight registers in the lowest 48 bits of a word its own byte: halves, then quarters, then eighths. */
static inline hll_bytes spread(hll_words w)
{
    w = (w & 0xffffff) | (w << 8 & 0x00ffffff00000000);
    w = (w & 0x00000fff00000fff) | (w << 4 & 0x0fff00000fff0000);
    return (hll_bytes)((w & 0x003f003f003f003f) | (w << 2 & 0x3f003f003f003f00));
}

void hll_dense_read(const uint8_t *dense, uint8_t *registers, unsigned count)
{
    for (uint8_t *at = registers; at < registers + count; at += 16, dense += 12) {
        hll_bytes values = spread((hll_words){get_u64(dense), get_u64(dense + 4) >> 16});
        for (unsigned i = 0; i < 16; i++)
            at[i] = hll_greater(at[i], values[i]);
    }
}

void hll_dense_write(uint8_t *dense, const uint8_t *registers, unsigned count)
{
    for (const uint8_t *at = registers; at < registers + count; at += 8, dense += 6) {
        uint64_t w = get_u64(at); /* the reverse of spread() */
        w = (w & 0x003f003f003f003f) | (w >> 2 & 0x0fc00fc00fc00fc0);
        w = (w & 0x00000fff00000fff) | (w >> 4 & 0x00fff00000fff000);
        w = (w & 0xffffff) | (w >> 8 & 0xffffff000000);
        memcpy(dense, &w, 6);
    }
}

/* --- sparse ---------------------------------------------------------------------------------- */

/* A walk over the runs of a sparse string. */
struct hll_run {
    struct bytes rest;
    unsigned first, end; /* the registers of this run */
    uint8_t value;
};

static struct hll_run runs_of(struct bytes string)
{
    return (struct hll_run){.rest = bytes_after(string, HLL_HEADER_BYTES)};
}

/* False at the end, or at a run that is cut off or goes past the last register. Such a run stays in `rest`. */
static inline bool next_run(struct hll_run *run)
{
    if (run->rest.size == 0)
        return false;
    unsigned code = run->rest.data[0], length = code % SPARSE_ZEROS_MAX + 1, size = 1;
    run->value = 0;
    if (code >= SPARSE_VALUES) {
        run->value = (uint8_t)((code - SPARSE_VALUES) / SPARSE_VALUES_MAX + 1);
        length = code % SPARSE_VALUES_MAX + 1;
    } else if (code >= SPARSE_LONG_ZEROS) {
        if (run->rest.size < ++size)
            return false;
        length = ((code - SPARSE_LONG_ZEROS) << 8 | run->rest.data[1]) + 1;
    }
    if (length > HLL_REGISTERS - run->end)
        return false;
    run->first = run->end;
    run->end += length;
    run->rest = bytes_after(run->rest, size);
    return true;
}

/* Writes runs, and joins those with the same value. */
struct run_writer {
    uint8_t bytes[SPARSE_BYTES_MAX - HLL_HEADER_BYTES];
    size_t size;
    bool needs_dense;
    uint8_t value; /* of the run that is not written yet */
    unsigned length;
};

static void write_code(struct run_writer *w, unsigned code)
{
    if (w->size < sizeof w->bytes)
        w->bytes[w->size++] = (uint8_t)code;
    else
        w->needs_dense = true;
}

static void finish_run(struct run_writer *w)
{
    w->needs_dense |= w->value > SPARSE_VALUE_MAX;
    while (w->value != 0 && w->length > 0) {
        unsigned length = w->length < SPARSE_VALUES_MAX ? w->length : SPARSE_VALUES_MAX;
        write_code(w, SPARSE_VALUES + (w->value - 1u) * SPARSE_VALUES_MAX + length - 1);
        w->length -= length;
    }
    if (w->length > SPARSE_ZEROS_MAX)
        write_code(w, SPARSE_LONG_ZEROS + ((w->length - 1) >> 8));
    if (w->length > 0)
        write_code(w, w->length - 1);
    w->length = 0;
}

static void write_run(struct run_writer *w, uint8_t value, unsigned length)
{
    if (value != w->value)
        finish_run(w);
    w->value = value;
    w->length += length;
}

/* --- reading --------------------------------------------------------------------------------- */

static bool hll_is_dense(struct bytes string)
{
    return string.data[HLL_AT_ENCODING] == HLL_DENSE;
}

bool hll_string_has_header(struct bytes string)
{
    return string.size >= HLL_HEADER_BYTES &&
           memcmp(string.data, HLL_MAGIC, HLL_AT_ENCODING) == 0 &&
           (hll_is_dense(string) ? string.size == HLL_DENSE_BYTES
                                 : string.data[HLL_AT_ENCODING] == HLL_SPARSE);
}

bool hll_string_is_valid(struct bytes string)
{
    if (!hll_string_has_header(string))
        return false;
    if (hll_is_dense(string))
        return true;
    struct hll_run run = runs_of(string);
    while (next_run(&run))
        continue;
    return run.end == HLL_REGISTERS && run.rest.size == 0;
}

bool hll_string_count(struct bytes string, uint64_t *count)
{
    *count = get_u64(string.data + HLL_AT_COUNT);
    return (*count & HLL_OUT_OF_DATE) == 0;
}

uint8_t hll_string_get(struct bytes string, unsigned index)
{
    if (hll_is_dense(string))
        return hll_dense_get(string.data + HLL_HEADER_BYTES, index);
    struct hll_run run = runs_of(string);
    while (next_run(&run) && run.end <= index)
        continue;
    return run.value;
}

void hll_string_read(struct bytes string, uint8_t registers[HLL_REGISTERS])
{
    if (hll_is_dense(string)) {
        hll_dense_read(string.data + HLL_HEADER_BYTES, registers, HLL_REGISTERS);
        return;
    }
    for (struct hll_run run = runs_of(string); next_run(&run);)
        for (unsigned i = run.first; run.value != 0 && i < run.end; i++)
            registers[i] = hll_greater(registers[i], run.value);
}

/* --- changing -------------------------------------------------------------------------------- */

/* Replaces the string by a header and `body`. */
static void hll_replace(struct buffer *string, enum hll_encoding encoding, struct bytes body)
{
    uint8_t header[HLL_HEADER_BYTES] = HLL_MAGIC;
    header[HLL_AT_ENCODING] = (uint8_t)encoding;
    put_u64(header + HLL_AT_COUNT, HLL_OUT_OF_DATE);
    buffer_truncate(string, 0);
    buffer_append(string, bytes_of(header, sizeof header));
    buffer_append(string, body);
}

/* Returns false, with the string unchanged, if the result must be dense. */
static bool raise_sparse(struct buffer *string, unsigned first, const uint8_t *values,
                         unsigned count)
{
    struct run_writer w = {};
    for (struct hll_run run = runs_of(buffer_bytes(string)); next_run(&run);) {
        unsigned i = run.first;
        if (i < first) {
            i = run.end < first ? run.end : first;
            write_run(&w, run.value, i - run.first);
        }
        for (; i < run.end && i < first + count; i++)
            write_run(&w, hll_greater(run.value, values[i - first]), 1);
        if (i < run.end)
            write_run(&w, run.value, run.end - i);
    }
    finish_run(&w);
    if (!w.needs_dense)
        hll_replace(string, HLL_SPARSE, bytes_of(w.bytes, w.size));
    return !w.needs_dense;
}

static void make_dense(struct buffer *string)
{
    uint8_t dense[HLL_DENSE_BYTES - HLL_HEADER_BYTES] = {};
    for (struct hll_run run = runs_of(buffer_bytes(string)); next_run(&run);)
        for (unsigned i = run.first; run.value != 0 && i < run.end; i++)
            hll_dense_set(dense, i, run.value);
    hll_replace(string, HLL_DENSE, bytes_of(dense, sizeof dense));
}

void hll_string_raise(struct buffer *string, unsigned first, const uint8_t *values, unsigned count)
{
    static const uint8_t ALL_ZEROS[] = {0x7f, 0xff};
    if (!hll_string_is_valid(buffer_bytes(string)))
        hll_replace(string, HLL_SPARSE, bytes_of(ALL_ZEROS, sizeof ALL_ZEROS));
    if (buffer_failed(string))
        return;
    if (!hll_is_dense(buffer_bytes(string))) {
        if (raise_sparse(string, first, values, count))
            return;
        make_dense(string);
        if (buffer_failed(string))
            return;
    }
    uint8_t *header = string->data + string->start, *dense = header + HLL_HEADER_BYTES;
    put_u64(header + HLL_AT_COUNT, HLL_OUT_OF_DATE);
    for (unsigned i = 0; i < count; i++)
        if (values[i] > hll_dense_get(dense, first + i))
            hll_dense_set(dense, first + i, values[i]);
}
