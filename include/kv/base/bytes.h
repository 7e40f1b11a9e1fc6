/* Byte strings, and integers in little-endian byte order, which all formats use. */
#ifndef KV_BASE_BYTES_H
#define KV_BASE_BYTES_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* A borrowed byte string. It may contain NUL. If size is 0, data may be NULL. */
struct bytes {
    const uint8_t *data;
    size_t size;
};

static inline struct bytes bytes_of(const void *data, size_t size)
{
    return (struct bytes){.data = data, .size = size};
}

/* Does not include the final NUL. */
static inline struct bytes bytes_text(const char *text)
{
    return bytes_of(text, strlen(text));
}

/* Skips the first `skip` (at most b.size) bytes. */
static inline struct bytes bytes_after(struct bytes b, size_t skip)
{
    return skip == 0 ? b : bytes_of(b.data + skip, b.size - skip);
}

static inline bool bytes_equal(struct bytes a, struct bytes b)
{
    return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

/* Returns < 0, 0 or > 0, like memcmp. A prefix is less than the longer string. */
int bytes_compare(struct bytes a, struct bytes b);

/* Copies `from` to `to`, with ASCII letters in lower case. The two may be the same memory. */
void bytes_lower(struct bytes from, void *to);

/* Ignores the case of ASCII letters only. */
bool bytes_equal_ignoring_case(struct bytes a, struct bytes b);

bool bytes_are_zero(struct bytes b);

/* The whole text must be a decimal number. Otherwise, or if the number does not fit, these return
 * false and leave *out unchanged. */
bool bytes_parse_u64(struct bytes text, uint64_t *out);
bool bytes_parse_i64(struct bytes text, int64_t *out);

/* The same for a size with an optional unit, in any case. As in Redis, k, m and g are powers of 1000, and kb, mb and gb
 * are powers of 1024, like KiB, MiB and GiB. */
bool bytes_parse_size(struct bytes text, uint64_t *out);

/* Writes a number in decimal digits, without a NUL. Returns how many there are. */
#define BYTES_DIGITS_MAX 20u
size_t bytes_print_u64(uint64_t number, uint8_t *to);
size_t bytes_print_i64(int64_t number, uint8_t *to);

/* The functions below copy integers without swapping their bytes. */
static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the formats are little-endian");

static inline void put_u16(uint8_t *at, uint16_t value)
{
    memcpy(at, &value, sizeof value);
}
static inline void put_u32(uint8_t *at, uint32_t value)
{
    memcpy(at, &value, sizeof value);
}
static inline void put_u64(uint8_t *at, uint64_t value)
{
    memcpy(at, &value, sizeof value);
}
static inline uint16_t get_u16(const uint8_t *at)
{
    uint16_t value;
    memcpy(&value, at, sizeof value);
    return value;
}
static inline uint32_t get_u32(const uint8_t *at)
{
    uint32_t value;
    memcpy(&value, at, sizeof value);
    return value;
}
static inline uint64_t get_u64(const uint8_t *at)
{
    uint64_t value;
    memcpy(&value, at, sizeof value);
    return value;
}

/* Like memmove(), but most names and short values need no call. */
static inline void bytes_copy(struct bytes from, uint8_t *to)
{
    if (from.size >= 8 && from.size <= 16) {
        uint64_t first = get_u64(from.data), last = get_u64(from.data + from.size - 8);
        put_u64(to, first);
        put_u64(to + from.size - 8, last);
    } else if (from.size >= 4 && from.size < 8) {
        uint32_t first = get_u32(from.data), last = get_u32(from.data + from.size - 4);
        put_u32(to, first);
        put_u32(to + from.size - 4, last);
    } else if (from.size > 0) {
        memmove(to, from.data, from.size);
    }
}

/* Removes the text up to and including the next `end`, and returns it without `end`. */
struct bytes bytes_take_until(struct bytes *text, char end);

/* Removes the next word and the blanks before it, and returns the word; empty if there is none. */
struct bytes bytes_take_word(struct bytes *text);

#endif
