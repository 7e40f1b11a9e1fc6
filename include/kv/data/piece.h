/* Pieces: the parts of a string that commands have changed in place, such as a bitmap.
 *
 * The key's own record keeps the string as it was last set, if it was. A piece replaces PIECE_BYTES of it, or makes it
 * longer. Bytes that neither has are 0. The newest write of each piece wins, within two rules for `since`. Each of them
 * prevents a gap in an appended text, which clients would read as zeros:
 *
 *   - A piece has the `since` with which its string began. So a delete that ends the beginning of the string also ends
 *     the pieces that are still on their way.
 *   - A full piece has the next number, which is odd. So it wins against a shorter piece that another node writes
 *     meanwhile. Stamps are even, so no delete falls between the two numbers.
 *
 *     name   8 bytes, big-endian: the offset of its first byte, a multiple of PIECE_BYTES
 *     value  1 … PIECE_BYTES bytes */
#ifndef KV_DATA_PIECE_H
#define KV_DATA_PIECE_H

#include "kv/base/buffer.h"

#define PIECE_BYTES      256u
#define PIECE_NAME_BYTES 8u

/* A string up to this size is written as a whole, unless another node can change it at the same time. */
#define PIECE_SHORT_STRING_BYTES 1024u

static inline uint64_t piece_offset(struct bytes name)
{
    return __builtin_bswap64(get_u64(name.data));
}

/* Writes the name of the piece that has the byte at `offset`, and returns it. */
static inline struct bytes piece_name(uint64_t offset, uint8_t name[PIECE_NAME_BYTES])
{
    put_u64(name, __builtin_bswap64(offset - offset % PIECE_BYTES));
    return bytes_of(name, PIECE_NAME_BYTES);
}

/* For the table of kinds. */
bool piece_is_valid(struct bytes name, const struct bytes *value);
void piece_apply(struct buffer *string, struct bytes name, struct bytes value);

#endif
