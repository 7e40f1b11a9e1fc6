/* A HyperLogLog as a string, in the format of Redis. Clients read it with GET, and write it with SET.
 *
 *     offset  bytes
 *          0      4  "HYLL"
 *          4      1  0 = dense, 1 = sparse
 *          5      3  unused
 *          8      8  the count, little-endian. If its highest bit is set, it is out of date
 *         16         dense: 6 bits for each register, from the lowest bit of the first byte on
 *                    sparse: runs of equal registers, which must cover all registers
 *
 *     00nnnnnn           n + 1 registers are 0
 *     01nnnnnn nnnnnnnn  the same; the high bits come first
 *     1vvvvvnn           n + 1 registers are v + 1 */
#ifndef KV_DATA_HLL_STRING_H
#define KV_DATA_HLL_STRING_H

#include "kv/base/buffer.h"

#define HLL_INDEX_BITS    14u
#define HLL_REGISTERS     (1u << HLL_INDEX_BITS)
#define HLL_REGISTER_BITS 6u
#define HLL_REGISTER_MAX  63u

/* Returns true if the string begins like a HyperLogLog. A dense one must also have the right size. */
bool hll_string_has_header(struct bytes string);

/* Returns true if the rest is right, too. Takes any bytes. */
bool hll_string_is_valid(struct bytes string);

/* Reads the count from the header. False if it is out of date. string: has a header. */
bool hll_string_count(struct bytes string, uint64_t *count);

/* Returns one register. string: valid. */
uint8_t hll_string_get(struct bytes string, unsigned index);

/* Raises each of the registers to that of the string. string: valid. */
void hll_string_read(struct bytes string, uint8_t registers[HLL_REGISTERS]);

/* Raises `count` registers of the string, from `first` on, to these values. A string that is not valid counts as an
 * empty HyperLogLog. As in Redis, a sparse string becomes dense at 3,000 bytes. If out of memory, buffer_failed(string) is
 * true. */
void hll_string_raise(struct buffer *string, unsigned first, const uint8_t *values, unsigned count);

/* --- registers of 6 bits, as in a dense string ----------------------------------------------- */

uint8_t hll_dense_get(const uint8_t *dense, unsigned index);
void hll_dense_set(uint8_t *dense, unsigned index, uint8_t value);

/* Raises each of `count` registers to that in `dense`. count: a multiple of 16. */
void hll_dense_read(const uint8_t *dense, uint8_t *registers, unsigned count);

/* Sets the first `count` registers in `dense`. count: a multiple of 8. */
void hll_dense_write(uint8_t *dense, const uint8_t *registers, unsigned count);

static inline uint8_t hll_greater(uint8_t a, uint8_t b)
{
    return a > b ? a : b;
}

#endif
