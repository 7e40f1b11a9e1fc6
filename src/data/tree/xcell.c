/* Packing and unpacking the entries of streams. */
#include "xcell.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

/* Returns the bytes of the next name or value of a valid entry, with those of its size. */
[[gnu::noinline]] static size_t long_text_bytes(const uint8_t *at)
{
    struct bytes rest = bytes_of(at, XENTRY_SHARED_BYTES), text;
    xentry_next(&rest, &text);
    return XENTRY_SHARED_BYTES - rest.size;
}

/* Copies the next name or value with its size, and moves *from past it. Returns the end of the copy. */
static inline uint8_t *move_text(const uint8_t **from, uint8_t *to)
{
    size_t size = **from < XENTRY_SIZE_GOES_ON ? **from + 1u : long_text_bytes(*from);
    bytes_copy(bytes_of(*from, size), to);
    *from += size;
    return to + size;
}

/* Returns the slot's contents for a list of names, which it may add; 0 = the list is not shared. */
static uint32_t share_list(struct xnames *n, struct bytes list)
{
    uint64_t hash = hash_key(list);
    size_t i = hash % XNAMES_SLOTS;
    for (; n->slots[i] != 0; i = (i + 1) % XNAMES_SLOTS) {
        if (bytes_equal(list, bytes_of(n->lists + (uint16_t)n->slots[i], n->slots[i] >> 16)))
            return n->slots[i];
    }
    uint32_t *seen = &n->seen[hash % XNAMES_SEEN], before = *seen;
    *seen = (uint32_t)(hash >> 32);
    if (before != *seen || n->count == XNAMES_SLOTS / 2 || list.size > XNAMES_BYTES - n->used)
        return 0;
    n->slots[i] = n->used | (uint32_t)list.size << 16;
    memcpy(n->lists + n->used, list.data, list.size);
    n->used += (uint32_t)list.size;
    n->count++;
    return n->slots[i];
}

/* Returns the same as share_list(). If the names are shared, *value becomes the values alone, at `to`. */
static uint32_t share_names(struct xnames *n, struct bytes *value, uint8_t *to)
{
    uint8_t list[XENTRY_SHARED_BYTES], *names = list, *values = to;
    struct bytes rest = *value, text;
    if (rest.size == 0 || rest.size > XENTRY_SHARED_BYTES)
        return 0;
    while (rest.size > 0) {
        const uint8_t *from = rest.data;
        if (!xentry_next(&rest, &text) || !xentry_next(&rest, &text))
            return 0; /* a mark: see xentry_without_mark() */
        names = move_text(&from, names);
        values = move_text(&from, values);
    }
    uint32_t shared = share_list(n, bytes_of(list, (size_t)(names - list)));
    if (shared != 0)
        *value = bytes_of(to, (size_t)(values - to));
    return shared;
}

void xcell_pack(struct xnames *names, uint64_t stamp, struct bytes *name, struct bytes *value,
                uint8_t to[XCELL_BYTES_MAX])
{
    CHECK(name->size == XID_BYTES);
    struct xid id = xid_read(name->data);
    uint64_t distance = id.ms - stamp_wall_ms(stamp);
    uint32_t distance_size = 8 - (uint32_t)__builtin_clrsbll((int64_t)distance) / 8;
    size_t at_sequence = XCELL_AT_DISTANCE + distance_size;
    size_t size = at_sequence + 8 - (size_t)__builtin_clzll(id.sequence | 1) / 8;
    if (size >= XID_BYTES)
        return;
    put_u64(to + XCELL_AT_DISTANCE, distance);
    put_u64(to + at_sequence, id.sequence); /* the values overwrite what is too much */
    put_u32(to, share_names(names, value, to + size) | distance_size << (16 + XCELL_SIZE_BITS));
    *name = bytes_of(to, size);
}

struct bytes xcell_value(const struct xnames *names, struct bytes name, struct bytes value,
                         uint8_t made[XENTRY_SHARED_BYTES])
{
    const uint8_t *list = names->lists + get_u16(name.data), *end = list + xcell_names_bytes(name);
    uint8_t *to = made;
    if (list == end)
        return value;
    while (list < end)
        to = move_text(&value.data, move_text(&list, to));
    return bytes_of(made, (size_t)(to - made));
}
