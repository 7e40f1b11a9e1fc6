/* A cell: a part of a key, as it is in a page.
 *
 *     +-------+--------+-----------+------------+-------+---------+------+-------+
 *     | flags | origin | name size | value size | stamp | (since) | name | value |
 *     +-------+--------+-----------+------------+-------+---------+------+-------+
 *         1      1 (4)     1 (4)       1 (4)        8        8
 *
 * Sizes in brackets: with CELL_WIDE. The upper half of the flags is the kind (enum record_kind).
 *
 * With CELL_COUNTED, the part has a counter: its value is a tally (tally.h). Such a part may have no record
 * of its own, but only shares. Then its stamp is 0, and the cell leaves it out (CELL_NO_STAMP). */
#ifndef KV_DATA_CELL_H
#define KV_DATA_CELL_H

#include "kv/data/position.h"
#include "kv/data/record.h"
#include "kv/data/stamp.h"
#include "tally.h"

enum cell_flag {
    CELL_WIDE = 1, /* the origin and the sizes have 4 bytes */
    CELL_SINCE = 2, /* otherwise it is the stamp */
    CELL_COUNTED = 4,
    CELL_NO_STAMP = 8 /* only with CELL_COUNTED, and never with CELL_SINCE */
};
#define CELL_KIND_SHIFT 4

/* The place of a part among the others of its key: first that of its kind, then the hash of its name. Items and ranks
 * are in the order of their names, which have at least 8 bytes. */
#define PART_ORDER_BITS 60u

static inline uint64_t part_order_of(uint8_t kind, uint64_t place)
{
    return (uint64_t)record_kinds[kind].place << PART_ORDER_BITS | place >> (64 - PART_ORDER_BITS);
}

/* Returns the first order after all parts of a kind. */
static inline uint64_t part_order_after(uint8_t kind)
{
    return part_order_of(kind, 0) + (UINT64_C(1) << PART_ORDER_BITS);
}

static inline uint64_t part_order(uint8_t kind, struct bytes name)
{
    return part_order_of(kind, record_kinds[kind].name_order ? __builtin_bswap64(get_u64(name.data))
                                                             : hash_key(name));
}

struct cell {
    struct bytes name, value; /* borrowed */
    uint64_t stamp, since; /* equal if the part's life began with this record */
    uint32_t origin; /* index */
    uint8_t kind;
    bool counted;
};

static inline unsigned cell_flags(const struct cell *c)
{
    unsigned counted = !c->counted     ? 0
                       : c->stamp != 0 ? CELL_COUNTED
                                       : CELL_COUNTED | CELL_NO_STAMP;
    return (unsigned)c->kind << CELL_KIND_SHIFT | counted |
           (c->since != c->stamp ? CELL_SINCE : 0) |
           ((c->name.size | c->value.size | c->origin) > UINT8_MAX ? CELL_WIDE : 0);
}

/* Returns the size of all that comes before the name. */
static inline size_t cell_head(unsigned flags)
{
    static const uint8_t heads[] = {12, 21, 20, 29, 12, 21, 20, 29, 0, 0, 0, 0, 4, 13, 0, 0};
    return heads[flags % sizeof heads];
}

static inline size_t cell_stamp_at(unsigned flags)
{
    return (flags & CELL_WIDE) != 0 ? 13 : 4;
}

static inline size_t cell_bytes(const struct cell *c)
{
    return cell_head(cell_flags(c)) + c->name.size + c->value.size;
}

/* Returns the size of the cell at this place. */
static inline size_t cell_size(const uint8_t *at)
{
    size_t head = cell_head(at[0]);
    return (at[0] & CELL_WIDE) != 0 ? head + get_u32(at + 5) + get_u32(at + 9)
                                    : head + at[2] + at[3];
}

static inline struct bytes cell_name(struct bytes cell)
{
    const uint8_t *at = cell.data;
    return bytes_of(at + cell_head(at[0]), (at[0] & CELL_WIDE) != 0 ? get_u32(at + 5) : at[2]);
}

/* The name of an item that was pushed follows from its stamp and origin. Instead of it, the cell has a byte for each
 * enum position_end. */
static inline bool cell_is_pushed(struct bytes cell, struct bytes name)
{
    return name.size < POSITION_BYTES && cell.data[0] >> CELL_KIND_SHIFT == RECORD_ITEM;
}

static inline uint64_t cell_order(struct bytes cell)
{
    uint8_t kind = cell.data[0] >> CELL_KIND_SHIFT;
    struct bytes name = cell_name(cell);
    if (cell_is_pushed(cell, name))
        return part_order_of(kind,
                             position_number((enum position_end)name.size,
                                             get_u64(cell.data + cell_stamp_at(cell.data[0]))));
    return part_order(kind, name);
}

static inline void cell_read(struct bytes from, struct cell *c)
{
    const uint8_t *at = from.data;
    bool wide = (at[0] & CELL_WIDE) != 0;
    c->name = cell_name(from);
    c->value = bytes_after(from, (size_t)(c->name.data - at) + c->name.size);
    c->stamp = (at[0] & CELL_NO_STAMP) != 0 ? 0 : get_u64(at + cell_stamp_at(at[0]));
    c->since = (at[0] & CELL_SINCE) != 0 ? get_u64(at + cell_stamp_at(at[0]) + 8) : c->stamp;
    c->origin = wide ? get_u32(at + 1) : at[1];
    c->kind = at[0] >> CELL_KIND_SHIFT;
    c->counted = (at[0] & CELL_COUNTED) != 0;
}

/* Writes cell_bytes(c) bytes. Name and value may be those of the cell that is there, if the new cell is not
 * larger. */
static inline void cell_write(const struct cell *c, uint8_t *at)
{
    unsigned flags = cell_flags(c);
    bool wide = (flags & CELL_WIDE) != 0;
    uint8_t *name = at + cell_head(flags);
    bytes_copy(c->name, name);
    bytes_copy(c->value, name + c->name.size);
    at[0] = (uint8_t)flags;
    if (wide) {
        put_u32(at + 1, c->origin);
        put_u32(at + 5, (uint32_t)c->name.size);
        put_u32(at + 9, (uint32_t)c->value.size);
    } else {
        at[1] = (uint8_t)c->origin;
        at[2] = (uint8_t)c->name.size;
        at[3] = (uint8_t)c->value.size;
    }
    if ((flags & CELL_NO_STAMP) == 0)
        put_u64(at + cell_stamp_at(flags), c->stamp);
    if ((flags & CELL_SINCE) != 0)
        put_u64(at + cell_stamp_at(flags) + 8, c->since);
}

/* Returns the whole name. It may be written to `made`. origins: by index. */
struct bytes cell_full_name(struct bytes cell, const uint64_t *origins,
                            uint8_t made[POSITION_BYTES]);

/* Leaves out the name of an item if it follows from the rest. */
void cell_shorten_name(struct cell *c, const uint64_t *origins);

/* Returns what clients see of the part. */
static inline struct bytes cell_shown(const struct cell *c)
{
    return c->counted ? tally_shown(c->value) : c->value;
}

/* Sums over the cells of a tree or a node. */
struct sum {
    uint64_t count, bytes;
    uint64_t digest; /* sum over their records */
    uint64_t newest,
        oldest; /* bounds for the stamps, and for `since`. Removing cells leaves them */
};
#define SUM_EMPTY ((struct sum){.oldest = UINT64_MAX})

static inline void sum_add(struct sum *to, const struct sum *s)
{
    to->count += s->count;
    to->bytes += s->bytes;
    to->digest += s->digest;
    to->newest = to->newest > s->newest ? to->newest : s->newest;
    to->oldest = to->oldest < s->oldest ? to->oldest : s->oldest;
}

static inline void sum_subtract(struct sum *from, const struct sum *s)
{
    from->count -= s->count;
    from->bytes -= s->bytes;
    from->digest -= s->digest;
}

/* order: of the cell. origins: by index. */
struct sum cell_sum_at(struct bytes cell, uint64_t order, const uint64_t *origins);

static inline struct sum cell_sum(struct bytes cell, const uint64_t *origins)
{
    return cell_sum_at(cell, cell_order(cell), origins);
}

/* Returns true if the part's own record, or one of its shares, began at `since` or later. */
bool cell_outlives(const struct cell *c, uint64_t since);

/* Removes what began before `since` from a cell, in place. Returns its new size; 0 = nothing is left. */
size_t cell_trim(uint8_t *at, size_t size, uint64_t since);

/* Moves stamps of a cell, and sets the origin of what was moved, if there is room for it. Returns how many
 * records were moved. */
uint64_t cell_shift(uint8_t *at, size_t size, const struct stamp_shift *shift, uint32_t origin);

#endif
