/* Prints a double as Redis does: with the fewest digits that read back as the same number. */
#ifndef KV_BASE_DECIMAL_H
#define KV_BASE_DECIMAL_H

#include "kv/base/bytes.h"

#define DECIMAL_BYTES_MAX 32U

/* Writes a text such as 0.1, 100000000000000000, 1e-7, 1.5e+300, -0, inf or nan, without a NUL. Returns its size. */
size_t decimal_print(double number, uint8_t to[DECIMAL_BYTES_MAX]);

#endif
