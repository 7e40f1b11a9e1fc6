/* The strings in which Redis keeps the elements of small collections. Numbers are little-endian.
 *
 *     listpack   size (4), count (2), elements, 0xFF. After each element comes its size, in 1 to 5 bytes
 *     ziplist    size (4), offset of the last element (4), count (2), elements, 0xFF. Before each element comes the
 *                size of the previous one: 1 byte, or 0xFE and 4 bytes
 *     intset     width (4), count (4), signed numbers of that width
 *
 * The first byte of an element says whether it is a text or a number, and how long. What serves only to walk
 * backwards is skipped. */
#include "read_internal.h"

#define END_MARK 0xFFu

static struct bytes cut(struct rdb_packed *p, uint64_t size)
{
    if (size > p->rest.size) {
        rdb_malformed(p->reader);
        size = 0;
    }
    struct bytes front = bytes_of(p->rest.data, (size_t)size);
    p->rest = bytes_after(p->rest, front.size);
    return front;
}

static uint64_t cut_fixed(struct rdb_packed *p, size_t size)
{
    return rdb_little_endian(cut(p, size));
}

static struct bytes cut_number(struct rdb_packed *p, size_t size, struct rdb_element *e)
{
    return rdb_print(rdb_signed(cut_fixed(p, size), 8 * size), e->digits);
}

struct rdb_packed rdb_take_packed(struct rdb_reader *r, enum rdb_packing packing)
{
    struct bytes all = rdb_take_string_of_elements(r);
    struct rdb_packed p = {.reader = r, .packing = packing, .rest = all};
    uint64_t first = cut_fixed(&p, 4);
    if (packing == RDB_INTSET) {
        uint64_t count = cut_fixed(&p, 4);
        p.width = (size_t)first;
        if ((first != 2 && first != 4 && first != 8) || count * first != p.rest.size)
            rdb_malformed(r);
        return p;
    }
    cut(&p, packing == RDB_ZIPLIST ? 6 : 2);
    if (first != all.size || p.rest.size == 0 || p.rest.data[p.rest.size - 1] != END_MARK)
        rdb_malformed(r);
    else
        p.rest.size--;
    return p;
}

static struct bytes listpack_content(struct rdb_packed *p, struct rdb_element *e)
{
    static const uint8_t widths[] = {2, 3, 4, 8};
    uint64_t first = cut_fixed(p, 1);
    if (first < 0x80)
        return rdb_print((int64_t)first, e->digits);
    if (first < 0xC0)
        return cut(p, first & 0x3F);
    if (first < 0xE0)
        return rdb_print(rdb_signed((first & 0x1F) << 8 | cut_fixed(p, 1), 13), e->digits);
    if (first < 0xF0)
        return cut(p, (first & 0x0F) << 8 | cut_fixed(p, 1));
    if (first == 0xF0)
        return cut(p, cut_fixed(p, 4));
    if (first <= 0xF4)
        return cut_number(p, widths[first - 0xF1], e);
    rdb_malformed(p->reader);
    return bytes_of(nullptr, 0);
}

static struct bytes listpack_next(struct rdb_packed *p, struct rdb_element *e)
{
    size_t before = p->rest.size;
    struct bytes text = listpack_content(p, e);
    size_t size = before - p->rest.size;
    size_t size_bytes = 1;
    while (size >> (7 * size_bytes) != 0)
        size_bytes++;
    /* If the size fills all bits of its bytes, such as 16383, older servers write a zero before them. */
    bool full = size + 1 == (size_t)1 << (7 * size_bytes);
    cut(p, size_bytes + (full && p->rest.size > 0 && p->rest.data[0] == 0));
    return text;
}

static struct bytes ziplist_next(struct rdb_packed *p, struct rdb_element *e)
{
    if (cut_fixed(p, 1) == 0xFE)
        cut(p, 4);
    uint64_t first = cut_fixed(p, 1);
    if (first < 0x40)
        return cut(p, first);
    if (first < 0x80)
        return cut(p, (first & 0x3F) << 8 | cut_fixed(p, 1));
    if (first >= 0xF1 && first <= 0xFD)
        return rdb_print((int64_t)first - 0xF1, e->digits);
    switch (first) {
    case 0x80:
        return cut(p, rdb_big_endian(cut(p, 4)));
    case 0xFE:
        return cut_number(p, 1, e);
    case 0xC0:
        return cut_number(p, 2, e);
    case 0xF0:
        return cut_number(p, 3, e);
    case 0xD0:
        return cut_number(p, 4, e);
    case 0xE0:
        return cut_number(p, 8, e);
    default:
        rdb_malformed(p->reader);
        return bytes_of(nullptr, 0);
    }
}

bool rdb_packed_has_more(const struct rdb_packed *p)
{
    return p->rest.size > 0 && p->reader->error == 0;
}

struct bytes rdb_packed_next(struct rdb_packed *p, struct rdb_element *e)
{
    if (p->reader->error != 0)
        e->text = bytes_of(nullptr, 0);
    else if (p->packing == RDB_INTSET)
        e->text = cut_number(p, p->width, e);
    else
        e->text = p->packing == RDB_LISTPACK ? listpack_next(p, e) : ziplist_next(p, e);
    return e->text;
}

int64_t rdb_packed_number(struct rdb_packed *p)
{
    struct rdb_element e;
    int64_t number = 0;
    struct bytes text = rdb_packed_next(p, &e);
    if (text.size > RDB_NUMBER_BYTES || !bytes_parse_i64(text, &number))
        rdb_malformed(p->reader);
    return number;
}
