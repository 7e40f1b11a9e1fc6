#include "kv/rdb/crc64.h"

#include <endian.h>
#include <string.h>

#define POLYNOMIAL UINT64_C(0x95AC9329AC4BC9B5)

/* [n][b]: the checksum of the byte b and n zeros after it. So eight bytes are taken in one step. */
static uint64_t table[8][256];

static void fill_table(void)
{
    for (size_t byte = 0; byte < 256; byte++) {
        uint64_t crc = byte;
        for (int bit = 0; bit < 64; bit++) {
            crc = (crc >> 1) ^ ((crc & 1) ? POLYNOMIAL : 0);
            if (bit % 8 == 7)
                table[bit / 8][byte] = crc;
        }
    }
}

uint64_t crc64_add(uint64_t crc, const void *bytes, size_t len)
{
    if (table[0][1] == 0)
        fill_table();
    const uint8_t *at = bytes;
    for (; len >= 8; at += 8, len -= 8) {
        uint64_t word;
        memcpy(&word, at, sizeof word);
        word = le64toh(word) ^ crc;
        crc = 0;
        for (int i = 0; i < 8; i++)
            crc ^= table[7 - i][(word >> (8 * i)) & 0xFF];
    }
    for (; len > 0; at++, len--)
        crc = table[0][(crc ^ *at) & 0xFF] ^ (crc >> 8);
    return crc;
}
