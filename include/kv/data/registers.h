/* Registers: the parts of a HyperLogLog.
 *
 * The key's own record keeps the string as it was last set, if it was: hll_string.h. The registers are divided into
 * pages, and each node writes its own share of a page. A share has only the registers that its node has raised. Clients
 * see the maximum of each register in the string and in all shares. So nodes can add at the same time.
 *
 *     name   1 byte: the number of the page; 8 bytes, little-endian: the share, see replica.h
 *     value  REGISTERS_DENSE_BYTES: 6 bits for each register, as in a dense string
 *            fewer: 2 bytes for each register that is not 0: its index in the page, and its value, 1 … 63. The
 *            indexes ascend. An empty value keeps a HyperLogLog without elements alive */
#ifndef KV_DATA_REGISTERS_H
#define KV_DATA_REGISTERS_H

#include "kv/data/hll_string.h"

#define REGISTERS_PER_PAGE    256u
#define REGISTERS_PAGES       (HLL_REGISTERS / REGISTERS_PER_PAGE)
#define REGISTERS_NAME_BYTES  9u
#define REGISTERS_DENSE_BYTES (REGISTERS_PER_PAGE * HLL_REGISTER_BITS / 8)

/* A value that is being changed. */
struct registers {
    size_t size;
    uint8_t bytes[REGISTERS_DENSE_BYTES];
};

/* Returns what it has written. With share 0, the name comes before all names of the page. */
struct bytes registers_name(unsigned page, uint64_t share, uint8_t at[REGISTERS_NAME_BYTES]);

/* The functions below take valid names and values. index: within the page. */
static inline unsigned registers_page(struct bytes name)
{
    return name.data[0];
}

uint8_t registers_get(struct bytes value, unsigned index);

/* value: 1 … HLL_REGISTER_MAX. */
void registers_set(struct registers *r, unsigned index, uint8_t value);

/* Raises each register of the page to that of the value. */
void registers_read(struct bytes value, uint8_t page[REGISTERS_PER_PAGE]);

/* Replaces the value by one with the registers of the page. */
void registers_write(struct registers *r, const uint8_t page[REGISTERS_PER_PAGE]);

/* For the table of kinds. If the string is no HyperLogLog, registers_apply() replaces it: a SET on one node has met a
 * newer PFADD on another node. */
bool registers_are_valid(struct bytes name, const struct bytes *value);
void registers_apply(struct buffer *string, struct bytes name, struct bytes value);

#endif
