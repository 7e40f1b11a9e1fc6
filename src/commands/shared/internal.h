/* Shared by some of the command files. */
#ifndef KV_COMMANDS_INTERNAL_H
#define KV_COMMANDS_INTERNAL_H

#include "kv/client/command.h"

/* --- floats.c ------------------------------------------------------------------------------ */

/* Fits every long double without exponent: 4,933 digits before the point, 17 after it. */
#define FLOAT_BYTES_MAX (5 * 1024)

/* Like Redis, accepts what strtold() does, except leading space, NaN, and numbers out of range. */
bool command_parse_float(struct bytes text, long double *number);

/* The same for a double. */
bool command_parse_double(struct bytes text, double *number);

/* Reads words[index] as a double, or replies with an error. */
bool command_double(struct command_call *call, size_t index, double *number);

/* Like Redis for SORT and the bounds of a range, also accepts leading space, and an empty text as 0. With a number out of
 * range, errno is ERANGE. */
bool command_parse_bound(struct bytes text, double *number);

/* Prints a number to `text`, which has room for FLOAT_BYTES_MAX. Like Redis, prints up to 17 digits after the point,
 * without trailing zeros. Returns the size. */
size_t command_print_float(char *text, long double number);

/* Prints the sum like command_print_float(). Returns the size, or replies with an error and returns 0. */
size_t command_add_floats(struct command_call *call, long double number, long double delta,
                          char *text);

/* --- scan_options.c ------------------------------------------------------------------------ */

/* The options of SCAN, HSCAN and similar commands. */
struct scan_options {
    uint64_t cursor;
    int64_t count;
    struct bytes pattern;
    unsigned kinds; /* as in struct scan_filter; 0 = no key has this TYPE */
    bool only_names; /* NOVALUES */
};

/* Read the cursor from words[index], and the options after it, or reply with an error. */
bool command_scan_cursor(struct command_call *call, size_t index, struct scan_options *o);
bool command_scan_options(struct command_call *call, size_t index, struct scan_options *o);

/* --- bits.c: bit 0 is the highest bit of the first byte --------------------------------------- */

/* Reads a bit offset from words[index], or replies with an error. The limit is the last bit of a
 * value of --max-value bytes.
 *
 * field_bits  size of BITFIELD's field: #n is the offset of the n-th field; 0 = #n is an error */
bool command_bit_offset(struct command_call *call, size_t index, unsigned field_bits,
                        uint64_t *offset);

static inline void set_bit(uint8_t *data, uint64_t offset, bool bit)
{
    uint8_t mask = (uint8_t)(0x80u >> offset % 8);
    data[offset / 8] = (uint8_t)(bit ? data[offset / 8] | mask : data[offset / 8] & ~mask);
}

#endif
