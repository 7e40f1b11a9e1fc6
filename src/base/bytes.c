/* Comparing and parsing byte strings. */
#include "kv/base/bytes.h"

#include <stdckdint.h>
#include <stdio.h>

int bytes_compare(struct bytes a, struct bytes b)
{
    size_t shared = a.size < b.size ? a.size : b.size;
    int order = shared == 0 ? 0 : memcmp(a.data, b.data, shared);
    if (order != 0)
        return order;
    return (a.size > b.size) - (a.size < b.size);
}

void bytes_lower(struct bytes from, void *to)
{
    uint8_t *at = to;
    for (size_t i = 0; i < from.size; i++) {
        uint8_t c = from.data[i];
        at[i] = c >= 'A' && c <= 'Z' ? c | 0x20 : c;
    }
}

static uint8_t bytes_upper(uint8_t c)
{
    return c >= 'a' && c <= 'z' ? (uint8_t)(c - 'a' + 'A') : c;
}

bool bytes_equal_ignoring_case(struct bytes a, struct bytes b)
{
    if (a.size != b.size)
        return false;
    for (size_t i = 0; i < a.size; i++) {
        if (bytes_upper(a.data[i]) != bytes_upper(b.data[i]))
            return false;
    }
    return true;
}

bool bytes_are_zero(struct bytes b)
{
    /* Each byte equals the next one. memcmp() is many times as fast as a loop over the bytes. */
    return b.size == 0 || (b.data[0] == 0 && memcmp(b.data, b.data + 1, b.size - 1) == 0);
}

bool bytes_parse_u64(struct bytes text, uint64_t *out)
{
    uint64_t value = 0;
    if (text.size == 0)
        return false;
    for (size_t i = 0; i < text.size; i++) {
        uint64_t digit = (uint64_t)text.data[i] - '0';
        if (digit > 9 || ckd_mul(&value, value, 10) || ckd_add(&value, value, digit))
            return false;
    }
    *out = value;
    return true;
}

bool bytes_parse_size(struct bytes text, uint64_t *out)
{
    static const struct {
        const char *name;
        uint64_t bytes;
    } UNITS[] = {{"", 1},           {"b", 1},        {"k", 1000},     {"kb", 1 << 10},
                 {"kib", 1 << 10},  {"m", 1000000},  {"mb", 1 << 20}, {"mib", 1 << 20},
                 {"g", 1000000000}, {"gb", 1 << 30}, {"gib", 1 << 30}};
    uint64_t number;
    size_t digits = 0;
    while (digits < text.size && text.data[digits] >= '0' && text.data[digits] <= '9')
        digits++;
    if (!bytes_parse_u64(bytes_of(text.data, digits), &number))
        return false;
    for (size_t i = 0; i < sizeof UNITS / sizeof UNITS[0]; i++) {
        if (bytes_equal_ignoring_case(bytes_after(text, digits), bytes_text(UNITS[i].name)) &&
            number <= UINT64_MAX / UNITS[i].bytes) {
            *out = number * UNITS[i].bytes;
            return true;
        }
    }
    return false;
}

size_t bytes_print_u64(uint64_t number, uint8_t *to)
{
    size_t digits = 1;
    for (uint64_t power = 10; number >= power && ++digits < BYTES_DIGITS_MAX;)
        power *= 10;
    for (size_t i = digits; i > 0; number /= 10)
        to[--i] = (uint8_t)('0' + number % 10);
    return digits;
}

size_t bytes_print_i64(int64_t number, uint8_t *to)
{
    if (number >= 0)
        return bytes_print_u64((uint64_t)number, to);
    to[0] = '-';
    return 1 + bytes_print_u64(0 - (uint64_t)number, to + 1);
}

bool bytes_parse_i64(struct bytes text, int64_t *out)
{
    bool negative = text.size > 0 && text.data[0] == '-';
    uint64_t magnitude;
    if (!bytes_parse_u64(bytes_after(text, negative), &magnitude))
        return false;
    if (magnitude > (uint64_t)INT64_MAX + negative)
        return false;
    *out = negative ? (int64_t)(0 - magnitude) : (int64_t)magnitude;
    return true;
}

struct bytes bytes_take_until(struct bytes *text, char end)
{
    const uint8_t *at = text->size == 0 ? nullptr : memchr(text->data, end, text->size);
    struct bytes taken = bytes_of(text->data, at == nullptr ? 0 : (size_t)(at - text->data));
    *text = bytes_after(*text, at == nullptr ? text->size : taken.size + 1);
    return taken;
}

struct bytes bytes_take_word(struct bytes *text)
{
    while (text->size > 0 && text->data[0] == ' ')
        *text = bytes_after(*text, 1);
    struct bytes word = bytes_of(text->data, 0);
    while (word.size < text->size && text->data[word.size] != ' ')
        word.size++;
    *text = bytes_after(*text, word.size);
    return word;
}
