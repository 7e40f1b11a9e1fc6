/* Packs the entries of streams into smaller cells. Their ids mostly follow from their stamps, and their fields mostly have
 * the same names. A packed cell has a name of less than XID_BYTES:
 *
 *     +--------------+------------+---------------+------------------+----------+
 *     | names offset | names size | distance size | distance, signed | sequence |
 *     +--------------+------------+---------------+------------------+----------+
 *         16 bits       12 bits        4 bits        1 to 8 bytes      the rest      little-endian
 *
 * The distance is that of the id's milliseconds from those of the stamp. If the names size is not 0, the cell has only the
 * values of the entry, and the names of its fields are in struct xnames. Each name and value begins with its size, as in
 * xstream.h. */
#ifndef KV_DATA_XCELL_H
#define KV_DATA_XCELL_H

#include "kv/data/stamp.h"
#include "kv/data/xstream.h"

#define XCELL_AT_DISTANCE 4u
#define XCELL_SIZE_BITS   12u
#define XCELL_BYTES_MAX   (XID_BYTES + XENTRY_SHARED_BYTES)
static_assert(XENTRY_SHARED_BYTES < 1u << XCELL_SIZE_BITS, "drawn above");

#define XNAMES_BYTES 32768u
#define XNAMES_SLOTS 2048u
#define XNAMES_SEEN  256u

/* The lists of field names that entries share. No list is removed, because pages are freed without reading their cells.
 * So a list is added only when it comes again. If there is no room, entries keep their own names. Begins as zeros. */
struct xnames {
    uint32_t count, used; /* lists, and their bytes */
    uint32_t slots[XNAMES_SLOTS]; /* by hash: offset and size of a list, as in a cell; 0 = free */
    uint32_t seen[XNAMES_SEEN]; /* hashes of lists that have come once */
    uint8_t lists[XNAMES_BYTES];
};
static_assert(XNAMES_BYTES <= 1u << 16, "drawn above");

/* Packs the id and the value of an entry into `to`, and lets them point there. What cannot be packed stays as it is. */
void xcell_pack(struct xnames *names, uint64_t stamp, struct bytes *name, struct bytes *value,
                uint8_t to[XCELL_BYTES_MAX]);

/* The functions below take the name of a packed cell. */

/* Returns how many bytes the whole value has more than that of the cell. */
static inline size_t xcell_names_bytes(struct bytes name)
{
    return get_u16(name.data + 2) % (1u << XCELL_SIZE_BITS);
}

/* Reads the words that end with the numbers. They can begin in the head of the cell, so the name must follow it. */
static inline struct xid xcell_id(struct bytes name, uint64_t stamp)
{
    size_t size = get_u16(name.data + 2) >> XCELL_SIZE_BITS, end = XCELL_AT_DISTANCE + size;
    int64_t distance = (int64_t)get_u64(name.data + end - 8) >> (64 - 8 * size);
    return (struct xid){stamp_wall_ms(stamp) + (uint64_t)distance,
                        get_u64(name.data + name.size - 8) >> (64 - 8 * (name.size - end))};
}

/* Returns the whole value. It may be written to `made`. */
struct bytes xcell_value(const struct xnames *names, struct bytes name, struct bytes value,
                         uint8_t made[XENTRY_SHARED_BYTES]);

#endif
