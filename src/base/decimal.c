/* Finds the shortest decimal form of a double, and lays it out. */
#include "kv/base/decimal.h"

#include <stdio.h>
#include <stdlib.h>

#define FRACTION_BITS 52
#define EXPONENT_BIAS 1023
#define DIGITS_MAX    17

/* Redis prints all digits of a whole number up to this one. */
#define WHOLE_MAX 0x1p62

/* For a number from this one on, 128 bits hold ten times its fraction. */
#define FIXED_POINT_MIN 0x1p-64

__extension__ typedef unsigned __int128 fixed_point;

/* digits * 10^exponent */
struct decimal {
    uint64_t digits;
    int exponent;
};

/* Takes digits from the fraction until no other double is closer to them (Steele and White 1990). This is ten times as fast
 * as the C library. number: not whole. */
static struct decimal shortest_in_fixed_point(double number)
{
    uint64_t bits;
    memcpy(&bits, &number, sizeof bits);
    uint64_t hidden = UINT64_C(1) << FRACTION_BITS;
    uint64_t fraction = bits % hidden;
    /* The unit is a quarter of the last bit: below a power of two, the next double is only half a bit away. */
    int point = EXPONENT_BIAS + FRACTION_BITS + 2 - (int)(bits >> FRACTION_BITS);
    fixed_point one = (fixed_point)1 << point;
    fixed_point rest = (fixed_point)(hidden + fraction) * 4;
    fixed_point above = 2;
    fixed_point below = fraction == 0 ? 1 : 2;
    struct decimal d = {(uint64_t)(rest >> point), 0};
    for (rest &= one - 1; rest >= below && one - rest >= above; rest &= one - 1) {
        rest *= 10;
        above *= 10;
        below *= 10;
        d.digits = d.digits * 10 + (uint64_t)(rest >> point);
        d.exponent--;
    }
    if (one - rest < above && (rest >= below || rest > one - rest))
        d.digits++;
    return d;
}

static struct decimal shortest_by_trying(double number)
{
    char text[DECIMAL_BYTES_MAX];
    int decimals = -1;
    do
        (void)snprintf(text, sizeof text, "%.*e", ++decimals, number);
    while (decimals + 1 < DIGITS_MAX && strtod(text, nullptr) != number);
    struct decimal d = {0, 0};
    const char *at = text;
    for (; *at != 'e'; at++)
        d.digits = *at == '.' ? d.digits : d.digits * 10 + (uint64_t)(*at - '0');
    d.exponent = (int)strtol(at + 1, nullptr, 10) - decimals;
    return d;
}

/* Writes the digits with a point after the first `whole` ones, and with zeros where digits are missing. */
static size_t place_point(struct bytes digits, int whole, uint8_t *to)
{
    size_t size = 0;
    int count = (int)digits.size;
    for (int i = whole > 0 ? 0 : whole - 1; i < count || i < whole; i++) {
        if (i == whole)
            to[size++] = '.';
        to[size++] = i >= 0 && i < count ? digits.data[i] : '0';
    }
    return size;
}

/* The limits for a text without an exponent are those of Redis. */
static size_t lay_out(struct decimal d, uint8_t *to)
{
    uint8_t text[BYTES_DIGITS_MAX];
    for (; d.digits % 10 == 0; d.digits /= 10)
        d.exponent++;
    struct bytes digits = bytes_of(text, bytes_print_u64(d.digits, text));
    int power = (int)digits.size + d.exponent - 1;
    int magnitude = power < 0 ? -power : power;
    if (d.exponent >= 0 ? d.exponent < 8 : d.exponent > -7 || magnitude < 4)
        return place_point(digits, power + 1, to);
    size_t size = place_point(digits, 1, to);
    to[size++] = 'e';
    to[size++] = power < 0 ? '-' : '+';
    return size + bytes_print_u64((uint64_t)magnitude, to + size);
}

size_t decimal_print(double number, uint8_t to[DECIMAL_BYTES_MAX])
{
    size_t sign = 0;
    if (__builtin_signbit(number) && !__builtin_isnan(number)) {
        to[sign++] = '-';
        number = -number;
    }
    if (number <= WHOLE_MAX && (double)(int64_t)number == number)
        return sign + bytes_print_u64((uint64_t)number, to + sign);
    if (!__builtin_isfinite(number))
        return sign +
               (size_t)snprintf((char *)to + sign, sizeof "inf", "%s", number > 0 ? "inf" : "nan");
    bool fits = number >= FIXED_POINT_MIN && number < WHOLE_MAX;
    return sign +
           lay_out(fits ? shortest_in_fixed_point(number) : shortest_by_trying(number), to + sign);
}
