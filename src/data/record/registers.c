/* Checks, reads and changes the registers of a HyperLogLog, and puts its string together from them. */
#include "kv/data/registers.h"

#define PAIR_BYTES 2u
static_assert(REGISTERS_PER_PAGE - 1 <= UINT8_MAX && REGISTERS_PAGES - 1 <= UINT8_MAX,
              "an index and the number of a page each take one byte");

struct bytes registers_name(unsigned page, uint64_t share, uint8_t at[REGISTERS_NAME_BYTES])
{
    at[0] = (uint8_t)page;
    put_u64(at + 1, share);
    return bytes_of(at, REGISTERS_NAME_BYTES);
}

/* Returns the offset of the first pair whose index is not smaller, or the size. */
static size_t find_pair(struct bytes pairs, unsigned index)
{
    size_t at = 0;
    while (at < pairs.size && pairs.data[at] < index)
        at += PAIR_BYTES;
    return at;
}

uint8_t registers_get(struct bytes value, unsigned index)
{
    if (value.size == REGISTERS_DENSE_BYTES)
        return hll_dense_get(value.data, index);
    size_t at = find_pair(value, index);
    return at < value.size && value.data[at] == index ? value.data[at + 1] : 0;
}

/* Returns false if the pairs would take as much room as all registers. */
static bool set_pair(struct registers *r, unsigned index, uint8_t value)
{
    size_t at = find_pair(bytes_of(r->bytes, r->size), index);
    if (at == r->size || r->bytes[at] != index) {
        if (r->size + PAIR_BYTES >= REGISTERS_DENSE_BYTES)
            return false;
        memmove(r->bytes + at + PAIR_BYTES, r->bytes + at, r->size - at);
        r->size += PAIR_BYTES;
    }
    r->bytes[at] = (uint8_t)index;
    r->bytes[at + 1] = value;
    return true;
}

void registers_set(struct registers *r, unsigned index, uint8_t value)
{
    if (r->size < REGISTERS_DENSE_BYTES) {
        if (set_pair(r, index, value))
            return;
        struct registers pairs = *r;
        *r = (struct registers){.size = REGISTERS_DENSE_BYTES};
        for (size_t at = 0; at < pairs.size; at += PAIR_BYTES)
            hll_dense_set(r->bytes, pairs.bytes[at], pairs.bytes[at + 1]);
    }
    hll_dense_set(r->bytes, index, value);
}

void registers_read(struct bytes value, uint8_t page[REGISTERS_PER_PAGE])
{
    if (value.size == REGISTERS_DENSE_BYTES) {
        hll_dense_read(value.data, page, REGISTERS_PER_PAGE);
        return;
    }
    for (size_t at = 0; at < value.size; at += PAIR_BYTES)
        page[value.data[at]] = hll_greater(page[value.data[at]], value.data[at + 1]);
}

void registers_write(struct registers *r, const uint8_t page[REGISTERS_PER_PAGE])
{
    unsigned count = 0;
    for (unsigned i = 0; i < REGISTERS_PER_PAGE; i++)
        count += page[i] != 0;
    if (count * PAIR_BYTES >= REGISTERS_DENSE_BYTES) {
        r->size = REGISTERS_DENSE_BYTES;
        hll_dense_write(r->bytes, page, REGISTERS_PER_PAGE);
        return;
    }
    r->size = (size_t)count * PAIR_BYTES;
    for (size_t i = 0, at = 0; at < r->size; i++) {
        r->bytes[at] = (uint8_t)i;
        r->bytes[at + 1] = page[i];
        at += page[i] != 0 ? PAIR_BYTES : 0;
    }
}

bool registers_are_valid(struct bytes name, const struct bytes *value)
{
    if (name.size != REGISTERS_NAME_BYTES || registers_page(name) >= REGISTERS_PAGES)
        return false;
    if (value == nullptr || value->size == REGISTERS_DENSE_BYTES)
        return true;
    if (value->size > REGISTERS_DENSE_BYTES || value->size % PAIR_BYTES != 0)
        return false;
    for (size_t at = 0; at < value->size; at += PAIR_BYTES)
        if (value->data[at + 1] == 0 || value->data[at + 1] > HLL_REGISTER_MAX ||
            (at > 0 && value->data[at] <= value->data[at - PAIR_BYTES]))
            return false;
    return true;
}

void registers_apply(struct buffer *string, struct bytes name, struct bytes value)
{
    uint8_t page[REGISTERS_PER_PAGE] = {};
    registers_read(value, page);
    hll_string_raise(string, registers_page(name) * REGISTERS_PER_PAGE, page, REGISTERS_PER_PAGE);
}
