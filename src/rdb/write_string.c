/* Writes a string in its shortest form. read_input.c describes the forms. */
#include "read_internal.h"
#include "write_basics.h"

#include <lzf.h>

#define MARK_OF_INTEGER 0xC0u
#define MARK_OF_LZF     0xC3u

#define LZF_HEAD_BYTES_MAX     11u /* the mark and two lengths */
#define UNCOMPRESSED_BYTES_MAX 20u /* as in Redis */

static bool put_as_integer(struct buffer *out, struct bytes string)
{
    int64_t number;
    uint8_t digits[RDB_NUMBER_BYTES];
    if (!bytes_parse_i64(string, &number) || number < INT32_MIN || number > INT32_MAX ||
        !bytes_equal(rdb_print(number, digits), string))
        return false;
    unsigned width = number == (int8_t)number ? 0 : number == (int16_t)number ? 1 : 2;
    rdb_put_byte(out, MARK_OF_INTEGER + width);
    rdb_put_fixed(out, (uint64_t)number, (size_t)1 << width);
    return true;
}

/* Works in the room that the plain string would take. A reader holds both forms at once, so a small gain does not pay. */
static bool put_as_lzf(struct buffer *out, struct bytes string)
{
    if (string.size > UINT32_MAX)
        return false;
    const unsigned size = (unsigned)string.size, most = size - size / 16 - 3;
    uint8_t *at = buffer_reserve(out, LZF_HEAD_BYTES_MAX + string.size);
    unsigned packed =
        at == nullptr ? 0 : lzf_compress(string.data, size, at + LZF_HEAD_BYTES_MAX, most);
    if (packed == 0)
        return false;
    const size_t before = buffer_size(out);
    rdb_put_byte(out, MARK_OF_LZF);
    rdb_put_length(out, packed);
    rdb_put_length(out, size);
    memmove(at + (buffer_size(out) - before), at + LZF_HEAD_BYTES_MAX, packed);
    buffer_added(out, packed);
    return true;
}

void rdb_put_value(struct buffer *out, struct bytes string, bool compresses)
{
    bool is_short = string.size <= UNCOMPRESSED_BYTES_MAX;
    if (!compresses || !(is_short ? put_as_integer(out, string) : put_as_lzf(out, string)))
        rdb_put_string(out, string);
}
