/* The elements of which Redis' format consists. */
#ifndef KV_RDB_WRITE_BASICS_H
#define KV_RDB_WRITE_BASICS_H

#include "kv/base/buffer.h"

static inline void rdb_put_byte(struct buffer *out, uint64_t low_bits)
{
    uint8_t byte = (uint8_t)low_bits;
    buffer_append(out, bytes_of(&byte, 1));
}

/* Appends the low `size` bytes of a number, little-endian. */
static inline void rdb_put_fixed(struct buffer *out, uint64_t number, size_t size)
{
    uint8_t bytes[8];
    put_u64(bytes, number);
    buffer_append(out, bytes_of(bytes, size));
}

/* Big-endian: 00 and 6 bits, 01 and 14 bits, 0x80 and 4 bytes, or 0x81 and 8 bytes. */
static inline void rdb_put_length(struct buffer *out, uint64_t length)
{
    if (length < 1u << 6) {
        rdb_put_byte(out, length);
    } else if (length < 1u << 14) {
        rdb_put_byte(out, 0x40 | length >> 8);
        rdb_put_byte(out, length);
    } else if (length <= UINT32_MAX) {
        rdb_put_byte(out, 0x80);
        rdb_put_fixed(out, __builtin_bswap32((uint32_t)length), 4);
    } else {
        rdb_put_byte(out, 0x81);
        rdb_put_fixed(out, __builtin_bswap64(length), 8);
    }
}

static inline void rdb_put_string(struct buffer *out, struct bytes string)
{
    rdb_put_length(out, string.size);
    buffer_append(out, string);
}

/* The same, but with `compresses` as a number or in LZF, if that is shorter. string: not in `out`. */
void rdb_put_value(struct buffer *out, struct bytes string, bool compresses);

#endif
